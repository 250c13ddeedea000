// Accumulates the KeyValues of a response as encoded protobuf fields in a few large buffers. One object per key would
// survive several young-generation collections, and for 100,000 keys the resulting GC pause would exceed the time to
// read them.
import { type ByteString, writeByteString } from "../../../../lib/bytes/byte-string.ts";
import { putRange, putVarint, varintLength } from "../../../../lib/bytes/wire-put.ts";
import type { RowSpan } from "../../storage/backend.ts";
import type { WorkBudget } from "../work-budget.ts";
import { type KeyValue, keyValueLength, putKeyValue } from "./key-value.ts";

/** Block sizes grow geometrically up to `max`, so that small responses allocate little. */
const blockBytes = { first: 2 * 1024, growth: 4, max: 1024 * 1024 } as const;
/** A larger field that does not fit the current block gets an exactly sized one, which avoids mostly empty blocks. */
const minOwnBlockBytes = 64 * 1024;

/** A tag and a 32-bit length. */
const maxFieldHeadBytes = 6;

const noBytes = Buffer.alloc(0);

/**
 * A list of encoded mvccpb.KeyValue messages: an array of views for small results, blocks for potentially large ones.
 */
export type KeyValueList = readonly Uint8Array[] | KeyValueBlocks;

type Meter = Pick<WorkBudget, "retain" | "isMemoryScarce">;

/**
 * Makes a copy that returns to the kernel when it is collected: V8 maps a resizable one itself. The C library
 * would keep it, where neither the heap nor a larger buffer can use it. The price is a fault for every page.
 * Fields are not encoded into it directly, because code that has once indexed a resizable buffer stays several times slower.
 */
function toMapped(bytes: Uint8Array): Buffer {
  const { length } = bytes;
  const copy = Buffer.from(new ArrayBuffer(length, { maxByteLength: length }), 0, length);
  copy.set(bytes);
  return copy;
}

export class KeyValueBlocks implements Iterable<Uint8Array> {
  readonly #tag: number;
  readonly #meter: Meter | undefined;
  readonly #chunks: Uint8Array[] = [];
  #block = noBytes;
  /** [#start, #end) is the part of the current block that has not been added to `#chunks` yet. */
  #start = 0;
  #end = 0;
  #lastAt = 0;
  #length = 0;
  #sizeBytes = 0;

  /**
   * @param field The field number of the KeyValues in the response message. Must be below 16.
   * @param meter Accounts for allocated memory.
   */
  constructor(field: number, meter?: Meter) {
    this.#meter = meter;
    this.#tag = field * 8 + 2;
  }

  /** The number of KeyValues. */
  get length(): number {
    return this.#length;
  }

  /** The encoded size of all fields, in bytes. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Whether the list stays within `maxBytes` if a KeyValue of `length` bytes is added. The first always fits. */
  fits(length: number, maxBytes: number): boolean {
    return this.#length === 0 || this.#sizeBytes + length + maxFieldHeadBytes <= maxBytes;
  }

  /** A view of the last KeyValue, valid until the next is added. The list must not be empty. */
  get last(): Uint8Array {
    return this.#block.subarray(this.#lastAt, this.#end);
  }

  /** Appends a copy of an encoded KeyValue. */
  add({ bytes, at, length }: RowSpan): void {
    const target = this.#reserve(length);
    putRange(this.#block, target, bytes, at, at + length);
  }

  /** Appends a bare key, for responses with a repeated bytes field. */
  addKey(key: ByteString): void {
    const target = this.#reserve(key.length);
    writeByteString(this.#block, key, target);
  }

  /** Encodes and appends a KeyValue. */
  encode(keyValue: KeyValue, length = keyValueLength(keyValue)): void {
    const at = this.#reserve(length);
    putKeyValue(this.#block, at, keyValue);
  }

  /** The encoded fields, in order. The caller must not modify them. */
  get chunks(): readonly Uint8Array[] {
    this.#endChunk();
    return this.#chunks;
  }

  /** Yields a view of each encoded KeyValue. */
  *[Symbol.iterator](): IterableIterator<Uint8Array> {
    for (const chunk of this.chunks) {
      for (let at = 0; at < chunk.length;) {
        let length = 0;
        let byte: number;
        let scale = 1;
        do {
          byte = chunk[++at] as number;
          length += (byte & 0x7f) * scale;
          scale *= 0x80;
        } while (byte >= 0x80);
        at++;
        yield chunk.subarray(at, at + length);
        at += length;
      }
    }
  }

  /** Writes the tag and length of a field, and returns the offset of its `length` bytes in the current block. */
  #reserve(length: number): number {
    const fieldBytes = 1 + varintLength(length) + length;
    if (this.#end + fieldBytes > this.#block.length) this.#nextBlock(fieldBytes);
    this.#length++;
    this.#sizeBytes += fieldBytes;
    this.#block[this.#end] = this.#tag;
    const at = putVarint(this.#block, this.#end + 1, length);
    this.#lastAt = at;
    this.#end = at + length;
    return at;
  }

  #nextBlock(fieldBytes: number): void {
    // The block can be reused only if no chunk refers to it.
    if (this.#meter?.isMemoryScarce && this.#start === 0 && this.#end > minOwnBlockBytes) {
      const copy = toMapped(this.#block.subarray(0, this.#end));
      this.#chunks.push(copy);
      this.#end = 0;
      if (fieldBytes <= this.#block.length) {
        this.#meter.retain(copy.length);
        return;
      }
    }
    this.#endChunk();
    const { first, growth, max } = blockBytes;
    const next = this.#block.length === 0 ? first : Math.min(this.#block.length * growth, max);
    const sizeBytes = fieldBytes > Math.min(next, minOwnBlockBytes) ? fieldBytes : next;
    this.#block = Buffer.allocUnsafe(sizeBytes);
    this.#meter?.retain(this.#block.length);
    this.#start = 0;
    this.#end = 0;
  }

  #endChunk(): void {
    if (this.#end === this.#start) return;
    this.#chunks.push(this.#block.subarray(this.#start, this.#end));
    this.#start = this.#end;
  }
}

/** Returns the encoded size of a list, in bytes. */
export function sizeBytesOf(keyValues: KeyValueList): number {
  if (keyValues instanceof KeyValueBlocks) return keyValues.sizeBytes;
  return keyValues.reduce((sum, keyValue) => sum + keyValue.length, 0);
}

/** Returns the last KeyValue of a list that is not empty. */
export function lastOf(keyValues: KeyValueList): Uint8Array {
  return keyValues instanceof KeyValueBlocks ? keyValues.last : (keyValues.at(-1) as Uint8Array);
}
