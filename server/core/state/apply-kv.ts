// Applies Put and DeleteRange. Validation runs first, against the state before any write, so that execution cannot
// fail. A txn validates all of its operations before it executes the first.
import type { DeleteRangeOperation, PutOperation } from "./command.ts";
import { StateError } from "./errors.ts";
import type { KeyRange } from "./key-range.ts";
import type { LeaseStore } from "./lease/lease-store.ts";
import { KeyValueBlocks } from "./mvcc/key-value-blocks.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { DeleteRangeResult, PutResult } from "./outcome.ts";
import type { QuotaTable } from "./quota/quota-table.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** The stores that key-value commands operate on. */
export interface KeyValueState {
  readonly mvcc: MvccStore;
  readonly leases: LeaseStore;
  readonly quotas: QuotaTable;
}

/** @throws StateError `lease-not-found`, `key-not-found`, in this order */
export function checkPut(state: KeyValueState, operation: PutOperation): void {
  checkLease(state, operation);
  checkKey(state, operation);
}

/** Like {@link checkPut} for a put inside a txn, where etcd reports a missing key before an unknown lease. */
export function checkPutOfTxn(state: KeyValueState, operation: PutOperation): void {
  checkKey(state, operation);
  checkLease(state, operation);
}

function checkLease(state: KeyValueState, operation: PutOperation): void {
  if (operation.lease !== 0n && !state.leases.has(operation.lease)) throw new StateError("lease-not-found");
}

function checkKey(state: KeyValueState, operation: PutOperation): void {
  if ((operation.ignoresValue || operation.ignoresLease) && state.mvcc.current(operation.key) === undefined) {
    throw new StateError("key-not-found");
  }
}

export function applyPut(state: KeyValueState, txn: WriteTxn, operation: PutOperation): PutResult {
  const { mvcc, leases, quotas } = state;
  const { key } = operation;
  const previous = mvcc.current(key);
  const previousKeyValue = operation.wantsPrevious && previous !== undefined ? mvcc.keyValueOf(previous) : undefined;
  const value = operation.ignoresValue && previous !== undefined ? mvcc.valueOf(previous) : operation.value;
  const oldLease = previous?.lease ?? 0n;
  const lease = operation.ignoresLease ? oldLease : operation.lease;
  if (!quotas.isEmpty) quotas.onWrite(key, previous, value.length);
  txn.put(key, value, lease, previous);
  if (lease !== oldLease) {
    if (oldLease !== 0n) leases.detach(oldLease, key);
    if (lease !== 0n) leases.attach(lease, key);
  }
  return { kind: "put", revision: txn.revision, previous: previousKeyValue };
}

export function* applyDeleteRange(
  state: KeyValueState,
  txn: WriteTxn,
  operation: DeleteRangeOperation,
  budget: WorkBudget,
): Steps<DeleteRangeResult> {
  const { mvcc } = state;
  const previous = new KeyValueBlocks(previousField, budget);
  let deleted = 0;
  for (let rest: KeyRange | undefined = operation.range; rest !== undefined;) {
    const versions: readonly KeyVersion[] = yield* mvcc.versionsIn(rest, mvcc.tableRevision, budget, deleteChunkKeys);
    for (const version of versions) {
      const bytesBefore = previous.sizeBytes;
      if (operation.wantsPrevious && budget.mayRespond()) previous.add(mvcc.locateKeyValue(version));
      deleteVersion(state, txn, version);
      if (budget.spend(writeRows, previous.sizeBytes - bytesBefore)) yield;
    }
    deleted += versions.length;
    const last = versions[deleteChunkKeys - 1];
    rest = last && rest.kind === "interval" ? { ...rest, from: `${last.key}\0` } : undefined;
  }
  return { kind: "delete-range", revision: mvcc.tableRevision, deleted, previous };
}

/** Number of keys that a DeleteRange inside a txn loads at a time. */
const deleteChunkKeys = 1024;

/** Field number of `prev_kvs` in DeleteRangeResponse. */
export const previousField = 3;

/** Cost of writing or deleting one key, in row reads. */
export const writeRows = 4;

/** Deletes a key, given its current version, and detaches it from its lease. */
export function deleteVersion(state: KeyValueState, txn: WriteTxn, version: KeyVersion): void {
  removeVersion(state, txn, version);
  txn.addDeleteEvent(version);
}

/** Like {@link deleteVersion}, but the caller must add the event before the transaction ends. */
export function removeVersion(state: KeyValueState, txn: WriteTxn, version: KeyVersion): void {
  if (!state.quotas.isEmpty) state.quotas.onWrite(version.key, version, undefined);
  txn.remove(version);
  if (version.lease !== 0n) state.leases.detach(version.lease, version.key);
}
