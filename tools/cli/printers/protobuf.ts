// `-w protobuf`: the encoded response message. For lease commands, etcdctl prints only the header.
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Views } from "./printable.ts";

export const protobufViews: Views = {
  get: ({ response }) => rpcMethods.kv.range.response.encode(response).finish(),
  put: ({ response }) => rpcMethods.kv.put.response.encode(response).finish(),
  del: ({ response }) => rpcMethods.kv.deleteRange.response.encode(response).finish(),
  txn: ({ response }) => rpcMethods.kv.txn.response.encode(response).finish(),
  watch: ({ response }) => rpcMethods.watch.response.encode(response).finish(),
  "lease-grant": ({ response }) => rpcMethods.lease.grant.response.encode(response).finish(),
  "lease-revoke": ({ response }) => rpcMethods.lease.revoke.response.encode(response).finish(),
  "lease-keep-alive": ({ response }) => rpcMethods.lease.keepAlive.response.encode(response).finish(),
  "lease-time-to-live": ({ response }) => rpcMethods.lease.timeToLive.response.encode(response).finish(),
  "lease-list": ({ response }) => rpcMethods.lease.leases.response.encode(response).finish(),
  "member-list": ({ response }) => rpcMethods.cluster.memberList.response.encode(response).finish(),
  "member-add": ({ response }) => rpcMethods.cluster.memberAdd.response.encode(response).finish(),
  "member-change": ({ response }) => rpcMethods.cluster.memberList.response.encode(response).finish(),
  alarm: ({ response }) => rpcMethods.maintenance.alarm.response.encode(response).finish(),
  downgrade: ({ response }) => rpcMethods.maintenance.downgrade.response.encode(response).finish(),
  "auth-status": ({ response }) => rpcMethods.auth.status.response.encode(response).finish(),
  "user-get": ({ response }) => rpcMethods.auth.userGet.response.encode(response).finish(),
  "user-list": ({ response }) => rpcMethods.auth.userList.response.encode(response).finish(),
  "role-get": ({ response }) => rpcMethods.auth.roleGet.response.encode(response).finish(),
  "role-list": ({ response }) => rpcMethods.auth.roleList.response.encode(response).finish(),
  done: ({ response, method }) => method.response.encode(response).finish(),
};
