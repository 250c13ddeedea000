// What is wrong with a request as such, whatever the state. Checked before anything is proposed, in etcd's order,
// since the first fault found is the one that is told.
import type {
  Compare,
  DeleteRangeOperation,
  Operation,
  PutOperation,
  RangeOperation,
  TxnOperation,
} from "../../state/command.ts";
import type { KeyRange } from "../../state/key-range.ts";
import { hasDuplicateKey } from "./duplicate-keys.ts";

export type RequestErrorCode =
  | "empty-key"
  | "key-not-found"
  | "value-provided"
  | "lease-provided"
  | "too-many-operations"
  | "too-many-fields"
  | "duplicate-key"
  | "invalid-sort-option"
  | "unknown-method"
  | "downgrade-version-malformed"
  | "downgrade-target-invalid"
  | "downgrade-in-progress";

/** A request that no state could answer. */
export class RequestError extends Error {
  override readonly name = "RequestError";
  readonly code: RequestErrorCode;

  constructor(code: RequestErrorCode) {
    super(code);
    this.code = code;
  }
}

function checkKey(range: KeyRange): void {
  if ((range.kind === "key" ? range.key : range.from) === "") throw new RequestError("empty-key");
}

/** @throws RequestError */
export function checkRangeRequest(operation: RangeOperation): void {
  checkKey(operation.range);
  if (operation.sortOrder === "unknown" || operation.sortTarget === "unknown") {
    throw new RequestError("invalid-sort-option");
  }
}

/** @throws RequestError */
export function checkPutRequest(operation: PutOperation): void {
  if (operation.key === "") throw new RequestError("empty-key");
  if (operation.ignoresValue && operation.value.length > 0) throw new RequestError("value-provided");
  if (operation.ignoresLease && operation.lease !== 0n) throw new RequestError("lease-provided");
}

/** @throws RequestError */
export function checkDeleteRangeRequest(operation: DeleteRangeOperation): void {
  checkKey(operation.range);
}

/**
 * @param operationsMax How many comparisons or operations a list may have. A nested txn gets what the longest list of
 *   the one around it leaves.
 * @throws RequestError
 */
export function checkTxnLists(txn: TxnOperation, operationsMax: number): void {
  const longest = Math.max(txn.compares.length, txn.success.length, txn.failure.length);
  if (longest > operationsMax) throw new RequestError("too-many-operations");
  for (const compare of txn.compares) checkCompare(compare);
  for (const operation of txn.success) checkOperation(operation, operationsMax - longest);
  for (const operation of txn.failure) checkOperation(operation, operationsMax - longest);
}

/** @throws RequestError `duplicate-key` if the txn could put a key twice, or put a key that it deletes. */
export function checkTxnWrites(txn: TxnOperation): void {
  if (hasDuplicateKey(txn)) throw new RequestError("duplicate-key");
}

function checkCompare(compare: Compare): void {
  checkKey(compare.range);
}

function checkOperation(operation: Operation, operationsLeft: number): void {
  switch (operation.kind) {
    case "range":
      checkRangeRequest(operation);
      return;
    case "put":
      checkPutRequest(operation);
      return;
    case "delete-range":
      checkDeleteRangeRequest(operation);
      return;
    case "txn":
      checkTxnLists(operation, operationsLeft);
      return;
    case "empty":
      throw new RequestError("key-not-found");
  }
}
