// Detects a txn that could put a key twice, or put a key that it deletes. It takes O(n log² n) for n operations, at any
// nesting depth. The rules are etcd's, including these exceptions:
//
// - The two branches of a txn are mutually exclusive, so they never conflict.
// - A nested txn may delete a key that an earlier one puts, but may not put a key that an earlier one deletes.
// - A delete without an upper bound is not checked.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { lowerBound } from "../../../lib/collections/lower-bound.ts";
import type { Operation, TxnOperation } from "../../core/state/command.ts";

/** The writes of one list of operations. */
interface Branch {
  readonly deletes: (readonly [from: ByteString, to: ByteString])[];
  readonly nested: (readonly [smaller: Branch, larger: Branch])[];
  readonly puts: ByteString[];
  /** Number of operations, including nested ones. */
  size: number;
}

/** Whether either branch of `txn` has conflicting writes. */
export function hasDuplicateKey(txn: TxnOperation): boolean {
  return hasConflict(txn.success) || hasConflict(txn.failure);
}

function hasConflict(operations: readonly Operation[]): boolean {
  if (operations.length <= 1 && operations[0]?.kind !== "txn") return false;
  const putKeys: ByteString[] = [];
  const branch = branchOf(operations, putKeys);
  return putKeys.length > 0 && !new WrittenKeys(putKeys.sort()).addBranch(branch);
}

function branchOf(operations: readonly Operation[], putKeys: ByteString[]): Branch {
  const branch: Branch = { deletes: [], nested: [], puts: [], size: operations.length };
  for (const operation of operations) {
    if (operation.kind === "put") {
      branch.puts.push(operation.key);
      putKeys.push(operation.key);
    } else if (operation.kind === "delete-range") {
      const { range } = operation;
      if (range.kind === "key") branch.deletes.push([range.key, `${range.key}\0`]);
      else if (range.to !== undefined) branch.deletes.push([range.from, range.to]);
    } else if (operation.kind === "txn") {
      const success = branchOf(operation.success, putKeys);
      const failure = branchOf(operation.failure, putKeys);
      branch.nested.push(success.size <= failure.size ? [success, failure] : [failure, success]);
      branch.size += success.size + failure.size;
    }
  }
  return branch;
}

/** Counts the writes that cover each put key, in a Fenwick tree over the keys' sorted positions. */
class WrittenKeys {
  readonly #keys: readonly ByteString[];
  readonly #tree: number[];
  /** Every write added so far, as a half-open range of positions. */
  readonly #writes: (readonly [from: number, to: number])[] = [];

  constructor(sortedKeys: readonly ByteString[]) {
    this.#keys = sortedKeys;
    this.#tree = new Array<number>(sortedKeys.length + 1).fill(0);
  }

  /** Adds the writes of a branch. Returns false at the first put of a key that an earlier write covers. */
  addBranch({ deletes, nested, puts }: Branch): boolean {
    for (const [from, to] of deletes) this.#addWrite(lowerBound(this.#keys, from), lowerBound(this.#keys, to));
    for (const [smaller, larger] of nested) {
      // Remove one branch's writes while checking the other. Choosing the smaller removes each write at most log n
      // times.
      const first = this.#writes.length;
      if (!this.addBranch(smaller)) return false;
      const hidden = this.#writes.slice(first);
      for (const [from, to] of hidden) this.#count(from, to, -1);
      if (!this.addBranch(larger)) return false;
      for (const [from, to] of hidden) this.#count(from, to, 1);
    }
    for (const key of puts) {
      const position = lowerBound(this.#keys, key);
      if (this.#isCovered(position)) return false;
      this.#addWrite(position, position + 1);
    }
    return true;
  }

  #addWrite(from: number, to: number): void {
    if (from >= to) return;
    this.#writes.push([from, to]);
    this.#count(from, to, 1);
  }

  #count(from: number, to: number, delta: number): void {
    const tree = this.#tree;
    for (let i = from + 1; i < tree.length; i += i & -i) tree[i] = (tree[i] as number) + delta;
    for (let i = to + 1; i < tree.length; i += i & -i) tree[i] = (tree[i] as number) - delta;
  }

  #isCovered(position: number): boolean {
    let writes = 0;
    for (let i = position + 1; i > 0; i -= i & -i) writes += this.#tree[i] as number;
    return writes > 0;
  }
}
