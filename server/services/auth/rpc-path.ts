// The gRPC services, and a union type of all their RPC paths. Tables keyed by that type fail to compile until a new RPC
// has been added to them.

import {
  AuthDefinition,
  ClusterDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  WatchDefinition,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { HealthDefinition } from "../../../proto/gen/health/v1/health.ts";
import { LeaseBindingDefinition } from "../../../proto/gen/quoratepb/binding.ts";
import { CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { HistoryDefinition } from "../../../proto/gen/quoratepb/history.ts";
import { LineageDefinition } from "../../../proto/gen/quoratepb/lineage.ts";
import { MembershipDefinition } from "../../../proto/gen/quoratepb/membership.ts";
import { QuotaDefinition } from "../../../proto/gen/quoratepb/quota.ts";
import { JoinTokensDefinition } from "../../../proto/gen/quoratepb/token.ts";
import { WaitDefinition } from "../../../proto/gen/quoratepb/wait.ts";
import { ElectionDefinition } from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";

export const serviceDefinitions = [
  KVDefinition,
  WatchDefinition,
  LeaseDefinition,
  LeaseBindingDefinition,
  ClusterDefinition,
  MembershipDefinition,
  MaintenanceDefinition,
  AuthDefinition,
  JoinTokensDefinition,
  CertificatesDefinition,
  LockDefinition,
  ElectionDefinition,
  QuotaDefinition,
  HealthDefinition,
  HistoryDefinition,
  LineageDefinition,
  WaitDefinition,
] as const;

type Definition = (typeof serviceDefinitions)[number];
type NameOf<Method> = Method extends { readonly name: infer Name extends string } ? Name : never;
type PathsOf<D> = D extends Definition ? `/${D["fullName"]}/${NameOf<D["methods"][keyof D["methods"]]>}` : never;

/** The path of every RPC that the server implements. */
export type RpcPath = PathsOf<Definition>;
