// Answers a range: walks the keys, filters, sorts, cuts and loads values, in the order that etcd does it, since the
// order shows in the answer. Can be cut into steps, so that a range over a million keys holds nobody up.

import type { ByteString } from "../lib/byte-string.ts";
import type { RangeOperation } from "./command.ts";
import { StateReplacedError } from "./errors.ts";
import { IncrementalRead } from "./incremental-read.ts";
import { encodeKeyValue } from "./mvcc/key-value.ts";
import { KeyValueBlocks, type KeyValueList, sizeBytesOf } from "./mvcc/key-value-blocks.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import { type KeyVersion, keyOfKeyValue } from "./mvcc/record.ts";
import { SortedRange } from "./sorted-range.ts";
import { TopN } from "./top-n.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

export interface RangeResult {
  /** Blocks are made of the fields of a RangeResponse. */
  readonly keyValues: KeyValueList;
  /** The very same array may be answered again: what is made of it can be kept with it. */
  readonly isShared: boolean;
  /** Keys in the range, whatever limit and filters say. */
  readonly count: number;
  /** Whether the limit cut the answer. */
  readonly hasMore: boolean;
  /** Revision of the store when the range was read. */
  readonly revision: number;
}

const noValue = new Uint8Array(0);
/** `kvs` of a RangeResponse. */
const keyValuesField = 2;

export interface RangeReadOptions {
  /** Whether to count what lies beyond the limit; otherwise the count has no meaning. True by default. */
  readonly isCounted?: boolean;
  /** The newest revision that the reader may see; by default the store's current one. */
  readonly newestRevision?: number;
  /** The caller holds the revision asked for, so it can be read whatever was compacted since. False by default. */
  readonly isPinned?: boolean;
}

export class RangeRead {
  readonly #store: MvccStore;
  readonly #operation: RangeOperation;
  readonly #headerRevision: number;
  readonly #revision: number;
  readonly #generation: number;
  readonly #isCounted: boolean;
  #hasMore = false;
  /** For what needs a walk. */
  #walk: IncrementalRead<RangeResult> | undefined;

