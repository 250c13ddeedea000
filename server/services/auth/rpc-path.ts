// A union type of all RPC paths, derived from the generated definitions. Tables keyed by it fail to compile until a new
// RPC has been added to them.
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

/** The full name, `/package.Service/Method`, of every RPC that a member serves. */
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
