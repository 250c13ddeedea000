// Finds the keys that a request reads and writes.

import type { RequestOp, TxnRequest } from "../../proto/gen/etcdserverpb/rpc.ts";
import { kvMethods } from "./methods.ts";
import type { Access, Keys } from "./required-permissions.ts";

/**
 * Returns the permissions that an encoded request needs, or `undefined` if the method does not take keys. The rules are
 * etcd's: a txn needs the permissions of its compares and of both branches.
 */
export function accessOfRequest(path: string, message: Uint8Array): readonly Access[] | undefined {
  const { range, put, deleteRange, txn } = kvMethods;
  if (path === range.path) return [["read", range.request.decode(message)]];
  if (path === put.path) return accessOfWrite(put.request.decode(message));
  if (path === deleteRange.path) return accessOfWrite(deleteRange.request.decode(message));
  return path === txn.path ? accessOfTxn(txn.request.decode(message)) : undefined;
}

function accessOfWrite(request: Keys & { readonly prevKv: boolean }): Access[] {
  return (request.prevKv ? (["read", "write"] as const) : (["write"] as const)).map((type) => [type, request]);
}

function accessOfTxn({ compare, success, failure }: TxnRequest): Access[] {
  return [...compare.map((keys): Access => ["read", keys]), ...[...success, ...failure].flatMap(accessOfOp)];
}

function accessOfOp({ request }: RequestOp): Access[] {
  if (request === undefined) return [];
  if (request.$case === "requestTxn") return accessOfTxn(request.value);
  return request.$case === "requestRange" ? [["read", request.value]] : accessOfWrite(request.value);
}
