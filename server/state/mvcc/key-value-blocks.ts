// The key-values of an answer as they are sent: fields of the message, one behind the other in a few large pieces of
// memory. With an object for each key, which outlives several young collections, a hundred thousand keys would cost
// the garbage collector more time than reading them, and all of it at once.
import { type ByteString, writeByteString } from "../../lib/byte-string.ts";
import { putVarint, varintLength } from "../../lib/wire-put.ts";
import type { RowSpan } from "../../storage/backend.ts";
import type { WorkBudget } from "../work-budget.ts";
import { type KeyValue, keyValueLength, putKeyValue } from "./key-value.ts";

/** Small answers take little; each block is larger than the one before, up to the most. */
const blockBytes = { first: 2 * 1024, growth: 4, max: 1024 * 1024 } as const;
/** What is larger than this and does not fit gets a block of its size, so that none stays mostly empty. */
const ownBlockBytesMin = 64 * 1024;

const noBytes = Buffer.alloc(0);

/** mvccpb.KeyValue each, in wire form. What is few comes as an array of views, what may be many as blocks. */
export type KeyValueList = readonly Uint8Array[] | KeyValueBlocks;

export class KeyValueBlocks implements Iterable<Uint8Array> {
  readonly #tag: number;
  readonly #meter: Pick<WorkBudget, "retain"> | undefined;
  readonly #chunks: Uint8Array[] = [];
  #block = noBytes;
  /** What was written to the block and is no piece yet. */
  #start = 0;
  #end = 0;
  #length = 0;
  #sizeBytes = 0;

  /**
   * @param field Number of the field that the key-values are in the answer's message, below 16.
   * @param meter Counts the memory that is allocated.
   */
  constructor(field: number, meter?: Pick<WorkBudget, "retain">) {
    this.#meter = meter;
    this.#tag = field * 8 + 2;
  }

  /** Key-values so far. */
  get length(): number {
    return this.#length;
  }

  /** Bytes of the fields so far. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Adds a copy of a KeyValue in wire form. */
  add({ bytes, at, length }: RowSpan): void {
    const target = this.#reserve(length);
    this.#block.set(bytes.subarray(at, at + length), target);
  }

  /** Adds a key alone, for answers that name keys only. */
  addKey(key: ByteString): void {
    const target = this.#reserve(key.length);
    writeByteString(this.#block, key, target);
  }

  /** Adds one that has to be put into wire form. */
  encode(keyValue: KeyValue): void {
    const at = this.#reserve(keyValueLength(keyValue));
    putKeyValue(this.#block, at, keyValue);
  }

  /** The fields in order. Not to be changed, and complete only once nothing is added any more. */
  get chunks(): readonly Uint8Array[] {
    this.#endChunk();
    return this.#chunks;
  }

  /** Views of the key-values. */
  *[Symbol.iterator](): IterableIterator<Uint8Array> {
    for (const chunk of this.chunks) {
      for (let at = 0; at < chunk.length; ) {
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

  /** Writes what comes before a KeyValue of `length` bytes, and returns where in the block it goes. */
  #reserve(length: number): number {
    const fieldBytes = 1 + varintLength(length) + length;
    if (this.#end + fieldBytes > this.#block.length) this.#nextBlock(fieldBytes);
    this.#length++;
    this.#sizeBytes += fieldBytes;
    this.#block[this.#end] = this.#tag;
    const at = putVarint(this.#block, this.#end + 1, length);
    this.#end = at + length;
    return at;
  }

  #nextBlock(fieldBytes: number): void {
    this.#endChunk();
    const { first, growth, max } = blockBytes;
    const next = this.#block.length === 0 ? first : Math.min(this.#block.length * growth, max);
    this.#block = Buffer.allocUnsafe(fieldBytes > Math.min(next, ownBlockBytesMin) ? fieldBytes : next);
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

/** Bytes that key-values take. */
export function sizeBytesOf(keyValues: KeyValueList): number {
  if (keyValues instanceof KeyValueBlocks) return keyValues.sizeBytes;
  return keyValues.reduce((sum, keyValue) => sum + keyValue.length, 0);
}
