// Reads LMDB rows in place. The library copies each value into one buffer per thread; by default it then allocates a
// second copy, which takes longer than the read itself.
import type { ByteString } from "../../lib/byte-string.ts";
import type { RowSpan } from "./backend.ts";
import { BaseCursor } from "./cursors.ts";
import type { LmdbTable, LmdbView } from "./lmdb-environment.ts";

/** The library's read buffer, and a regular Buffer over the same memory. */
let readBuffer: { readonly given: Uint8Array; readonly bytes: Buffer } | undefined;

/** Locates a value that the library has just read. */
export function spanOf(given: Uint8Array): RowSpan {
  if (readBuffer?.given !== given) {
    // The library overrides the buffer's `length` property, which native Buffer methods ignore. Use a regular view.
    readBuffer = { given, bytes: Buffer.from(given.buffer, given.byteOffset, given.byteLength) };
  }
  return { bytes: readBuffer.bytes, at: 0, length: given.length };
}

/** For each table, a handle that passes values through `spanOf` instead of copying them. */
const inPlaceHandles = new WeakMap<LmdbTable, LmdbTable>();

function inPlace(table: LmdbTable): LmdbTable {
  let handle = inPlaceHandles.get(table);
  if (handle === undefined) {
    handle = Object.create(table, { decoder: { value: { decode: spanOf } } }) as LmdbTable;
    inPlaceHandles.set(table, handle);
  }
  return handle;
}

export interface LmdbRange {
  readonly start: ByteString;
  readonly end?: ByteString;
  readonly transaction: LmdbView;
}

export class LmdbCursor extends BaseCursor {
  /** Undefined once it has finished: calling it again would release its transaction a second time. */
  #rows: Iterator<{ readonly key: ByteString; readonly value: unknown }> | undefined;

  constructor(table: LmdbTable, range: LmdbRange) {
    super();
    this.#rows = inPlace(table).getRange(range)[Symbol.iterator]();
  }

  next(): boolean {
    const row = this.#rows?.next();
    if (row !== undefined && row.done !== true) return this.moveTo(row.value.key, row.value.value as RowSpan);
    this.#rows = undefined;
    return false;
  }

  override value(): Uint8Array {
    return Uint8Array.prototype.slice.call(this.bytes, this.at, this.at + this.length);
  }

  close(): void {
    this.#rows?.return?.();
    this.#rows = undefined;
  }
}
