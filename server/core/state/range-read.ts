// Executes a Range request. It scans, filters, sorts and limits in the same order as etcd, because the order affects
// the result. It can run in steps, so that a large range does not block the event loop.

import type { RangeOperation } from "./command.ts";
import { StateReplacedError } from "./errors.ts";
import { IncrementalRead } from "./incremental-read.ts";
import type { KeyInterval } from "./key-range.ts";
import { type CreateOrderCache, cachedBytesOf, countCreated, sliceByCreation } from "./mvcc/create-order-cache.ts";
import { encodeKeyValue, keyValueLength, withoutValue } from "./mvcc/key-value.ts";
import { KeyValueBlocks, type KeyValueList, sizeBytesOf } from "./mvcc/key-value-blocks.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import type { RangeScan } from "./mvcc/range-scan.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import { SortedRange } from "./sorted-range.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

export interface RangeResult {
  /** Blocks contain encoded fields of a RangeResponse. */
  readonly keyValues: KeyValueList;
  /** The number of keys in the range, ignoring the limit and filters. */
  readonly count: number;
  /** Whether the limit truncated the result. */
  readonly hasMore: boolean;
  /** The store's revision when the read started. */
  readonly revision: number;
}

/** Field number of `kvs` in RangeResponse. */
export const keyValuesField = 2;

/** Limits a range that is sorted in one step, to about 5,000 keys of a wait queue. */
const maxQueueBytes = 1024 * 1024;

export interface RangeReadOptions {
  /** Whether to count the keys beyond the limit. If false, `count` is meaningless. Default: true. */
  readonly isCounted?: boolean;
  /** The latest revision that the reader may see. Default: the store's current revision. */
  readonly newestRevision?: number;
  /** Whether the caller has pinned the requested revision, which skips the compaction check. Default: false. */
  readonly isPinned?: boolean;
  /**
   * Truncates a result in key order before its KeyValues exceed this size, but not before the first. Default: no limit.
   */
  readonly maxBytes?: number;
}

