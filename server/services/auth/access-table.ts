// Who may call what while accounts are on: a row for every RPC. One without a row does not compile, and a service whose
// path is not here does not start.
import {
  type AlarmRequest,
  AlarmRequest_AlarmAction,
  type AuthRoleGetRequest,
  type AuthUserGetRequest,
  type LeaseRevokeRequest,
  type LeaseTimeToLiveRequest,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { AccessRequest } from "../../state/auth/authorize.ts";
import { nameOfText } from "../../state/auth/user-role-codec.ts";
import type { RpcPath } from "./rpc-path.ts";

/**
 * - `anyone`: no login is needed.
 * - `user`: every user, whatever it may do.
 * - `root`: who has the role root.
 * - `own-calls`: all that it does are calls to other services in its caller's name, where they are judged.
 * - `each-message`: the stream may be opened by anyone; the service asks for every message on it.
 * - a function: what the request wants to do, to be judged by the caller's rights.
 */
export type AccessRule =
  | "anyone"
  | "user"
  | "root"
  | "delegated"
  | "per-message"
  | ((request: never) => AccessRequest | "user" | "root");

/** What a request of the KV service wants to do is what it was decoded to. */
const operationOf = ({ operation }: { readonly operation: AccessRequest }): AccessRequest => operation;

const accessTable: { readonly [P in RpcPath]: AccessRule } = {
  "/etcdserverpb.KV/Range": operationOf,
  "/etcdserverpb.KV/RangeStream": operationOf,
  "/etcdserverpb.KV/Put": operationOf,
  "/etcdserverpb.KV/DeleteRange": operationOf,
  "/etcdserverpb.KV/Txn": operationOf,
  "/etcdserverpb.KV/Compact": "root",

  "/etcdserverpb.Watch/Watch": "per-message",

  "/etcdserverpb.Lease/LeaseGrant": "user",
  "/etcdserverpb.Lease/LeaseRevoke": ({ ID }: LeaseRevokeRequest) => ({
    kind: "lease-revoke",
    id: ID,
    expiry: undefined,
  }),
  "/etcdserverpb.Lease/LeaseKeepAlive": "per-message",
  "/etcdserverpb.Lease/LeaseTimeToLive": ({ ID, keys }: LeaseTimeToLiveRequest) =>
    keys ? { kind: "lease-keys", id: ID } : "user",
  // And only who may read the keys of all of them: the service looks.
  "/etcdserverpb.Lease/LeaseLeases": "user",

  "/etcdserverpb.Cluster/MemberAdd": "root",
  "/etcdserverpb.Cluster/MemberRemove": "root",
  "/etcdserverpb.Cluster/MemberUpdate": "root",
  "/etcdserverpb.Cluster/MemberPromote": "root",
  "/etcdserverpb.Cluster/MemberList": "user",

  "/etcdserverpb.Maintenance/Status": "user",
  "/etcdserverpb.Maintenance/Alarm": ({ action }: AlarmRequest) =>
    action === AlarmRequest_AlarmAction.GET ? "user" : "root",
  "/etcdserverpb.Maintenance/Defragment": "root",
  "/etcdserverpb.Maintenance/Hash": "root",
  "/etcdserverpb.Maintenance/HashKV": "root",
  "/etcdserverpb.Maintenance/Snapshot": "root",
  "/etcdserverpb.Maintenance/MoveLeader": "root",
  "/etcdserverpb.Maintenance/Downgrade": "root",

  "/etcdserverpb.Auth/Authenticate": "anyone",
  "/etcdserverpb.Auth/AuthStatus": "anyone",
  "/etcdserverpb.Auth/AuthEnable": "root",
  "/etcdserverpb.Auth/AuthDisable": "root",
  "/etcdserverpb.Auth/UserAdd": "root",
  "/etcdserverpb.Auth/UserGet": ({ name }: AuthUserGetRequest) => ({ kind: "user-get", name: nameOfText(name) }),
  "/etcdserverpb.Auth/UserList": "root",
  "/etcdserverpb.Auth/UserDelete": "root",
  "/etcdserverpb.Auth/UserChangePassword": "root",
  "/etcdserverpb.Auth/UserGrantRole": "root",
  "/etcdserverpb.Auth/UserRevokeRole": "root",
  "/etcdserverpb.Auth/RoleAdd": "root",
  "/etcdserverpb.Auth/RoleGet": ({ role }: AuthRoleGetRequest) => ({ kind: "role-get", name: nameOfText(role) }),
  "/etcdserverpb.Auth/RoleList": "root",
  "/etcdserverpb.Auth/RoleDelete": "root",
  "/etcdserverpb.Auth/RoleGrantPermission": "root",
  "/etcdserverpb.Auth/RoleRevokePermission": "root",

  "/v3lockpb.Lock/Lock": "delegated",
  "/v3lockpb.Lock/Unlock": "delegated",

  "/v3electionpb.Election/Campaign": "delegated",
  "/v3electionpb.Election/Proclaim": "delegated",
  "/v3electionpb.Election/Leader": "delegated",
  "/v3electionpb.Election/Observe": "delegated",
  "/v3electionpb.Election/Resign": "delegated",

  "/grpc.health.v1.Health/Check": "anyone",
  "/grpc.health.v1.Health/Watch": "anyone",
};

/** Every path that has a row. */
export const guardedPaths = Object.keys(accessTable) as readonly RpcPath[];

/** @throws Error for a path that has no row. */
export function accessRuleOf(path: string): AccessRule {
  const rule = accessTable[path as RpcPath] as AccessRule | undefined;
  if (rule === undefined) throw new Error(`nothing says who may call ${path}`);
  return rule;
}
