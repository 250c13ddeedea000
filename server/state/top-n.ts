// Top-N selection for sorted ranges with a small limit, such as a lock's query for the preceding waiter. It keeps only
// the N best versions. SortedRange handles larger results.
import type { RangeOperation } from "./command.ts";
import { withoutValue } from "./mvcc/key-value.ts";
import type { KeyValueBlocks } from "./mvcc/key-value-blocks.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** Returns the numeric sort key of a version, or undefined if the sort target is not numeric. */
export function sortNumberOf(version: KeyVersion, target: RangeOperation["sortTarget"]): number | undefined {
  if (target === "version") return version.version;
  if (target === "create") return version.createRevision;
  return target === "mod" ? version.modRevision : undefined;
}

/** The largest limit for which insertion sort is used. */
const maxLimit = 64;

export class TopN {
  readonly #store: MvccStore;
  readonly #operation: RangeOperation;
  readonly #sign: number;
  /** The best versions so far, in result order. */
  readonly #first: KeyVersion[] = [];
  #isTruncated = false;

  constructor(store: MvccStore, operation: RangeOperation) {
    this.#store = store;
    this.#operation = operation;
    this.#sign = operation.sortOrder === "descend" ? -1 : 1;
  }

  /** Whether the limit is small enough and the sort does not need values. */
  static suits({ limit, sortTarget }: RangeOperation): boolean {
    return limit > 0 && limit <= maxLimit && sortTarget !== "value";
  }

  /** Whether the limit truncated the result. */
  get isTruncated(): boolean {
    return this.#isTruncated;
  }

  /** Adds versions. They must arrive in key order. */
  *add(versions: readonly KeyVersion[], budget: WorkBudget): Steps<void> {
    for (const version of versions) {
      this.#add(version);
      if (budget.spend(1)) yield;
    }
  }

  #add(version: KeyVersion): void {
    const first = this.#first;
    let at = first.length;
    while (at > 0 && this.#isBefore(version, first[at - 1] as KeyVersion)) at--;
    if (at < this.#operation.limit) first.splice(at, 0, version);
    if (at === this.#operation.limit || first.length > this.#operation.limit) {
      first.length = this.#operation.limit;
      this.#isTruncated = true;
    }
  }

  /** Whether `later` sorts before `earlier`, which has the smaller key. Ties keep key order. */
  #isBefore(later: KeyVersion, earlier: KeyVersion): boolean {
    const { sortTarget } = this.#operation;
    const [a, b] = [sortNumberOf(later, sortTarget), sortNumberOf(earlier, sortTarget)];
    const difference = a === undefined || b === undefined ? 1 : a - b;
    return difference * this.#sign < 0;
  }

  /** Appends the selected versions to the result. */
  *copyTo(keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    for (const [index, version] of this.#first.entries()) {
      const bytesBefore = keyValues.sizeBytes;
      if (this.#operation.isKeysOnly) keyValues.encode(withoutValue(version));
      else keyValues.add(this.#store.locateKeyValue(version));
      if (budget.spend(1, keyValues.sizeBytes - bytesBefore) && index + 1 < this.#first.length) yield;
    }
  }
}
