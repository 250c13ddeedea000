// Stateless request validation, run before anything is proposed. The checks are in etcd's order, because only the first
// error is reported.

import { CodedError } from "../../../lib/coded-error.ts";
import type {
  DeleteRangeOperation,
  Operation,
  PutOperation,
  RangeOperation,
  TxnOperation,
} from "../../core/state/command.ts";
import type { KeyRange } from "../../core/state/key-range.ts";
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

/** A request that is invalid regardless of the store's state. */
export class RequestError extends CodedError<RequestErrorCode> {
  override readonly name = "RequestError";
}

function checkKey(range: KeyRange): void {
  if ((range.kind === "key" ? range.key : range.from) === "") throw new RequestError("empty-key");
}

/** @throws RequestError if the key is empty or a sort option is unknown. */
export function checkRangeRequest(operation: RangeOperation): void {
  checkKey(operation.range);
  if (operation.sortOrder === "unknown" || operation.sortTarget === "unknown") {
    throw new RequestError("invalid-sort-option");
  }
}

/** @throws RequestError if the key is empty, or an ignored value or lease is also provided. */
export function checkPutRequest(operation: PutOperation): void {
  if (operation.key === "") throw new RequestError("empty-key");
  if (operation.ignoresValue && operation.value.length > 0) throw new RequestError("value-provided");
  if (operation.ignoresLease && operation.lease !== 0n) throw new RequestError("lease-provided");
}

/** @throws RequestError if the key is empty. */
export function checkDeleteRangeRequest(operation: DeleteRangeOperation): void {
  checkKey(operation.range);
}

/**
 * Validates the compares and operations of a txn, recursively.
 *
 * @param maxOperations Maximum length of each list. A nested txn gets this limit minus its parent's longest list.
 * @throws RequestError if a list is too long or an operation is invalid.
 */
export function checkTxnLists(txn: TxnOperation, maxOperations: number): void {
  const longest = Math.max(txn.compares.length, txn.success.length, txn.failure.length);
  if (longest > maxOperations) throw new RequestError("too-many-operations");
  for (const compare of txn.compares) checkKey(compare.range);
  for (const operation of txn.success) checkOperation(operation, maxOperations - longest);
  for (const operation of txn.failure) checkOperation(operation, maxOperations - longest);
}

/** @throws RequestError `duplicate-key` if the txn could put a key twice, or put a key that it deletes. */
export function checkTxnWrites(txn: TxnOperation): void {
  if (hasDuplicateKey(txn)) throw new RequestError("duplicate-key");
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
