// Which RPCs the audit log records. The table is typed from the generated service definitions, so an RPC without an entry
// does not compile.
import type { RpcPath } from "../auth/rpc-path.ts";

/**
 * A denied call and a range delete are recorded whatever their category.
 * - `admin`: always recorded.
 * - `write`: changes keys or leases; recorded with `--audit-log-writes`.
 * - `read`: not recorded.
 */
export type AuditCategory = "admin" | "write" | "read";

const auditTable: { readonly [P in RpcPath]: AuditCategory } = {
  "/etcdserverpb.KV/Range": "read",
  "/etcdserverpb.KV/RangeStream": "read",
  "/etcdserverpb.KV/Put": "write",
  "/etcdserverpb.KV/DeleteRange": "write",
  "/etcdserverpb.KV/Txn": "write",
  "/quoratepb.Wait/Txn": "read",
  "/quoratepb.Wait/Turn": "read",
  "/etcdserverpb.KV/Compact": "admin",

  "/etcdserverpb.Watch/Watch": "read",

  "/etcdserverpb.Lease/LeaseGrant": "write",
  "/etcdserverpb.Lease/LeaseRevoke": "write",
  "/etcdserverpb.Lease/LeaseKeepAlive": "read",
  "/etcdserverpb.Lease/LeaseTimeToLive": "read",
  "/etcdserverpb.Lease/LeaseLeases": "read",
  "/quoratepb.LeaseBinding/Bind": "write",

  "/etcdserverpb.Cluster/MemberAdd": "admin",
  "/etcdserverpb.Cluster/MemberRemove": "admin",
  "/etcdserverpb.Cluster/MemberUpdate": "admin",
  "/etcdserverpb.Cluster/MemberPromote": "admin",
  "/etcdserverpb.Cluster/MemberList": "read",
  "/quoratepb.Membership/Resize": "admin",

  "/quoratepb.JoinTokens/TokenCreate": "admin",
  "/quoratepb.JoinTokens/TokenList": "read",
  "/quoratepb.JoinTokens/TokenRevoke": "admin",

  "/quoratepb.Certificates/CertificateRenew": "admin",
  "/quoratepb.Certificates/CertificateStored": "admin",
  "/quoratepb.Certificates/CertificateMark": "admin",
  "/quoratepb.Certificates/CertificateRecord": "admin",
  "/quoratepb.Certificates/CertificateList": "read",
  "/quoratepb.Certificates/CertificateRevoke": "admin",
  "/quoratepb.Certificates/RecoverySet": "admin",

  "/etcdserverpb.Maintenance/Status": "read",
  "/etcdserverpb.Maintenance/Alarm": "admin",
  "/etcdserverpb.Maintenance/Defragment": "admin",
  "/etcdserverpb.Maintenance/Hash": "read",
  "/etcdserverpb.Maintenance/HashKV": "read",
  "/etcdserverpb.Maintenance/Snapshot": "admin",
  "/etcdserverpb.Maintenance/MoveLeader": "admin",
  "/etcdserverpb.Maintenance/Downgrade": "admin",

  "/etcdserverpb.Auth/Authenticate": "admin",
  "/etcdserverpb.Auth/AuthStatus": "read",
  "/etcdserverpb.Auth/AuthEnable": "admin",
  "/etcdserverpb.Auth/AuthDisable": "admin",
  "/etcdserverpb.Auth/UserAdd": "admin",
  "/etcdserverpb.Auth/UserGet": "read",
  "/etcdserverpb.Auth/UserList": "read",
  "/etcdserverpb.Auth/UserDelete": "admin",
  "/etcdserverpb.Auth/UserChangePassword": "admin",
  "/etcdserverpb.Auth/UserGrantRole": "admin",
  "/etcdserverpb.Auth/UserRevokeRole": "admin",
  "/etcdserverpb.Auth/RoleAdd": "admin",
  "/etcdserverpb.Auth/RoleGet": "read",
  "/etcdserverpb.Auth/RoleList": "read",
  "/etcdserverpb.Auth/RoleDelete": "admin",
  "/etcdserverpb.Auth/RoleGrantPermission": "admin",
  "/etcdserverpb.Auth/RoleRevokePermission": "admin",

  "/quoratepb.Quota/QuotaSet": "admin",
  "/quoratepb.Quota/RateLimitSet": "admin",
  "/quoratepb.Quota/QuotaList": "read",
  "/quoratepb.Quota/TopClients": "read",
  "/quoratepb.Quota/TopPrefixes": "read",

  "/v3lockpb.Lock/Lock": "write",
  "/v3lockpb.Lock/Unlock": "write",

  "/v3electionpb.Election/Campaign": "write",
  "/v3electionpb.Election/Proclaim": "write",
  "/v3electionpb.Election/Leader": "read",
  "/v3electionpb.Election/Observe": "read",
  "/v3electionpb.Election/Resign": "write",

  "/quoratepb.History/RevisionAt": "read",
  "/quoratepb.History/Attribute": "read",

  "/quoratepb.Lineage/Get": "read",

  "/grpc.health.v1.Health/Check": "read",
  "/grpc.health.v1.Health/Watch": "read",
};

const categories = new Map<string, AuditCategory>(Object.entries(auditTable));

/** An RPC of a service that `RpcPath` does not include is always recorded. */
export const auditCategoryOf = (path: string): AuditCategory => categories.get(path) ?? "admin";
