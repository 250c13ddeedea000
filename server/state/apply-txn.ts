// Txn: decide every branch, check every operation of the branches taken, then run them.
//
// All comparisons, those of nested txns too, look at the state before any write; so does every check. That makes a
// txn all or nothing without a way to undo, and it is how etcd does it: an inner txn does not see what the outer one
// wrote when it chooses its branch, but its operations do.
import type { ByteString } from "../lib/byte-string.ts";
import { applyDeleteRange, applyPut, checkPutOfTxn, type KeyValueState, writeRows } from "./apply-kv.ts";
import type { Compare, CompareOperand, CompareResult, Operation, RangeOperation, TxnOperation } from "./command.ts";
import { StateError } from "./errors.ts";
import type { KeyInterval } from "./key-range.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { OperationResult, TxnResult } from "./outcome.ts";
import { RangeRead, type RangeResult } from "./range-read.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** A txn with its branch chosen, and those of the txns inside it. */
export interface TxnPath {
  readonly succeeded: boolean;
  readonly operations: readonly Operation[];
  /** One for each nested txn among the operations, in order. */
  readonly nested: readonly TxnPath[];
}

/** What a txn reads. */
export interface TxnState extends KeyValueState {
  /** The revision it sees: moved by its own writes, or for one that writes nothing the one that it began at. */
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

/** @throws StateError of the first put that cannot run, nested ones too; if all can, of the first range. */
export function checkTxnPath(state: TxnState, path: TxnPath): void {
  forEachOperation(path, (operation) => {
    if (operation.kind === "put") checkPutOfTxn(state, operation);
  });
  forEachOperation(path, (operation) => {
    if (operation.kind === "range") checkRange(state, operation);
  });
}

function forEachOperation(path: TxnPath, visit: (operation: Operation) => void): void {
  let nestedIndex = 0;
  for (const operation of path.operations) {
    if (operation.kind === "txn") forEachOperation(path.nested[nestedIndex++] as TxnPath, visit);
    else visit(operation);
  }
}

/** Stricter than for a plain range: any revision but 0 must be one that can be read, negative ones too. */
function checkRange(state: TxnState, operation: RangeOperation): void {
  if (operation.revision === 0) return;
  if (operation.revision > state.revision) throw new StateError("future-revision");
  if (operation.revision < state.mvcc.compactRevision) throw new StateError("compacted");
}

/** Runs a path that was checked. `txn` may be undefined when no operation of the path writes. */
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
  return { keyValues: [], isShared: false, count: 0, hasMore: false, revision: state.revision };
}

/** Whether a comparison holds for a key. One that is missing counts as zeros, but has no value to be compared with. */
function holdsForKey(state: TxnState, compare: Compare, key: ByteString, budget: WorkBudget): boolean {
  const version = state.mvcc.versionAt(key, state.revision);
  return (version !== undefined || compare.operand.target !== "value") && holdsFor(state, compare, version, budget);
}

/** Whether a comparison holds for every key of its range; without any key, for a key that does not exist. */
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

/** Sign of the key's property minus the operand. */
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
