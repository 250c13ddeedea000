// Enforces prefix quotas. A command is rejected if its net effect increases the keys or bytes of a prefix and leaves them
// above the limit. The effect is computed before the first write, since there is no rollback.
//
// A txn that moves a value to another key may use a reserve above the limit. A queue consumer claims an item that way,
// which adds a small key, and could otherwise never drain a queue that has reached its quota.
import { type ByteString, compareKeys, endOfPrefix } from "../../../../lib/bytes/byte-string.ts";
import type { Command, DeleteRangeOperation, Operation, PutOperation } from "../command.ts";
import { QuotaExceededError } from "../errors.ts";
import { type KeyRange, rangeIncludes, startOf } from "../key-range.ts";
import type { MvccStore } from "../mvcc/mvcc-store.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import { sizeOf, visitKeys } from "./measure.ts";
import type { Quota, QuotaTable, Usage } from "./quota-table.ts";

interface QuotaState {
  readonly mvcc: MvccStore;
  readonly quotas: QuotaTable;
}

export type Write = PutOperation | DeleteRangeOperation;

/** The reserve for moves is a tenth of the limit, and at least this much. */
const minReserve: Readonly<Usage> = { keys: 16, bytes: 16 * 1024 };

const limitOf = (quota: Quota, resource: keyof Usage): number => (resource === "keys" ? quota.maxKeys : quota.maxBytes);

/** Returns the resource that `growth` would take, or leave, above its limit. */
function exceededBy(quota: Quota, growth: Usage, isMove = false): keyof Usage | undefined {
  if (exceeds(quota, "keys", growth.keys, isMove)) return "keys";
  return exceeds(quota, "bytes", growth.bytes, isMove) ? "bytes" : undefined;
}

function exceeds(quota: Quota, resource: keyof Usage, growth: number, isMove: boolean): boolean {
  const limit = limitOf(quota, resource);
  if (limit === 0 || growth <= 0) return false;
  if (!isMove) return quota[resource] + growth > limit;
  // A move between keys may exceed the quota by a reserve. If the quota was set below the usage, for example to stop a
  // queue's producers, the reserve starts at that usage, so that consumers can still drain it.
  const reserve = Math.max(Math.floor(limit / 10), minReserve[resource]);
  return quota[resource] + growth > Math.max(limit, quota.initial[resource]) + reserve;
}

const isWithinLimits = ({ keys, bytes, maxKeys, maxBytes }: Quota): boolean =>
  (maxKeys === 0 || keys <= maxKeys) && (maxBytes === 0 || bytes <= maxBytes);

/** Adds the most that `put` can grow each enforced quota by, without reading the store. */
function addMaxGrowth(quotas: QuotaTable, { key, value }: PutOperation, growths: Map<Quota, Usage>): void {
  for (const quota of quotas.covering(key)) {
    if (quota.countFrom !== undefined) continue;
    const { keys = 0, bytes = 0 } = growths.get(quota) ?? {};
    growths.set(quota, { keys: keys + 1, bytes: bytes + key.length + value.length });
  }
}

/**
 * Whether a command must wait for an incremental delete, which lowers the usage at a different speed on each member. It
 * need not if it fits even the present usage: it then also fits the final one, so all members decide alike.
 * @param isAffected Whether the delete has yet to remove a key under a prefix. If not, that prefix's usage is final.
 */
export function dependsOnUsage(
  quotas: QuotaTable,
  command: Command,
  isAffected: (prefix: ByteString) => boolean,
): boolean {
  if (command.kind === "quota-set" || command.kind === "quota-count") return isAffected(command.prefix);
  if (quotas.isEmpty || (command.kind !== "put" && command.kind !== "txn")) return false;
  const growths = new Map<Quota, Usage>();
  const add = (operation: Operation): void => {
    if (operation.kind === "put") addMaxGrowth(quotas, operation, growths);
    else if (operation.kind === "txn") for (const inner of [...operation.success, ...operation.failure]) add(inner);
  };
  add(command);
  return [...growths].some(([quota, growth]) => exceededBy(quota, growth) !== undefined && isAffected(quota.prefix));
}

/** @throws QuotaExceededError for the innermost quota that the put exceeds. */
export function checkPutQuotas({ mvcc, quotas }: QuotaState, { key, value, ignoresValue }: PutOperation): void {
  const maxGrowth = { keys: 1, bytes: key.length + value.length };
  for (const quota of quotas.covering(key)) {
    if (quota.countFrom !== undefined) continue;
    if (isWithinLimits(quota)) quotas.clearInitial(quota);
    if (ignoresValue || exceededBy(quota, maxGrowth) === undefined) continue;
    const previous = mvcc.current(key);
    const growth = previous === undefined ? maxGrowth : { keys: 0, bytes: maxGrowth.bytes - sizeOf(mvcc, previous) };
    const resource = exceededBy(quota, growth);
    if (resource !== undefined) throw new QuotaExceededError(quota.prefix, resource, limitOf(quota, resource));
  }
}

