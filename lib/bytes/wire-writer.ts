// A protobuf writer for the hot path; other messages use generated code. It writes back to front, so the length of a
// nested message is known when its header is written and one pass is enough. Write fields in descending order of field
// number.

import { putVarint, putVarint64, varint64Length, varintLength } from "./wire-put.ts";

/** Shorter byte arrays are copied, which is cheaper than a separate chunk. */
const minReferenceBytes = 4096;

/** Minimum size of a new buffer when the current one is full. */
const minGrownBytes = 64;

const wireVarint = 0;
const wireBytes = 2;

export class WireWriter {
  #bytes: Buffer;
  /** Index of the first written byte. */
  #start: number;
  /** Finished chunks, in reverse message order. */
  readonly #finished: Uint8Array[] = [];
  #finishedBytes = 0;

  constructor(sizeHintBytes = 256) {
    this.#bytes = Buffer.allocUnsafe(sizeHintBytes);
    this.#start = sizeHintBytes;
  }

  /** Bytes written so far. Taken before and after a nested message, the difference is its length. */
  get length(): number {
    return this.#finishedBytes + this.#bytes.length - this.#start;
  }

  /** Returns the encoded message. The result may share the writer's buffer, so the writer must not be used again. */
  finish(): Buffer {
    return this.#finished.length === 0 ? this.#bytes.subarray(this.#start) : Buffer.concat(this.finishChunks());
  }

  /**
   * Like {@link WireWriter.finish}, but returns chunks and does not copy bytes added by {@link WireWriter.reference}.
   */
  finishChunks(): Uint8Array[] {
    if (this.#start < this.#bytes.length) this.#finished.push(this.#bytes.subarray(this.#start));
    return this.#finished.reverse();
  }

  /** Writes raw bytes without a field header. */
  raw(bytes: Uint8Array): void {
    const start = this.#reserve(bytes.length);
    this.#bytes.set(bytes, start);
  }

  /**
   * Like {@link WireWriter.raw}, but large inputs are referenced instead of copied. They must not be modified later.
   */
  reference(bytes: Uint8Array): void {
    if (bytes.length < minReferenceBytes) {
      this.raw(bytes);
      return;
    }
    this.#cut();
    this.#finished.push(bytes);
    this.#finishedBytes += bytes.length;
  }

  /** Finishes the current chunk. */
  #cut(): void {
    if (this.#start === this.#bytes.length) return;
    const chunk = this.#bytes.subarray(this.#start);
    this.#finished.push(chunk);
    this.#finishedBytes += chunk.length;
    this.#bytes = this.#bytes.subarray(0, this.#start);
  }

  /** Writes a bytes field, including its header. */
  bytesField(field: number, bytes: Uint8Array): void {
    this.raw(bytes);
    this.header(field, bytes.length);
  }

  /** Prepends the tag and length for the `length` bytes that were just written. */
  header(field: number, length: number): void {
    this.varint(length);
    this.varint(field * 8 + wireBytes);
  }

  /** Writes a non-negative integer field. Zero is omitted, as proto3 requires. */
  uintField(field: number, value: number): void {
    if (value === 0) return;
    this.varint(value);
    this.varint(field * 8 + wireVarint);
  }

  boolField(field: number, value: boolean): void {
    if (value) this.uintField(field, 1);
  }

  /** Writes a signed 64-bit integer field. Zero is omitted. */
  int64Field(field: number, value: bigint): void {
    if (value === 0n) return;
    if (value > 0n && value <= 0xffff_ffffn) {
      this.uintField(field, Number(value));
      return;
    }
    const start = this.#reserve(varint64Length(value));
    putVarint64(this.#bytes, start, value);
    this.varint(field * 8 + wireVarint);
  }

  /** Writes an integer in [0, 2^53] as a varint. */
  varint(value: number): void {
    if (value < 0x80) {
      const start = this.#reserve(1);
      this.#bytes[start] = value;
      return;
    }
    const start = this.#reserve(varintLength(value));
    putVarint(this.#bytes, start, value);
  }

  /**
   * Reserves `count` bytes at the front and returns their offset. It may replace `#bytes`, so call it before reading
   * that field.
   */
  #reserve(count: number): number {
    if (count > this.#start) this.#grow(count);
    this.#start -= count;
    return this.#start;
  }

  #grow(count: number): void {
    const length = this.#bytes.length - this.#start;
    const grown = Buffer.allocUnsafe(Math.max(this.#bytes.length * 2, length + count, minGrownBytes));
    this.#bytes.copy(grown, grown.length - length, this.#start);
    this.#bytes = grown;
    this.#start = grown.length - length;
  }
}
