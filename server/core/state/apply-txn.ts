// Applies a Txn in three phases: evaluate the comparisons, validate the operations of the chosen branches, execute
// them.
//
// All comparisons and validation, including those of nested txns, use the state before any write. That makes a txn
// atomic without rollback. As in etcd, the comparisons of a nested txn do not see the outer txn's writes, but its
// operations do.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { applyDeleteRange, applyPut, checkPutOfTxn, type KeyValueState, writeRows } from "./apply-kv.ts";
import type { Compare, CompareOperand, CompareResult, Operation, RangeOperation, TxnOperation } from "./command.ts";
import { StateError } from "./errors.ts";
import type { KeyInterval } from "./key-range.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { OperationResult, TxnResult } from "./outcome.ts";
import type { Write } from "./quota/quota-check.ts";
import { RangeRead, type RangeResult } from "./range-read.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** The branch chosen for a txn and, recursively, for its nested txns. */
export interface TxnPath {
  readonly succeeded: boolean;
  readonly operations: readonly Operation[];
  /** One entry per nested txn in `operations`, in order. */
  readonly nested: readonly TxnPath[];
}

/** The state that a txn reads. */
export interface TxnState extends KeyValueState {
  /** The revision that the txn reads at. It advances with the txn's own writes; for a read-only txn it is fixed. */
  readonly revision: number;
}

export function* chooseTxnPath(state: TxnState, txn: TxnOperation, budget: WorkBudget): Steps<TxnPath> {
  let succeeded = true;
  for (const compare of txn.compares) {
    const { range } = compare;
    succeeded =
      range.kind === "key"
        ? holdsForKey(state, compare, range.key, budget)
        : yield* holdsIn(state, compare, range, budget);
    if (!succeeded) break;
    if (budget.spend(1)) yield;
  }
  const operations = succeeded ? txn.success : txn.failure;
  let nested: TxnPath[] | undefined;
  for (const operation of operations) {
    if (operation.kind !== "txn") continue;
    nested ??= [];
    nested.push(yield* chooseTxnPath(state, operation, budget));
  }
  return { succeeded, operations, nested: nested ?? noPaths };
}

const noPaths: readonly TxnPath[] = [];

/** @throws StateError for the first invalid put, including nested ones, or else for the first invalid range. */
export function checkTxnPath(state: TxnState, path: TxnPath): void {
  forEachOperation(path, (operation) => {
    if (operation.kind === "put") checkPutOfTxn(state, operation);
  });
  forEachOperation(path, (operation) => {
    if (operation.kind === "range") checkRange(state, operation);
  });
}

/** Returns the puts and deletes of a path, in execution order. */
export function writesOf(path: TxnPath): Write[] {
  const writes: Write[] = [];
  forEachOperation(path, (operation) => {
    if (operation.kind === "put" || operation.kind === "delete-range") writes.push(operation);
  });
  return writes;
}

function forEachOperation(path: TxnPath, visit: (operation: Operation) => void): void {
  let nestedIndex = 0;
  for (const operation of path.operations) {
    if (operation.kind === "txn") forEachOperation(path.nested[nestedIndex++] as TxnPath, visit);
    else visit(operation);
  }
}

/** Stricter than a standalone Range: any revision other than 0 must be readable, even a negative one. */
function checkRange(state: TxnState, operation: RangeOperation): void {
  if (operation.revision === 0) return;
  if (operation.revision > state.revision) throw new StateError("future-revision");
  if (operation.revision < state.mvcc.compactRevision) throw new StateError("compacted");
}

