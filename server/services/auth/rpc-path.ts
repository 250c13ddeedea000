// The paths of all RPCs, as types: from the generated definitions, so that one that is added to them is missing elsewhere
// until somebody has thought about it.
import type {
  AuthDefinition,
  ClusterDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  WatchDefinition,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { HealthDefinition } from "../../../proto/gen/health/v1/health.ts";
import type { ElectionDefinition } from "../../../proto/gen/v3electionpb/v3election.ts";
import type { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";

interface Definition {
  readonly fullName: string;
  readonly methods: { readonly [method: string]: { readonly name: string } };
}

type PathsOf<D extends Definition> = `/${D["fullName"]}/${D["methods"][keyof D["methods"]]["name"]}`;

/** `/package.Service/Method` of every RPC that a member knows. */
export type RpcPath =
  | PathsOf<typeof KVDefinition>
  | PathsOf<typeof WatchDefinition>
  | PathsOf<typeof LeaseDefinition>
  | PathsOf<typeof ClusterDefinition>
  | PathsOf<typeof MaintenanceDefinition>
  | PathsOf<typeof AuthDefinition>
  | PathsOf<typeof LockDefinition>
  | PathsOf<typeof ElectionDefinition>
  | PathsOf<typeof HealthDefinition>;
