// The first few key-values of a range in another order than their keys'. That is what locks ask for: who came right before me?
// However many there are, only those that are in the answer are written down; see SortedRange for larger answers.
import type { RangeOperation } from "./command.ts";
import type { KeyValueBlocks } from "./mvcc/key-value-blocks.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** What a version is sorted by; `undefined` for its key, whose order the versions come in. */
export function sortNumberOf(version: KeyVersion, target: RangeOperation["sortTarget"]): number | undefined {
  if (target === "version") return version.version;
  if (target === "create") return version.createRevision;
  return target === "mod" ? version.modRevision : undefined;
}

/** Each newcomer is compared with those that are kept, one by one. */
const limitMax = 64;
const noValue = new Uint8Array(0);

export class TopN {
  readonly #store: MvccStore;
  readonly #operation: RangeOperation;
  readonly #sign: number;
  /** In the answer's order. */
  readonly #first: KeyVersion[] = [];
  #isTruncated = false;

  constructor(store: MvccStore, operation: RangeOperation) {
    this.#store = store;
    this.#operation = operation;
    this.#sign = operation.sortOrder === "descend" ? -1 : 1;
  }

  /** Whether an answer is small enough, and its order can be told without reading values. */
  static suits({ limit, sortTarget }: RangeOperation): boolean {
    return limit > 0 && limit <= limitMax && sortTarget !== "value";
  }

  /** Whether the answer has fewer key-values than were added. */
  get isTruncated(): boolean {
    return this.#isTruncated;
  }

  /** Adds versions, which come in the order of their keys. */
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

  /** Whether one that was added later belongs before an earlier one. Equals stay in the order of their keys. */
  #isBefore(later: KeyVersion, earlier: KeyVersion): boolean {
    const { sortTarget } = this.#operation;
    const [a, b] = [sortNumberOf(later, sortTarget), sortNumberOf(earlier, sortTarget)];
    const difference = a === undefined || b === undefined ? 1 : a - b;
    return difference * this.#sign < 0;
  }

  /** Puts what comes first into the answer. */
  *copyTo(keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    for (const [index, version] of this.#first.entries()) {
      const bytesBefore = keyValues.sizeBytes;
      if (this.#operation.isKeysOnly) keyValues.encode({ ...version, value: noValue });
      else keyValues.add(this.#store.locateKeyValue(version));
      if (budget.spend(1, keyValues.sizeBytes - bytesBefore) && index + 1 < this.#first.length) yield;
    }
  }
}