/** Executes a validated path. `txn` may be undefined if the path contains no writes. */
export function* runTxnPath(
  state: TxnState,
  txn: WriteTxn | undefined,
  path: TxnPath,
  budget: WorkBudget,
): Steps<TxnResult> {
  let nestedIndex = 0;
  const results: OperationResult[] = [];
  for (const operation of path.operations) {
    if (operation.kind === "txn") {
      results.push(yield* runTxnPath(state, txn, path.nested[nestedIndex++] as TxnPath, budget));
    } else if (operation.kind === "range") {
      results.push({ kind: "range", ...(yield* readRange(state, operation, budget)) });
    } else if (txn === undefined || operation.kind === "empty") throw new StateError("key-not-found");
    else if (operation.kind === "put") {
      const isOmitted = operation.wantsPrevious && !budget.mayRespond();
      const result = applyPut(state, txn, isOmitted ? { ...operation, wantsPrevious: false } : operation);
      const previousBytes = result.previous?.length ?? 0;
      results.push(result);
      budget.retain(previousBytes);
      budget.spend(writeRows, operation.value.length + previousBytes);
    } else results.push(yield* applyDeleteRange(state, txn, operation, budget));
    if (budget.spend(1)) yield;
  }
  return { kind: "txn", revision: state.revision, succeeded: path.succeeded, results };
}

/** A range affects only the response, so it is skipped or abandoned once the response is dropped. */
function* readRange(state: TxnState, operation: RangeOperation, budget: WorkBudget): Steps<RangeResult> {
  const steps = new RangeRead(state.mvcc, operation, { newestRevision: state.revision }).execute(budget);
  try {
    while (budget.mayRespond()) {
      const step = steps.next();
      if (step.done === true) return step.value;
      yield;
    }
  } finally {
    steps.return(undefined as never);
  }
  return { keyValues: [], count: 0, hasMore: false, revision: state.revision };
}

/**
 * Evaluates a comparison for one key. A missing key has zero for all numeric targets and fails every value comparison.
 */
function holdsForKey(state: TxnState, compare: Compare, key: ByteString, budget: WorkBudget): boolean {
  const version = state.mvcc.versionAt(key, state.revision);
  return (version !== undefined || compare.operand.target !== "value") && holdsFor(state, compare, version, budget);
}

/** Evaluates a comparison for every key in a range. An empty range is treated like a missing key. */
function* holdsIn(state: TxnState, compare: Compare, range: KeyInterval, budget: WorkBudget): Steps<boolean> {
  const scan = state.mvcc.scan(range, state.revision, { limit: 0, isCounted: false });
  for (let part = yield* scan.part(budget); part !== undefined; part = yield* scan.part(budget)) {
    for (const version of part) {
      if (!holdsFor(state, compare, version, budget)) return false;
      if (compare.operand.target === "value" && budget.spend(1)) yield;
    }
  }
  if (scan.count > 0) return true;
  return compare.operand.target !== "value" && holdsFor(state, compare, undefined, budget);
}

function holdsFor(
  state: KeyValueState,
  compare: Compare,
  version: KeyVersion | undefined,
  budget: WorkBudget,
): boolean {
  return satisfies(compare.result, compareWith(state, compare.operand, version, budget));
}

/**
 * Returns a negative, zero or positive number if the key's target is less than, equal to or greater than the operand.
 */
function compareWith(
  state: KeyValueState,
  operand: CompareOperand,
  version: KeyVersion | undefined,
  budget: WorkBudget,
): number {
  switch (operand.target) {
    case "version":
      return (version?.version ?? 0) - operand.number;
    case "create":
      return (version?.createRevision ?? 0) - operand.number;
    case "mod":
      return (version?.modRevision ?? 0) - operand.number;
    case "lease": {
      const lease = version?.lease ?? 0n;
      return lease < operand.lease ? -1 : lease > operand.lease ? 1 : 0;
    }
    case "value": {
      if (version === undefined) return 0;
      const value = state.mvcc.valueOf(version);
      budget.spend(0, value.length);
      return Buffer.compare(value, operand.value);
    }
    case "unknown":
      return 0;
  }
}

function satisfies(result: CompareResult | "unknown", sign: number): boolean {
  switch (result) {
    case "equal":
      return sign === 0;
    case "not-equal":
      return sign !== 0;
    case "greater":
      return sign > 0;
    case "less":
      return sign < 0;
    case "unknown":
      return true;
  }
}