  /** @throws StateError `future-revision`, `compacted` */
  constructor(store: MvccStore, operation: RangeOperation, options: RangeReadOptions = {}) {
    this.#store = store;
    this.#operation = operation;
    this.#headerRevision = options.newestRevision ?? store.currentRevision;
    this.#revision =
      options.isPinned === true ? operation.revision : store.resolveRevision(operation.revision, this.#headerRevision);
    this.#generation = store.generation;
    this.#isCounted = options.isCounted ?? true;
  }

  /**
   * Does about `rowsMax` rows of work. Returns the answer once it is complete. Between two steps commands may be applied:
   * the read stays at its revision. See {@link IncrementalRead}.
   * @throws StateReplacedError
   */
  step(rowsMax: number): RangeResult | undefined {
    if (this.#store.generation !== this.#generation) throw new StateReplacedError();
    const known = this.#walk === undefined ? this.#tryFastPath() : undefined;
    if (known !== undefined) return known;
    return this.#walked.step(rowsMax);
  }

  /**
   * The same read of the state that took the place of this one: at the revision asked for, or at the newest.
   * @throws StateError `compacted`
   */
  restart(): RangeRead {
    return new RangeRead(this.#store, this.#operation, { isCounted: this.#isCounted });
  }

  /** Whether it takes one step, whatever is there. */
  get isShort(): boolean {
    return this.#operation.range.kind === "key";
  }

  /** See {@link IncrementalRead.responseBytes}. */
  get responseBytes(): number {
    return this.#walk?.responseBytes ?? 0;
  }

  get #walked(): IncrementalRead<RangeResult> {
    // Whoever meets the end of the state begins with this read again, not with its walk.
    this.#walk ??= new IncrementalRead(
      this.#store,
      this.#revision,
      (budget) => this.execute(budget),
      () => this.restart().#walked,
    );
    return this.#walk;
  }

  /** See {@link IncrementalRead.pin}. */
  pin(): void {
    this.#walked.pin();
  }

  /** See {@link IncrementalRead.close}. */
  close(): void {
    this.#walk?.close();
  }

  /** The answer, for whoever is cut into steps itself and sees to it that the revision stays readable. */
  *execute(budget: WorkBudget): Steps<RangeResult> {
    const known = this.#tryFastPath();
    if (known !== undefined) {
      const bytes = sizeBytesOf(known.keyValues);
      budget.retain(bytes);
      budget.spend(1, bytes);
      return known;
    }
    const { range, isCountOnly } = this.#operation;
    if (range.kind === "key") throw new Error("a single key is read at once");
    const scan = this.#store.scan(range, this.#revision, {
      limit: scanLimit(this.#operation),
      isCounted: this.#isCounted,
    });
    if (isCountOnly) {
      yield* scan.walk(budget);
      return this.#result([], scan.count);
    }
    const keyValues = new KeyValueBlocks(keyValuesField, budget);
    if (isInKeyOrder(this.#operation)) {
      for (let part = yield* scan.part(budget); part !== undefined; part = yield* scan.part(budget))
        yield* this.#copy(this.#filter(part), keyValues, budget);
    } else {
      const Sorted = TopN.suits(this.#operation) ? TopN : SortedRange;
      const sorted = new Sorted(this.#store, this.#operation);
      for (let part = yield* scan.part(budget); part !== undefined; part = yield* scan.part(budget))
        yield* sorted.add(this.#filter(part), budget);
      yield* sorted.copyTo(keyValues, budget);
      this.#hasMore = sorted.isTruncated;
    }
    yield* this.#keep(keyValues, budget);
    return this.#result(keyValues, scan.count);
  }

  /** Adds versions to the answer, as many as are wanted. */
  *#copy(versions: readonly KeyVersion[], keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    const { limit, isKeysOnly } = this.#operation;
    let isStepOver = false;
    for (const version of versions) {
      if (limit > 0 && keyValues.length >= limit) {
        this.#hasMore = true;
        return;
      }
      if (isStepOver) yield;
      const bytesBefore = keyValues.sizeBytes;
      // etcd 3.5 and 3.6 keep the lease in a keys-only answer, and so do we.
      if (isKeysOnly) keyValues.encode({ ...version, value: noValue });
      else keyValues.add(this.#store.locateKeyValue(version));
      isStepOver = budget.spend(1, keyValues.sizeBytes - bytesBefore);
    }
  }

  /** The answer where it takes no walk: for a single key, and for a range that is kept. */
  #tryFastPath(): RangeResult | undefined {
    const { range, isCountOnly } = this.#operation;
    if (range.kind === "interval") {
      const isCacheable = this.#isNewest && isPlain(this.#operation);
      const cached = isCacheable ? this.#store.rangeCache.find(range.from, range.to) : undefined;
      return cached && this.#resultFromCache(cached);
    }
    const version = this.#store.versionAt(range.key, this.#revision);
    if (version === undefined) return this.#result([], 0);
    const isIncluded = !isCountOnly && passes(this.#operation, version);
    return this.#result(isIncluded ? [this.#keyValueOf(version)] : [], 1);
  }

  /** Whether the tables show the revision as it is, and it is the one that the answer's header names. */
  get #isNewest(): boolean {
    return this.#revision === this.#headerRevision && this.#revision === this.#store.tableRevision;
  }

  #result(keyValues: KeyValueList, count: number, isShared = false): RangeResult {
    return { keyValues, isShared, count, hasMore: this.#hasMore, revision: this.#headerRevision };
  }

  #resultFromCache(keyValues: readonly Uint8Array[]): RangeResult {
    const { limit, isCountOnly } = this.#operation;
    const count = keyValues.length;
    if (isCountOnly) return this.#result([], count);
    if (limit <= 0 || count <= limit) return this.#result(keyValues, count, true);
    this.#hasMore = true;
    return this.#result(keyValues.slice(0, limit), count);
  }

  /** Lets the store keep the answer, if it is still true. */
  *#keep(keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    const { range } = this.#operation;
    const { rangeCache } = this.#store;
    if (range.kind === "key" || !this.#isNewest || !isPlain(this.#operation) || !readsEntireRange(this.#operation))
      return;
    if (!rangeCache.fits(keyValues) || !rangeCache.isWanted(range.from, range.to)) return;
    const keys: ByteString[] = [];
    const ownKeyValues: Uint8Array[] = [];
    for (const keyValue of keyValues) {
      keys.push(keyOfKeyValue(keyValue));
      ownKeyValues.push(new Uint8Array(keyValue));
      if (budget.spend(1, keyValue.length)) yield;
    }
    if (this.#isNewest) rangeCache.keep(range.from, range.to, keys, ownKeyValues);
  }

  #filter(found: KeyVersion[]): KeyVersion[] {
    return hasFilters(this.#operation) ? found.filter((version) => passes(this.#operation, version)) : found;
  }

  #keyValueOf(version: KeyVersion): Uint8Array {
    if (this.#operation.isKeysOnly) return encodeKeyValue({ ...version, value: noValue });
    return this.#store.keyValueOf(version);
  }
}

/** Whether the walk has the answer's order already. A target without an order sorts ascending. */
function isInKeyOrder({ sortOrder, sortTarget }: RangeOperation): boolean {
  return sortTarget === "unknown" || (sortTarget === "key" && sortOrder !== "descend");
}

/** Key-values as they are, in key order, of which the answer is all or the beginning. */
function isPlain(operation: RangeOperation): boolean {
  const isInOrder = isInKeyOrder(operation) && (operation.sortTarget === "key" || operation.sortOrder === "none");
  return isInOrder && !operation.isKeysOnly && !hasFilters(operation);
}

/** A plain read that loads all there is. */
function readsEntireRange(operation: RangeOperation): boolean {
  return operation.limit <= 0 && !operation.isCountOnly;
}

/** Versions to walk to: one more than wanted tells whether there are more; sorting and filtering need them all. */
function scanLimit(operation: RangeOperation): number {
  // A count alone needs no version, but a walk that collects none would have no limit.
  if (operation.isCountOnly) return 1;
  const isCutByOrder = operation.sortOrder !== "none" && !isKeyAscending(operation);
  if (operation.limit <= 0 || isCutByOrder || hasFilters(operation)) return 0;
  return operation.limit + 1;
}

function isKeyAscending(operation: RangeOperation): boolean {
  return operation.sortOrder === "ascend" && operation.sortTarget === "key";
}

function hasFilters(operation: RangeOperation): boolean {
  return (
    operation.minModRevision !== 0 ||
    operation.maxModRevision !== 0 ||
    operation.minCreateRevision !== 0 ||
    operation.maxCreateRevision !== 0
  );
}

function passes(operation: RangeOperation, version: KeyVersion): boolean {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = operation;
  return (
    (maxModRevision === 0 || version.modRevision <= maxModRevision) &&
    (minModRevision === 0 || version.modRevision >= minModRevision) &&
    (maxCreateRevision === 0 || version.createRevision <= maxCreateRevision) &&
    (minCreateRevision === 0 || version.createRevision >= minCreateRevision)
  );
}
