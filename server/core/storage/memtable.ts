// The buffered changes of one table in one layer, with point lookups and ordered iteration. Each row is encoded once,
// in batch format (batch-codec.ts), in an arena, and is identified by a row number. The key order is a list of sorted
// chunks of row numbers, so an insertion shifts at most one chunk.
import { type ByteString, byteStringFrom, writeByteString } from "../../../lib/bytes/byte-string.ts";
import { Arena } from "./arena.ts";
import type { RowSpace, RowSpan } from "./backend.ts";
import { changeHeadBytes, keyLengthAt, putChangeHead, valueLengthAt } from "./batch-codec.ts";

/** Accumulates the memory usage of a layer's memtables. */
export interface MemoryMeter {
  bytes: number;
}

// Larger chunks make insertion slower, and more chunks make the chunk lookup slower. At this size both are cheap for up
// to several hundred thousand rows.
const maxChunkRows = 512;
/** Estimated memory per row outside the arena: its entries in `#places` and the key order. */
const rowOverheadBytes = 32;
const minPlaces = 64;

// Bits of a change's kind byte. `newKind` is used only by memtables; the store ignores it.
const putKind = 1;
const newKind = 2;

/** The key of the current binary search. Comparing bytes is several times faster than reading a concatenated string. */
let soughtKey = Buffer.alloc(256);

export class Memtable implements RowSpan {
  readonly #tableNumber: number;
  readonly #meter: MemoryMeter;
  readonly #blocks = new Arena();
  /** The arena address of each row's latest record, indexed by row number. */
  #places = new Int32Array(minPlaces);
  #rowCount = 0;
  #size = 0;
  #hasRemovals = false;
  /** Row numbers in key order. */
  readonly #chunks: number[][] = [];
  #greatestKey: ByteString | undefined;
  /** Caches the last lookup, because a row is usually read immediately before it is written. */
  #lastKey: ByteString | undefined;
  #lastRow = -1;
  /** The position in `#chunks` where the last ordered search ended, which is the insertion point for its key. */
  #foundChunk = 0;
  #foundAt = 0;
  /** The length of the common prefix that the last `#compareSought` found. */
  #commonBytes = 0;
  /** The number of inserted rows minus the number of removed rows. */
  rowsAdded = 0;
  bytes: Buffer = Buffer.alloc(0);
  at = 0;
  length = 0;

  /** @param meter Accounts for row memory. Overwritten records still count, since the arena never frees them. */
  constructor(tableNumber: number, meter: MemoryMeter) {
    this.#tableNumber = tableNumber;
    this.#meter = meter;
  }

  get size(): number {
    return this.#size;
  }

  /** Whether a tombstone was written to this memtable. */
  get hasRemovals(): boolean {
    return this.#hasRemovals;
  }

