// Sorts a range by something other than ascending key. Rows are stored in an arena and typed arrays and sorted by
// index, because 100,000 long-lived objects would cause long GC pauses. With a limit, rows that cannot be in the result
// are pruned along the way.
import { readUint48 } from "../../../lib/bytes/wire-get.ts";
import { Arena } from "../storage/arena.ts";
import type { RowSpan } from "../storage/backend.ts";
import type { RangeOperation } from "./command.ts";
import { decodeKeyValue, encodeKeyValue, valueWithin, withoutValue } from "./mvcc/key-value.ts";
import type { KeyValueBlocks } from "./mvcc/key-value-blocks.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import { orderInSteps } from "./sort-in-steps.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** Pruning runs when the row count reaches twice the limit plus this. */
const spareRows = 2000;

/** Offsets of a row's columns in `Rows.#numbers`. */
const column = {
  place: 0,
  length: 1,
  valueAt: 2,
  valueLength: 3,
  /** The sub-revision, needed to load the value once the row is known to be in the result. */
  sub: 4,
} as const;
const columns = 5;
/** Estimated memory per row for the columns and ranks (in arrays that grow by doubling) and the sort order. */
const rowOverheadBytes = 96;
/** The number of value bytes packed into each of a row's two ranks. */
const rankBytes = 6;

class Rows {
  readonly blocks = new Arena();
  /**
   * Two numeric sort keys per row; when sorting by value, its first 12 bytes. They decide almost every comparison, and
   * have their own array for cache locality.
   */
  ranks: Float64Array = new Float64Array(64 * 2);
  #numbers: Float64Array = new Float64Array(64 * columns);
  count = 0;
  /** Approximate memory usage in bytes. */
  sizeBytes = 0;

  add(rank: number, nextRank: number, keyValue: RowSpan, value: RowSpan | undefined, sub: number): void {
    const at = this.count * columns;
    if (at === this.#numbers.length) {
      this.#numbers = doubled(this.#numbers);
      this.ranks = doubled(this.ranks);
    }
    this.ranks[this.count * 2] = rank;
    this.ranks[this.count * 2 + 1] = nextRank;
    const { bytes, at: from, length } = keyValue;
    const place = this.blocks.allocate(length);
    this.blocks.blockAt(place).set(bytes.subarray(from, from + length), this.blocks.offsetAt(place));
    this.#numbers[at + column.place] = place;
    this.#numbers[at + column.length] = length;
    this.#numbers[at + column.valueAt] = value === undefined ? 0 : value.at - from;
    this.#numbers[at + column.valueLength] = value === undefined ? 0 : value.length;
    this.#numbers[at + column.sub] = sub;
    this.count++;
    this.sizeBytes += length + rowOverheadBytes;
  }

  get(row: number, field: keyof typeof column): number {
    return this.#numbers[row * columns + column[field]] as number;
  }

  /** Locates the encoded KeyValue of a row. */
  locate(row: number): RowSpan {
    const place = this.get(row, "place");
    return { bytes: this.blocks.blockAt(place), at: this.blocks.offsetAt(place), length: this.get(row, "length") };
  }

  locateValue(row: number): RowSpan {
    const { bytes, at } = this.locate(row);
    return { bytes, at: at + this.get(row, "valueAt"), length: this.get(row, "valueLength") };
  }
}

function doubled(numbers: Float64Array): Float64Array {
  const longer = new Float64Array(numbers.length * 2);
  longer.set(numbers);
  return longer;
}

export class SortedRange {
  readonly #store: MvccStore;
  readonly #operation: RangeOperation;
  readonly #sign: number;
  readonly #isByValue: boolean;
  /**
   * Whether rows contain everything that the result needs. With a limit, values are loaded late unless they are the
   * sort key.
   */
  readonly #isComplete: boolean;
  #rows = new Rows();
  /** The row that sorted last after the latest pruning. Rows that sort after it cannot be in the result. */
  #last: number | undefined;
  #isTruncated = false;

  constructor(store: MvccStore, operation: RangeOperation) {
    this.#store = store;
    this.#operation = operation;
    this.#sign = operation.sortOrder === "descend" ? -1 : 1;
    this.#isByValue = operation.sortTarget === "value";
    this.#isComplete = operation.isKeysOnly || operation.limit <= 0 || this.#isByValue;
  }

  /** Whether the limit truncated the result. */
  get isTruncated(): boolean {
    return this.#isTruncated;
  }

