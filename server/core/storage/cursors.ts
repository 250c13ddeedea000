// Cursors that combine the write buffer with the store, and the conversion of a cursor to an iterator.
import { asBuffer, type ByteString } from "../../../lib/bytes/byte-string.ts";
import type { Row, RowCursor, RowSpan, TableReader } from "./backend.ts";
import { type DeletedRanges, minDeletedRangeRows } from "./deleted-ranges.ts";
import type { MemtableCursor } from "./memtable.ts";
import type { TableName } from "./tables.ts";

const noBytes: Buffer = Buffer.alloc(0);

/** Implements {@link TableReader.scan}. */
export function* scanRows(
  reader: Pick<TableReader, "cursor">,
  table: TableName,
  from: ByteString,
  to: ByteString | undefined,
): IterableIterator<Row> {
  const cursor = reader.cursor(table, from, to);
  try {
    while (cursor.next()) yield { key: cursor.key, value: cursor.value() };
  } finally {
    cursor.close();
  }
}

/** The current row of a cursor. */
export abstract class BaseCursor implements RowCursor {
  key: ByteString = "";
  bytes = noBytes;
  at = 0;
  length = 0;
  isVerified = false;

  abstract next(): boolean;
  abstract close(): void;

  /** The default is for cursors whose bytes are immutable. */
  value(): Uint8Array {
    return this.bytes.subarray(this.at, this.at + this.length);
  }

  protected moveTo(key: ByteString, { bytes, at, length, isVerified = false }: RowSpan): true {
    this.key = key;
    this.bytes = bytes;
    this.at = at;
    this.length = length;
    this.isVerified = isVerified;
    return true;
  }
}

/** Merges memtables with the store. For each key, the newest change wins. */
export class MergeCursor extends BaseCursor {
  stoppedAfter: ByteString | undefined;
  readonly #layers: readonly MemtableCursor[];
  readonly #stored: RowCursor;
  readonly #onGap: (last: ByteString | undefined, next: ByteString | undefined) => void;
  /** Whether the store's cursor is on a row that has been passed, on one that is still to come, or at its end. */
  #storedState: "passed" | "ahead" | "ended" = "passed";
  /** A copy of the store's value while it is ahead, because the caller's next lookup overwrites the original. */
  #storedCopy: Buffer | undefined;
  /** Whether `bytes` is the store's own buffer. */
  #isBorrowed = false;
  #lastKey: ByteString | undefined;
  #tombstonesLeft: number;

  /**
   * @param layers Newest first.
   * @param onGap Called after a long run of tombstones, with the keys just before and after it.
   */
  constructor(
    layers: readonly MemtableCursor[],
    stored: RowCursor,
    maxTombstones: number,
    onGap: (last: ByteString | undefined, next: ByteString | undefined) => void,
  ) {
    super();
    this.#layers = layers;
    this.#stored = stored;
    this.#tombstonesLeft = maxTombstones;
    this.#onGap = onGap;
  }

  next(): boolean {
    for (let tombstones = 0; ; tombstones++) {
      const storedKey = this.#nextStoredKey();
      const layer = this.#nextLayer();
      const key = layer?.key;
      if (layer === undefined || key === undefined || (storedKey !== undefined && storedKey < key)) {
        this.#endGap(tombstones, storedKey);
        return storedKey !== undefined && this.#moveToStored(storedKey);
      }
      const value = layer.table.locate(layer.row);
      for (const other of this.#layers) if (other.key === key) other.next();
      if (storedKey === key) this.#storedState = "passed";
      if (value === undefined) {
        if (--this.#tombstonesLeft > 0) continue;
        this.#endGap(tombstones + 1, `${key}\0`);
        this.stoppedAfter = key;
        return false;
      }
      if (this.#storedState === "ahead") this.#storedCopy ??= asBuffer(this.#stored.value());
      this.#endGap(tombstones, key);
      this.#isBorrowed = false;
      return this.moveTo(key, value);
    }
  }

  override value(): Uint8Array {
    return this.#isBorrowed ? this.#stored.value() : super.value();
  }

  close(): void {
    this.#stored.close();
  }

  #nextStoredKey(): ByteString | undefined {
    if (this.#storedState === "passed") {
      this.#storedState = this.#stored.next() ? "ahead" : "ended";
      this.#storedCopy = undefined;
    }
    return this.#storedState === "ended" ? undefined : this.#stored.key;
  }

  /** Returns the newest of the layers that have the smallest key. */
  #nextLayer(): MemtableCursor | undefined {
    let found: MemtableCursor | undefined;
    for (const layer of this.#layers) {
      const { key } = layer;
      if (key !== undefined && (found === undefined || key < (found.key as ByteString))) found = layer;
    }
    return found;
  }

  #moveToStored(key: ByteString): true {
    const copy = this.#storedCopy;
    this.#storedState = "passed";
    this.#isBorrowed = copy === undefined;
    return this.moveTo(key, copy === undefined ? this.#stored : { bytes: copy, at: 0, length: copy.length });
  }

  #endGap(tombstones: number, nextKey: ByteString | undefined): void {
    if (tombstones >= minDeletedRangeRows) this.#onGap(this.#lastKey, nextKey);
    this.#lastKey = nextKey;
  }
}

/** Reads [from, to) with one cursor for each part between the ranges that are known to be empty. */
export class SkippingCursor extends BaseCursor {
  stoppedAfter: ByteString | undefined;
  readonly #ranges: DeletedRanges;
  readonly #to: ByteString | undefined;
  readonly #open: (from: ByteString, to: ByteString | undefined) => RowCursor;
  #part: RowCursor | undefined;
  /** Where the current part ends; undefined if it is the last. */
  #resumeAt: ByteString | undefined;

  constructor(
    ranges: DeletedRanges,
    from: ByteString,
    to: ByteString | undefined,
    open: (from: ByteString, to: ByteString | undefined) => RowCursor,
  ) {
    super();
    this.#ranges = ranges;
    this.#resumeAt = from;
    this.#to = to;
    this.#open = open;
  }

  next(): boolean {
    while (this.#part?.next() !== true) {
      this.stoppedAfter = this.#part?.stoppedAfter;
      if (this.stoppedAfter !== undefined) return false;
      this.close();
      const start = this.#resumeAt === undefined ? undefined : this.#ranges.begin(this.#resumeAt, this.#to);
      if (start === undefined) return false;
      const end = this.#ranges.end(start, this.#to);
      this.#part = this.#open(start, end);
      this.#resumeAt = end === this.#to ? undefined : end;
    }
    return this.moveTo(this.#part.key, this.#part);
  }

  override value(): Uint8Array {
    return (this.#part as RowCursor).value();
  }

  close(): void {
    this.#part?.close();
    this.#part = undefined;
  }
}