  /** Returns the row number for `key`, which may be a tombstone, or -1 if there is none. */
  find(key: ByteString): number {
    if (key === this.#lastKey) return this.#lastRow;
    this.#lastKey = key;
    this.#lastRow = this.#search(key);
    return this.#lastRow;
  }

  #search(key: ByteString): number {
    if (this.#greatestKey === undefined || key > this.#greatestKey) return -1;
    // Fast path for reads of old events, which sort before everything in the memtable.
    if (this.#compare((this.#chunks[0] as number[])[0] as number, key) > 0) {
      this.#foundChunk = 0;
      this.#foundAt = 0;
      return -1;
    }
    this.#locate(key);
    const row = (this.#chunks[this.#foundChunk] as number[])[this.#foundAt];
    return row !== undefined && this.#compare(row, key) === 0 ? row : -1;
  }

  /** Sets `#foundChunk` and `#foundAt` to the position of `key`, or to its insertion point. */
  #locate(key: ByteString): void {
    if (this.#isNearLastLookup(key)) return;
    if (key.length > soughtKey.length) soughtKey = Buffer.alloc(key.length * 2);
    writeByteString(soughtKey, key, 0);
    // The bytes that the key has in common with the nearest rows found below and above it. Every row between them
    // starts with the shorter of these prefixes, so comparisons skip it.
    let commonBelow = 0;
    let commonAbove = 0;
    let low = 1;
    let high = this.#chunks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const first = (this.#chunks[middle] as number[])[0] as number;
      if (this.#compareSought(first, key.length, Math.min(commonBelow, commonAbove)) <= 0) {
        low = middle + 1;
        commonBelow = this.#commonBytes;
      } else {
        high = middle;
        commonAbove = this.#commonBytes;
      }
    }
    this.#foundChunk = low - 1;
    const chunk = this.#chunks[low - 1] as number[];
    low = 0;
    high = chunk.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#compareSought(chunk[middle] as number, key.length, Math.min(commonBelow, commonAbove)) < 0) {
        low = middle + 1;
        commonBelow = this.#commonBytes;
      } else {
        high = middle;
        commonAbove = this.#commonBytes;
      }
    }
    this.#foundAt = low;
  }

  /** Like `#compare` for `soughtKey`, whose first `equalBytes` are known to match. Sets `#commonBytes`. */
  #compareSought(row: number, soughtBytes: number, equalBytes: number): number {
    const place = this.#places[row] as number;
    const bytes = this.#blocks.blockAt(place);
    const offset = this.#blocks.offsetAt(place);
    const length = keyLengthAt(bytes, offset);
    const end = Math.min(length, soughtBytes);
    const keyAt = offset + changeHeadBytes;
    const sought = soughtKey;
    let at = equalBytes;
    while (at < end && bytes[keyAt + at] === sought[at]) at++;
    this.#commonBytes = at;
    return at < end ? (bytes[keyAt + at] as number) - (sought[at] as number) : length - soughtBytes;
  }

  /**
   * Checks whether `key` belongs at or directly after the last search position, and updates the position if so. This
   * avoids a binary search per key for sequential access, such as a range delete.
   */
  #isNearLastLookup(key: ByteString): boolean {
    const chunk = this.#chunks[this.#foundChunk];
    if (chunk === undefined) return false;
    let at = this.#foundAt;
    const atOrder = at < chunk.length ? this.#compare(chunk[at] as number, key) : 1;
    if (atOrder === 0) return true;
    if (atOrder < 0) at++;
    else if (at === 0 || at > chunk.length || !this.isBelow(chunk[at - 1] as number, key)) return false;
    const isChunkEnd = at === chunk.length;
    const next = isChunkEnd ? this.#chunks[this.#foundChunk + 1]?.[0] : chunk[at];
    const order = next === undefined ? 1 : this.#compare(next, key);
    // If the next chunk starts with the key, the position must be in that chunk.
    if (order < 0 || (order === 0 && isChunkEnd)) return false;
    this.#foundAt = at;
    return true;
  }

  /** Whether the row's key is absent from the older layers and the store. */
  isNew(row: number): boolean {
    return (this.#kindOf(row) & newKind) !== 0;
  }

  /** False if the row is a tombstone. */
  hasValue(row: number): boolean {
    return (this.#kindOf(row) & putKind) !== 0;
  }

  #kindOf(row: number): number {
    const place = this.#places[row] as number;
    return this.#blocks.blockAt(place)[this.#blocks.offsetAt(place) + 1] as number;
  }

  keyOf(row: number): ByteString {
    const place = this.#places[row] as number;
    const bytes = this.#blocks.blockAt(place);
    const offset = this.#blocks.offsetAt(place);
    const keyAt = offset + changeHeadBytes;
    return byteStringFrom(bytes, keyAt, keyAt + keyLengthAt(bytes, offset));
  }

  /** Returns an immutable view of the row's value, or undefined for a tombstone. */
  valueOf(row: number): Uint8Array | undefined {
    if (!this.hasValue(row)) return undefined;
    const place = this.#places[row] as number;
    const bytes = this.#blocks.blockAt(place);
    const offset = this.#blocks.offsetAt(place);
    const valueAt = offset + changeHeadBytes + keyLengthAt(bytes, offset);
    return bytes.subarray(valueAt, valueAt + valueLengthAt(bytes, offset));
  }

  /** Locates the row's value. Returns undefined for a tombstone. */
  locate(row: number): RowSpan | undefined {
    if (!this.hasValue(row)) return undefined;
    const place = this.#places[row] as number;
    const offset = this.#blocks.offsetAt(place);
    this.bytes = this.#blocks.blockAt(place);
    this.at = offset + changeHeadBytes + keyLengthAt(this.bytes, offset);
    this.length = valueLengthAt(this.bytes, offset);
    return this;
  }

  /** Returns a negative, zero or positive number if the row's key is less than, equal to or greater than `key`. */
  #compare(row: number, key: ByteString): number {
    const place = this.#places[row] as number;
    const bytes = this.#blocks.blockAt(place);
    const offset = this.#blocks.offsetAt(place);
    const length = keyLengthAt(bytes, offset);
    const common = Math.min(length, key.length);
    const keyAt = offset + changeHeadBytes;
    for (let i = 0; i < common; i++) {
      const difference = (bytes[keyAt + i] as number) - key.charCodeAt(i);
      if (difference !== 0) return difference;
    }
    return length - key.length;
  }

  /**
   * Adds a row for a key that is not in the memtable, and returns the space for its value.
   * @param valueBytes The size of the value; undefined for a tombstone.
   */
  add(key: ByteString, valueBytes: number | undefined, isNew: boolean): RowSpace {
    const row = this.#rowCount++;
    this.#meter.bytes += rowOverheadBytes;
    if (row === this.#places.length) {
      const grown = new Int32Array(row * 2);
      grown.set(this.#places);
      this.#places = grown;
    }
    this.#write(row, key, valueBytes, isNew);
    this.#size++;
    this.#order(key, row);
    this.#lastKey = key;
    this.#lastRow = row;
    return this;
  }

  /** Replaces a row with a new value or a tombstone. Existing views of the old value stay valid. */
  change(row: number, key: ByteString, valueBytes: number | undefined): RowSpace {
    this.#write(row, key, valueBytes, this.isNew(row));
    return this;
  }

  #write(row: number, key: ByteString, valueBytes: number | undefined, isNew: boolean): void {
    const recordBytes = changeHeadBytes + key.length + (valueBytes ?? 0);
    const place = this.#blocks.allocate(recordBytes);
    this.#places[row] = place;
    this.#meter.bytes += recordBytes;
    if (valueBytes === undefined) this.#hasRemovals = true;
    const kind = (valueBytes === undefined ? 0 : putKind) | (isNew ? newKind : 0);
    this.bytes = this.#blocks.blockAt(place);
    this.at = putChangeHead(this.bytes, this.#blocks.offsetAt(place), this.#tableNumber, kind, key, valueBytes ?? 0);
  }

  #order(key: ByteString, row: number): void {
    if (this.#greatestKey === undefined || key > this.#greatestKey) {
      this.#greatestKey = key;
      const last = this.#chunks[this.#chunks.length - 1];
      if (last === undefined || last.length >= maxChunkRows) this.#chunks.push([row]);
      else last.push(row);
      return;
    }
    // A preceding failed lookup has already found the insertion point.
    if (key !== this.#lastKey) this.#locate(key);
    const chunk = this.#chunks[this.#foundChunk] as number[];
    chunk.splice(this.#foundAt, 0, row);
    if (chunk.length > maxChunkRows) this.#chunks.splice(this.#foundChunk + 1, 0, chunk.splice(maxChunkRows >>> 1));
  }

  /** Removes a row without leaving a tombstone. */
  delete(key: ByteString): void {
    this.#size--;
    this.#lastKey = undefined;
    this.#lastRow = -1;
    this.#locate(key);
    const chunk = this.#chunks[this.#foundChunk] as number[];
    chunk.splice(this.#foundAt, 1);
    if (chunk.length === 0) this.#chunks.splice(this.#foundChunk, 1);
    if (key !== this.#greatestKey) return;
    const greatest = this.#chunks.at(-1)?.at(-1);
    this.#greatestKey = greatest === undefined ? undefined : this.keyOf(greatest);
  }

  /** Whether there is a row or tombstone in [from, to). An undefined `to` is unbounded. */
  hasAny(from: ByteString, to: ByteString | undefined): boolean {
    return this.walk(from, to).row !== -1;
  }

  /** Returns a cursor over [from, to). Rows may be changed while it is in use, but not added or deleted. */
  walk(from: ByteString, to: ByteString | undefined): MemtableCursor {
    if (this.#greatestKey === undefined || from > this.#greatestKey) return new MemtableCursor(this, [], 0, 0, to);
    if (from === "") return new MemtableCursor(this, this.#chunks, 0, 0, to);
    this.#locate(from);
    // The search position no longer belongs to the last lookup.
    this.#lastKey = undefined;
    return new MemtableCursor(this, this.#chunks, this.#foundChunk, this.#foundAt, to);
  }

  /** Whether the row's key is less than `key`. */
  isBelow(row: number, key: ByteString): boolean {
    return this.#compare(row, key) < 0;
  }

  /** Yields all rows in batch format, in key order. */
  *batch(): Iterable<Uint8Array> {
    for (const chunk of this.#chunks) {
      for (const row of chunk) {
        const place = this.#places[row] as number;
        const bytes = this.#blocks.blockAt(place);
        const offset = this.#blocks.offsetAt(place);
        const length = changeHeadBytes + keyLengthAt(bytes, offset) + valueLengthAt(bytes, offset);
        yield bytes.subarray(offset, offset + length);
      }
    }
  }
}

/** A cursor over a memtable. `row` is the current row number, or -1 at the end. */
export class MemtableCursor {
  row = -1;
  readonly table: Memtable;
  readonly #chunks: readonly (readonly number[])[];
  readonly #to: ByteString | undefined;
  #chunkIndex: number;
  #at: number;
  #key: ByteString | undefined;

  constructor(
    table: Memtable,
    chunks: readonly (readonly number[])[],
    chunkIndex: number,
    at: number,
    to: ByteString | undefined,
  ) {
    this.table = table;
    this.#chunks = chunks;
    this.#chunkIndex = chunkIndex;
    this.#at = at - 1;
    this.#to = to;
    this.next();
  }

  /** The current key, or undefined at the end. */
  get key(): ByteString | undefined {
    if (this.row !== -1) this.#key ??= this.table.keyOf(this.row);
    return this.#key;
  }

  next(): void {
    this.#at++;
    let chunk = this.#chunks[this.#chunkIndex];
    if (chunk !== undefined && this.#at >= chunk.length) {
      chunk = this.#chunks[++this.#chunkIndex];
      this.#at = 0;
    }
    const row = chunk?.[this.#at] ?? -1;
    this.row = row === -1 || (this.#to !== undefined && !this.table.isBelow(row, this.#to)) ? -1 : row;
    this.#key = undefined;
  }
}
