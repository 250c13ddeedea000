// The kinds of contender under one name. A contender waits for every earlier one of another kind, so a deploy that changes
// the kind of a lock cannot give it two holders. Their keys are, in key order:
//   <name>/<lease ID in hex>   a mutex or an election
//   <name>/holders/...         a semaphore
//   <name>/read..., write...   a read-write lock

import type { CallOptions, Client, KeyRange, KeyValue } from "../../sdk/index.ts";
import { readFromCluster } from "../internal/waiting.ts";
import { contenderKey, isChildKey, isContender, isSessionKey, lenientText, queuePrefix } from "./contenders.ts";
import type { KeyWithLease, WaiterSpec, WaitQueue } from "./waiter-spec.ts";

export type Side = "read" | "write";
export type LockKind = "mutex" | "permit" | Side;

/**
 * Matches our keys, Go's, and the flat keys of other libraries. Excludes the keys of nested names, such as
 * `writers`, `write` and `write-cache`.
 */
const sideForm = /^(read|write)(?:-[^/]*|\/\1-[^/]*|\/\d+)$/;

/** Returns whether a key is a reader or a writer, or `undefined` if it does not belong to a read-write lock of this name. */
export function sideOf(name: string, info: KeyWithLease): Side | undefined {
  const [, side] = (isSessionKey(info) && sideForm.exec(info.key.slice(name.length + 1))) || [];
  // The key of the mutex `<name>/write` is its lease ID in hex, which may have no letter. Below 10, that is also decimal.
  const isNestedMutex = info.leaseId >= 10n && info.key === contenderKey(`${name}/${side}`, info.leaseId);
  return isNestedMutex ? undefined : (side as Side | undefined);
}

export const permitsPrefix = (name: string): string => `${name}/holders/`;

/** Whether a key holds or waits for a permit. Other libraries choose their own last part, which may be anything. */
export function isPermit(name: string, info: KeyWithLease): boolean {
  const prefix = permitsPrefix(name);
  const isChild = info.key.startsWith(prefix) && isChildKey(prefix, info.key);
  return isChild && isSessionKey(info) && !isContender(`${name}/holders`, info);
}

/** Returns the kind of a key under `<name>/`, or `undefined` for data and for the keys of nested names. */
export function kindOf(name: string, info: KeyWithLease): LockKind | undefined {
  if (isContender(name, info)) return "mutex";
  return isPermit(name, info) ? "permit" : sideOf(name, info);
}

/** Lists the contenders of every kind at one revision, oldest first. */
export async function listContenders(
  client: Client,
  name: string,
  options: CallOptions,
): Promise<{ readonly revision: bigint; readonly items: readonly KeyValue[] }> {
  const prefix = queuePrefix(name);
  const { revision, items } = await readFromCluster(client, `the keys under ${prefix}`, options, (signal) =>
    client.kv.listInPages({ prefix }, { codec: lenientText, signal }, (kv) => kindOf(name, kv) !== undefined),
  );
  return { revision, items: items.toSorted((a, b) => Number(a.createRevision - b.createRevision)) };
}

/** Returns the queue in which every contender in `waiters` blocks, whatever its kind. */
export const exclusiveQueue = (name: string, waiters: KeyRange): WaitQueue => ({
  waiters,
  isWaiter: (info) => kindOf(name, info) !== undefined,
  capacity: 1,
});

/** Returns the waiter spec of a mutex or election. */
export const waiterSpecOf = (name: string, leaseId: bigint): WaiterSpec => ({
  name,
  key: contenderKey(name, leaseId),
  queue: exclusiveQueue(name, { prefix: queuePrefix(name) }),
});

/** The queues of the other kinds leave out the own kind's keys, so that those who share a lock do not read each other. */
export function otherKindsOf(name: string, kind: "read" | "permit"): readonly WaitQueue[] {
  const between = (from: string, to: string): WaitQueue =>
    exclusiveQueue(name, { from: `${name}/${from}`, to: `${name}/${to}` });
  return kind === "read" ? [between("", "holders0")] : [between("", "g"), between("read", "writf")];
}