  /** Adds versions. They must arrive in key order. */
  *add(versions: readonly KeyVersion[], budget: WorkBudget): Steps<void> {
    const { limit } = this.#operation;
    for (const version of versions) {
      const sizeBefore = this.#rows.sizeBytes;
      const bytes = this.#add(version);
      budget.retain(this.#rows.sizeBytes - sizeBefore);
      if (limit > 0 && this.#rows.count >= limit * 2 + spareRows) yield* this.#prune(budget);
      if (budget.spend(1, bytes)) yield;
    }
  }

  /** Returns the number of bytes read. */
  #add(version: KeyVersion): number {
    if (this.#isByValue) {
      const keyValue = this.#store.locateKeyValue(version);
      const value = valueWithin(keyValue);
      const [rank, nextRank] = [rankOf(value, 0), rankOf(value, rankBytes)];
      if (this.#canQualify(rank, nextRank, value)) this.#rows.add(rank, nextRank, keyValue, value, 0);
      return keyValue.length;
    }
    const rank = this.#rankOfVersion(version);
    if (!this.#canQualify(rank, 0, undefined)) return 0;
    const needsValue = this.#isComplete && !this.#operation.isKeysOnly;
    const keyValue = needsValue ? this.#store.locateKeyValue(version) : spanOf(encodeKeyValue(withoutValue(version)));
    this.#rows.add(rank, 0, keyValue, undefined, version.sub);
    return keyValue.length;
  }

  #rankOfVersion(version: KeyVersion): number {
    const { sortTarget } = this.#operation;
    if (sortTarget === "version") return version.version;
    if (sortTarget === "create") return version.createRevision;
    // Versions arrive in key order, so a counter serves as the rank when sorting by key.
    return sortTarget === "mod" ? version.modRevision : this.#keysSeen++;
  }

  #keysSeen = 0;

  #canQualify(rank: number, nextRank: number, value: RowSpan | undefined): boolean {
    if (this.#last === undefined) return true;
    const { ranks } = this.#rows;
    const last = this.#last * 2;
    let difference = rank - (ranks[last] as number) || nextRank - (ranks[last + 1] as number);
    if (difference === 0 && value !== undefined) difference = compareBytes(value, this.#rows.locateValue(this.#last));
    // On a tie the new row sorts later, because its key is greater.
    const canQualify = difference * this.#sign < 0;
    this.#isTruncated ||= !canQualify;
    return canQualify;
  }

  #order(budget: WorkBudget): Steps<Uint32Array> {
    const rows = this.#rows;
    const { ranks } = rows;
    const sign = this.#sign;
    const isByValue = this.#isByValue;
    const compare = (a: number, b: number): number => {
      const difference =
        (ranks[a * 2] as number) - (ranks[b * 2] as number) ||
        (ranks[a * 2 + 1] as number) - (ranks[b * 2 + 1] as number);
      if (difference !== 0) return difference * sign;
      return (isByValue && compareBytes(rows.locateValue(a), rows.locateValue(b)) * sign) || a - b;
    };
    return orderInSteps(rows.count, compare, budget);
  }

  /** Keeps only the best `limit` rows, in their original order. */
  *#prune(budget: WorkBudget): Steps<void> {
    const { limit } = this.#operation;
    const order = yield* this.#order(budget);
    const rows = this.#rows;
    const isKept = new Uint8Array(rows.count);
    for (let i = 0; i < limit; i++) isKept[order[i] as number] = 1;
    const last = order[limit - 1];
    const kept = new Rows();
    for (let row = 0; row < rows.count; row++) {
      if (isKept[row] === 0) continue;
      if (row === last) this.#last = kept.count;
      const value = this.#isByValue ? rows.locateValue(row) : undefined;
      const [rank, nextRank] = [rows.ranks[row * 2] as number, rows.ranks[row * 2 + 1] as number];
      kept.add(rank, nextRank, rows.locate(row), value, rows.get(row, "sub"));
      if (budget.spend(1, rows.get(row, "length"))) yield;
    }
    budget.retain(kept.sizeBytes - rows.sizeBytes);
    this.#rows = kept;
    this.#isTruncated = true;
  }

  /** Sorts the rows and appends them to the result, up to the limit. */
  *copyTo(keyValues: KeyValueBlocks, budget: WorkBudget): Steps<void> {
    const { limit, isKeysOnly } = this.#operation;
    const order = yield* this.#order(budget);
    const rows = this.#rows;
    const count = limit > 0 ? Math.min(limit, order.length) : order.length;
    this.#isTruncated ||= count < order.length;
    for (let i = 0; i < count; i++) {
      const row = order[i] as number;
      const keyValue = rows.locate(row);
      const { bytes, at, length } = keyValue;
      if (this.#isComplete && !(isKeysOnly && this.#isByValue)) keyValues.add(keyValue);
      else {
        const known = decodeKeyValue(bytes.subarray(at, at + length));
        if (isKeysOnly) keyValues.encode(withoutValue(known));
        else keyValues.add(this.#store.locateKeyValue({ ...known, sub: rows.get(row, "sub") }));
      }
      if (budget.spend(1, length) && i + 1 < count) yield;
    }
    budget.retain(-rows.sizeBytes);
  }
}

/** Six bytes from `from` on as a number; zeros stand for those that are not there. */
function rankOf({ bytes, at, length }: RowSpan, from: number): number {
  if (length >= from + rankBytes) return readUint48(bytes, at + from);
  let rank = 0;
  for (let i = from; i < from + rankBytes; i++) rank = rank * 0x100 + (i < length ? (bytes[at + i] as number) : 0);
  return rank;
}

function compareBytes(a: RowSpan, b: RowSpan): number {
  return a.bytes.compare(b.bytes, b.at, b.at + b.length, a.at, a.at + a.length);
}

function spanOf(bytes: Buffer): RowSpan {
  return { bytes, at: 0, length: bytes.length };
}
