// Every client RPC in the .proto files.
import {
  AuthDefinition,
  ClusterDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  WatchDefinition,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { ElectionDefinition } from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";

export interface EtcdMethod {
  /** "KV/Range" */
  readonly name: string;
  readonly isUnary: boolean;
}

interface Definition {
  readonly name: string;
  readonly methods: {
    readonly [key: string]: {
      readonly name: string;
      readonly requestStream: boolean;
      readonly responseStream: boolean;
    };
  };
}

const definitions: readonly Definition[] = [
  KVDefinition,
  WatchDefinition,
  LeaseDefinition,
  ClusterDefinition,
  MaintenanceDefinition,
  AuthDefinition,
  LockDefinition,
  ElectionDefinition,
];

export const etcdMethods: readonly EtcdMethod[] = definitions.flatMap(({ name: service, methods }) =>
  Object.values(methods).map(({ name, requestStream, responseStream }) => ({
    name: `${service}/${name}`,
    isUnary: !requestStream && !responseStream,
  })),
);
