// The etcd methods that the SDK calls: path, message types, and whether each can modify the store.

import {
  AuthDefinition,
  ClusterDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  type ResponseHeader,
  WatchDefinition,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import { LeaseBindingDefinition } from "../../proto/gen/quoratepb/binding.ts";
import { LineageDefinition } from "../../proto/gen/quoratepb/lineage.ts";
import { WaitDefinition } from "../../proto/gen/quoratepb/wait.ts";
import type { MessageType } from "../connection/connection-options.ts";
import type { CallKind } from "./server-errors.ts";

export type ResponseWithHeader = { readonly header?: ResponseHeader | undefined };

/** Descriptor of a gRPC method. See {@link rpcMethods}. */
export interface RpcMethod<Request, Response> {
  readonly path: string;
  readonly kind: CallKind;
  readonly request: MessageType<Request>;
  readonly response: MessageType<Response>;
}

interface Definition<Request, Response> {
  readonly name: string;
  readonly requestType: MessageType<Request>;
  readonly responseType: MessageType<Response>;
}

/** Describes a method of a generated service definition. */
export function method<Request, Response>(
  service: { readonly fullName: string },
  definition: Definition<Request, Response>,
  kind: CallKind,
): RpcMethod<Request, Response> {
  const { name, requestType: request, responseType: response } = definition;
  return { path: `/${service.fullName}/${name}`, kind, request, response };
}

const kv = KVDefinition.methods;
export const kvMethods = {
  range: method(KVDefinition, kv.range, "read"),
  put: method(KVDefinition, kv.put, "write"),
  deleteRange: method(KVDefinition, kv.deleteRange, "write"),
  txn: method(KVDefinition, kv.txn, "write"),
  compact: method(KVDefinition, kv.compact, "write"),
} as const;

export const watchMethod = method(WatchDefinition, WatchDefinition.methods.watch, "read");

const lease = LeaseDefinition.methods;
export const leaseMethods = {
  grant: method(LeaseDefinition, lease.leaseGrant, "write"),
  revoke: method(LeaseDefinition, lease.leaseRevoke, "write"),
  keepAlive: method(LeaseDefinition, lease.leaseKeepAlive, "read"),
  timeToLive: method(LeaseDefinition, lease.leaseTimeToLive, "read"),
  leases: method(LeaseDefinition, lease.leaseLeases, "read"),
} as const;

const cluster = ClusterDefinition.methods;
export const clusterMethods = {
  memberAdd: method(ClusterDefinition, cluster.memberAdd, "write"),
  memberRemove: method(ClusterDefinition, cluster.memberRemove, "write"),
  memberUpdate: method(ClusterDefinition, cluster.memberUpdate, "write"),
  memberList: method(ClusterDefinition, cluster.memberList, "read"),
  memberPromote: method(ClusterDefinition, cluster.memberPromote, "write"),
} as const;

const maintenance = MaintenanceDefinition.methods;
export const maintenanceMethods = {
  alarm: method(MaintenanceDefinition, maintenance.alarm, "write"),
  alarmGet: method(MaintenanceDefinition, maintenance.alarm, "read"),
  status: method(MaintenanceDefinition, maintenance.status, "read"),
  defragment: method(MaintenanceDefinition, maintenance.defragment, "write"),
  hashKv: method(MaintenanceDefinition, maintenance.hashKV, "read"),
  snapshot: method(MaintenanceDefinition, maintenance.snapshot, "read"),
  moveLeader: method(MaintenanceDefinition, maintenance.moveLeader, "write"),
  downgrade: method(MaintenanceDefinition, maintenance.downgrade, "write"),
} as const;

const auth = AuthDefinition.methods;
export const authMethods = {
  enable: method(AuthDefinition, auth.authEnable, "write"),
  disable: method(AuthDefinition, auth.authDisable, "write"),
  status: method(AuthDefinition, auth.authStatus, "read"),
  // Creates a token but changes no data, so it is safe to retry.
  authenticate: method(AuthDefinition, auth.authenticate, "read"),
  userAdd: method(AuthDefinition, auth.userAdd, "write"),
  userGet: method(AuthDefinition, auth.userGet, "read"),
  userList: method(AuthDefinition, auth.userList, "read"),
  userDelete: method(AuthDefinition, auth.userDelete, "write"),
  userChangePassword: method(AuthDefinition, auth.userChangePassword, "write"),
  userGrantRole: method(AuthDefinition, auth.userGrantRole, "write"),
  userRevokeRole: method(AuthDefinition, auth.userRevokeRole, "write"),
  roleAdd: method(AuthDefinition, auth.roleAdd, "write"),
  roleGet: method(AuthDefinition, auth.roleGet, "read"),
  roleList: method(AuthDefinition, auth.roleList, "read"),
  roleDelete: method(AuthDefinition, auth.roleDelete, "write"),
  roleGrantPermission: method(AuthDefinition, auth.roleGrantPermission, "write"),
  roleRevokePermission: method(AuthDefinition, auth.roleRevokePermission, "write"),
} as const;

/** Only Quorate implements these methods. */
export const bindMethod = method(LeaseBindingDefinition, LeaseBindingDefinition.methods.bind, "read");
export const lineageMethod = method(LineageDefinition, LineageDefinition.methods.get, "read");
export const waitMethod = method(WaitDefinition, WaitDefinition.methods.txn, "read");
export const turnMethod = method(WaitDefinition, WaitDefinition.methods.turn, "read");

export const methodsByPath: ReadonlyMap<string, RpcMethod<unknown, unknown>> = new Map(
  [
    kvMethods,
    { watchMethod, bindMethod, lineageMethod, waitMethod, turnMethod },
    leaseMethods,
    clusterMethods,
    maintenanceMethods,
    authMethods,
  ]
    .flatMap((methods): RpcMethod<unknown, unknown>[] => Object.values(methods))
    .map((entry) => [entry.path, entry]),
);
