// Describes the permissions that a request needs. etcd's "permission denied" names no key, which makes a missing
// permission hard to find when a recipe issues the request.

import type { RequestOp, TxnRequest } from "../../proto/gen/etcdserverpb/rpc.ts";
import { kvMethods } from "./methods.ts";

interface Keys {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
}

type Access = readonly [type: "read" | "write", keys: Keys];

/** Maximum number of ranges in one message. A txn can have hundreds. */
const maxListed = 8;

/**
 * Returns the permissions that an encoded request needs, such as `write permission on key "a"`, or `undefined` if the
 * method does not take keys. The rules are etcd's: a txn needs the permissions of its compares and of both branches.
 */
export function permissionsOfRequest(path: string, message: Uint8Array): string | undefined {
  const { range, put, deleteRange, txn } = kvMethods;
  if (path === range.path) return describe([["read", range.request.decode(message)]]);
  if (path === put.path) return describe(accessOfWrite(put.request.decode(message)));
  if (path === deleteRange.path) return describe(accessOfWrite(deleteRange.request.decode(message)));
  return path === txn.path ? describe(accessOfTxn(txn.request.decode(message))) : undefined;
}

/** Returns the permission that a watch of `keys` needs. */
export const permissionsOfWatch = (keys: Keys): string => describe([["read", keys]]);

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

/** Uses the permission types of `role grant-permission`. */
function describe(accesses: readonly Access[]): string {
  const types = new Map<string, string>();
  for (const [type, keys] of accesses) {
    const range = describeRange(keys);
    types.set(range, (types.get(range) ?? type) === type ? type : "readwrite");
  }
  const listed = [...types].slice(0, maxListed).map(([range, type]) => `${type} permission on ${range}`);
  if (types.size > maxListed) listed.push(`and permissions on ${types.size - maxListed} more ranges`);
  return listed.join(", ");
}

function describeRange({ key, rangeEnd }: Keys): string {
  const quote = (bytes: Uint8Array): string => JSON.stringify(Buffer.from(bytes).toString());
  const isZero = (bytes: Uint8Array): boolean => bytes.length === 1 && bytes[0] === 0;
  if (rangeEnd === undefined || rangeEnd.length === 0) return `key ${quote(key)}`;
  if (isZero(rangeEnd)) return isZero(key) ? "all keys" : `all keys from ${quote(key)}`;
  const prefixEnd = Uint8Array.from(key, (byte, index) => (index === key.length - 1 ? byte + 1 : byte));
  return Buffer.compare(prefixEnd, rangeEnd) === 0
    ? `prefix ${quote(key)}`
    : `range [${quote(key)}, ${quote(rangeEnd)})`;
}