export class RangeRead {
  readonly #store: MvccStore;
  readonly #operation: RangeOperation;
  readonly #headerRevision: number;
  readonly #revision: number;
  readonly #generation: number;
  readonly #isCounted: boolean;
  readonly #maxBytes: number;
  #hasMore = false;
  /** The incremental read, created only if there is no fast path. */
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
    this.#maxBytes = options.maxBytes ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Does about `maxRows` rows of work, and returns the result once it is complete. Commands applied between steps do
   * not affect the result. See {@link IncrementalRead}.
   * @throws StateReplacedError
   */
  step(maxRows: number, isMemoryScarce = false): RangeResult | undefined {
    if (this.#store.generation !== this.#generation) throw new StateReplacedError();
    const known = this.#walk === undefined ? this.#tryFastPath() : undefined;
    if (known !== undefined) return known;
    return this.#walked.step(maxRows, isMemoryScarce);
  }

  /**
   * Creates a new read for the same request, after a step has thrown StateReplacedError.
   * @throws StateError `compacted`
   */
  restart(): RangeRead {
    return new RangeRead(this.#store, this.#operation, { isCounted: this.#isCounted, maxBytes: this.#maxBytes });
  }

  /** Whether the read always completes in one step. */
  get isShort(): boolean {
    return this.#operation.range.kind === "key";
  }

  /** See {@link IncrementalRead.responseBytes}. */
  get responseBytes(): number {
    return this.#walk?.responseBytes ?? 0;
  }

  get #walked(): IncrementalRead<RangeResult> {
    // After a snapshot, restart the whole read, so that its revision is resolved again.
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

  /** Runs the read as part of the caller's own incremental work. The caller must keep the revision readable. */
  *execute(budget: WorkBudget): Steps<RangeResult> {
    const known = this.#tryFastPath();
    if (known !== undefined) {
      const bytes = sizeBytesOf(known.keyValues);
      budget.retain(bytes);
      budget.spend(1, bytes);
      return known;
    }
    const { range, isCountOnly } = this.#operation;
    if (range.kind === "key") throw new Error("single-key read did not take the fast path");
    const scan = this.#store.scan(range, this.#revision, {
      limit: scanLimit(this.#operation),
      isCounted: this.#isCounted,
    });
    if (isCountOnly) {
      yield* scan.walk(budget);
      return this.#result([], scan.count);
    }
    const keyValues = new KeyValueBlocks(keyValuesField, budget);
    if (isQueueRead(this.#operation)) return yield* this.#readQueue(range, scan, keyValues, budget);
    if (isInKeyOrder(this.#operation)) yield* this.#copyAll(scan, keyValues, budget);
    else yield* this.#copySorted([], scan, keyValues, budget);
    return this.#result(keyValues, scan.count);
  }

  /** Appends the scanned versions to the result, up to the limits. */
  *#copyAll(scan: RangeScan, keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    for (let part = yield* scan.part(budget); part !== undefined; part = yield* scan.part(budget)) {
      yield* this.#copy(this.#filter(part), keyValues, budget);
      if (this.#hasMore && !this.#isCounted) return;
    }
  }

  /** Reads from the cache if possible. Otherwise scans the range, and caches it if it is not too large. */
  *#readQueue(range: KeyInterval, scan: RangeScan, keyValues: KeyValueBlocks, budget: WorkBudget): Steps<RangeResult> {
    const cached = this.#cache?.find(range, this.#revision);
    if (cached !== undefined) {
      const { maxCreateRevision, limit, sortOrder } = this.#operation;
      // Writes between the steps change `cached`.
      const count = countCreated(cached, this.#revision);
      const candidates = sliceByCreation(
        cached,
        Math.min(maxCreateRevision || this.#revision, this.#revision),
        limit + 1,
        sortOrder === "descend",
      );
      yield* this.#copyByCreation(candidates, keyValues, budget);
      return this.#result(keyValues, count);
    }
    const versions: KeyVersion[] = [];
    let bytes = 0;
    while (!scan.isDone && bytes <= maxQueueBytes) {
      const part = (yield* scan.part(budget)) ?? [];
      const partBytes = part.reduce((sum, version) => sum + cachedBytesOf(version), 0);
      versions.push(...part);
      bytes += partBytes;
      budget.retain(partBytes);
    }
    budget.retain(-bytes);
    if (bytes > maxQueueBytes) yield* this.#copySorted(versions, scan, keyValues, budget);
    else {
      if (this.#store.tableRevision === this.#revision) this.#cache?.keep(range, versions, this.#revision);
      yield* this.#copyByCreation(versions, keyValues, budget);
    }
    return this.#result(keyValues, scan.count);
  }

  /** The cache, unless the `current` table has rows that an incremental delete has yet to remove. */
  get #cache(): CreateOrderCache | undefined {
    const { deletion, createOrder } = this.#store;
    return deletion === undefined ? createOrder : undefined;
  }

  *#copyByCreation(versions: KeyVersion[], keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    const sign = this.#operation.sortOrder === "descend" ? -1 : 1;
    // The sort is stable, so ties stay in key order.
    const sorted = this.#filter(versions).sort((a, b) => (a.createRevision - b.createRevision) * sign);
    budget.spend(versions.length);
    yield* this.#copy(sorted, keyValues, budget);
  }

  /** @param scanned The versions that were already taken from `scan`. */
  *#copySorted(scanned: KeyVersion[], scan: RangeScan, keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    const sorted = new SortedRange(this.#store, this.#operation);
    for (let part: KeyVersion[] | undefined = scanned; part !== undefined; part = yield* scan.part(budget))
      yield* sorted.add(this.#filter(part), budget);
    yield* sorted.copyTo(keyValues, budget);
    this.#hasMore = sorted.isTruncated;
  }

  *#copy(versions: readonly KeyVersion[], keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    for (let next = 0; next < versions.length && !this.#hasMore;) {
      next = this.#copyStep(versions, next, keyValues, budget);
      if (next < versions.length && !this.#hasMore) yield;
    }
  }

  /**
   * Appends versions from index `from` on until the budget is exhausted, and returns the next index. This loop is kept
   * out of the generator, where V8 optimizes it later and less well.
   */
  #copyStep(versions: readonly KeyVersion[], from: number, keyValues: KeyValueBlocks, budget: WorkBudget): number {
    const { limit } = this.#operation;
    let next = from;
    while (next < versions.length) {
      const bytesBefore = keyValues.sizeBytes;
      this.#hasMore =
        (limit > 0 && keyValues.length >= limit) || !this.#append(versions[next++] as KeyVersion, keyValues);
      if (this.#hasMore || budget.spend(1, keyValues.sizeBytes - bytesBefore)) break;
    }
    return next;
  }

  /** Returns false, and appends nothing, if the result would exceed `maxBytes`. */
  #append(version: KeyVersion, keyValues: KeyValueBlocks): boolean {
    if (this.#operation.isKeysOnly) {
      const keyValue = withoutValue(version);
      const length = keyValueLength(keyValue);
      if (!keyValues.fits(length, this.#maxBytes)) return false;
      keyValues.encode(keyValue, length);
    } else {
      const keyValue = this.#store.locateKeyValue(version);
      if (!keyValues.fits(keyValue.length, this.#maxBytes)) return false;
      keyValues.add(keyValue);
    }
    return true;
  }

  /** Returns the result for a single key, and undefined if a scan is needed. */
  #tryFastPath(): RangeResult | undefined {
    const { range, isCountOnly } = this.#operation;
    if (range.kind === "interval") return undefined;
    const version = this.#store.versionAt(range.key, this.#revision);
    if (version === undefined) return this.#result([], 0);
    const isIncluded = !isCountOnly && passes(this.#operation, version);
    return this.#result(isIncluded ? [this.#keyValueOf(version)] : [], 1);
  }

  #result(keyValues: KeyValueList, count: number): RangeResult {
    return { keyValues, count, hasMore: this.#hasMore, revision: this.#headerRevision };
  }

  #filter(found: KeyVersion[]): KeyVersion[] {
    return hasFilters(this.#operation) ? found.filter((version) => passes(this.#operation, version)) : found;
  }

  #keyValueOf(version: KeyVersion): Uint8Array {
    if (this.#operation.isKeysOnly) return encodeKeyValue(withoutValue(version));
    return this.#store.keyValueOf(version);
  }
}

/** Whether the read has the form with which lock clients find the holder of a wait queue, or their predecessor. */
function isQueueRead(operation: RangeOperation): boolean {
  const { sortTarget, sortOrder, limit, minCreateRevision, minModRevision, maxModRevision } = operation;
  const hasOtherFilter = minCreateRevision !== 0 || minModRevision !== 0 || maxModRevision !== 0;
  return sortTarget === "create" && sortOrder !== "none" && limit > 0 && !hasOtherFilter;
}

/** Whether the scan order is the requested order. A sort target without a sort order means ascending. */
function isInKeyOrder({ sortOrder, sortTarget }: RangeOperation): boolean {
  return sortTarget === "unknown" || (sortTarget === "key" && sortOrder !== "descend");
}

/** Returns how many versions to collect: limit + 1 to detect `more`, or 0 (all) if sorting or filtering needs them. */
function scanLimit(operation: RangeOperation): number {
  // A count needs no versions, but a limit of 0 would mean all of them.
  if (operation.isCountOnly) return 1;
  const isLimitedAfterSort = operation.sortOrder !== "none" && !isKeyAscending(operation);
  if (operation.limit <= 0 || isLimitedAfterSort || hasFilters(operation)) return 0;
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