/**
 * @param writes The puts and deletes that a txn is about to execute, in order.
 * @throws QuotaExceededError
 */
export function* checkTxnQuotas(state: QuotaState, writes: readonly Write[], budget: WorkBudget): Steps<void> {
  const { mvcc, quotas } = state;
  const maxGrowths = new Map<Quota, Usage>();
  for (const write of writes) if (write.kind === "put") addMaxGrowth(quotas, write, maxGrowths);
  for (const [quota, maxGrowth] of maxGrowths) {
    if (isWithinLimits(quota)) quotas.clearInitial(quota);
    if (exceededBy(quota, maxGrowth) === undefined) continue;
    const growth = yield* growthOf(mvcc, quota, writes, budget);
    if (exceededBy(quota, growth) === undefined) continue;
    const resource = exceededBy(quota, growth, yield* movesValue(mvcc, quota.prefix, writes, budget));
    if (resource !== undefined) throw new QuotaExceededError(quota.prefix, resource, limitOf(quota, resource));
  }
}

/** Returns the net growth of a prefix. Deleted keys are subtracted only until the growth fits the quota. */
function* growthOf(mvcc: MvccStore, quota: Quota, writes: readonly Write[], budget: WorkBudget): Steps<Usage> {
  /** The final size of each key that is put; undefined if it is deleted afterwards. */
  const sizes = new Map<ByteString, number | undefined>();
  const deleted: KeyRange[] = [];
  const storedSize = (key: ByteString): number | undefined => {
    const version = mvcc.current(key);
    return version && sizeOf(mvcc, version);
  };
  for (const write of writes) {
    if (write.kind === "delete-range") {
      deleted.push(write.range);
      for (const key of sizes.keys()) if (rangeIncludes(write.range, key)) sizes.set(key, undefined);
    } else if (write.key.startsWith(quota.prefix)) {
      const { key, value, ignoresValue } = write;
      const isUntouched = ignoresValue && !sizes.has(key) && !deleted.some((range) => rangeIncludes(range, key));
      const kept = isUntouched ? storedSize(key) : ignoresValue ? sizes.get(key) : undefined;
      sizes.set(key, kept ?? key.length + value.length);
      budget.spend(0, kept);
    }
    if (budget.spend(1 + (sizes.size + deleted.length) / 100)) yield;
  }
  const growth = { keys: 0, bytes: 0 };
  for (const [key, after] of sizes) {
    const before = storedSize(key);
    growth.keys += Number(after !== undefined) - Number(before !== undefined);
    growth.bytes += (after ?? 0) - (before ?? 0);
    if (budget.spend(2, before)) yield;
  }
  for (const range of disjointWithin(quota.prefix, deleted)) {
    if (exceededBy(quota, growth) === undefined) break;
    yield* visitKeys(mvcc, range, budget, (key, bytes) => {
      if (sizes.has(key)) return true;
      growth.keys--;
      growth.bytes -= bytes;
      return exceededBy(quota, growth) !== undefined;
    });
    if (budget.spend(1)) yield;
  }
  return growth;
}

/** Yields disjoint intervals that cover the parts of `ranges` under `prefix`, so that no key is counted twice. */
export function* disjointWithin(
  prefix: ByteString,
  ranges: readonly KeyRange[],
): Iterable<{ readonly from: ByteString; readonly to: ByteString | undefined }> {
  const end = endOfPrefix(prefix);
  let coveredTo = prefix;
  for (const range of ranges.toSorted((a, b) => compareKeys(startOf(a), startOf(b)))) {
    const from = startOf(range) > coveredTo ? startOf(range) : coveredTo;
    const rangeEnd = range.kind === "key" ? `${range.key}\0` : range.to;
    const to = rangeEnd === undefined || (end !== undefined && end < rangeEnd) ? end : rangeEnd;
    if (to !== undefined && to <= from) continue;
    yield { from, to };
    if (to === undefined) return;
    coveredTo = to;
  }
}

/** Whether the txn deletes a single key without a lease under `prefix`, and puts its value under `prefix`. */
function* movesValue(
  mvcc: MvccStore,
  prefix: ByteString,
  writes: readonly Write[],
  budget: WorkBudget,
): Steps<boolean> {
  for (const write of writes) {
    if (write.kind === "put" || write.range.kind !== "key" || !write.range.key.startsWith(prefix)) continue;
    const version = mvcc.current(write.range.key);
    if (version?.lease !== 0n) continue;
    const value = Buffer.from(mvcc.valueOf(version));
    const isCopy = (other: Write): boolean =>
      other.kind === "put" && !other.ignoresValue && other.key.startsWith(prefix) && value.equals(other.value);
    if (writes.some(isCopy)) return true;
    if (budget.spend(2 + writes.length / 100, value.length)) yield;
  }
  return false;
}
