// Writes protobuf's wire format from the end to the front: a nested message's length is known when its header is
// written, so one pass and one buffer do. Fields therefore go in with the highest number first. Used on the hot path
// and by the records of the store; everything else goes through the generated code.

import { varintLength } from "./wire-put.ts";

/** What is shorter is copied: a chunk costs more. */
const referenceBytesMin = 4096;

/** After a chunk the next one begins with this much room. */
const grownBytesMin = 64;

const wireVarint = 0;
const wireBytes = 2;

export class WireWriter {
  #bytes: Buffer;
  /** Index of the first written byte. */
  #start: number;
  /** Pieces that are finished, the last of the message first. */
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

  /** What was written. The writer must not be used afterwards: the bytes are its own. */
  finish(): Buffer {
    return this.#finished.length === 0 ? this.#bytes.subarray(this.#start) : Buffer.concat(this.finishChunks());
  }

  /** The same in pieces, of which those that came by {@link WireWriter.reference} are not copied. */
  finishChunks(): Uint8Array[] {
    this.#cut();
    return this.#finished.reverse();
  }

  /** Raw bytes, without a header. */
  raw(bytes: Uint8Array): void {
    const start = this.#reserve(bytes.length);
    this.#bytes.set(bytes, start);
  }

  /** Raw bytes that may be large and will not change: they become a chunk of their own. */
  reference(bytes: Uint8Array): void {
    if (bytes.length < referenceBytesMin) {
      this.raw(bytes);
      return;
    }
    this.#cut();
    this.#finished.push(bytes);
    this.#finishedBytes += bytes.length;
  }

  /** Makes a chunk of what was written since the last one. */
  #cut(): void {
    if (this.#start === this.#bytes.length) return;
    const chunk = this.#bytes.subarray(this.#start);
    this.#finished.push(chunk);
    this.#finishedBytes += chunk.length;
    this.#bytes = this.#bytes.subarray(0, this.#start);
  }

  /** A bytes field, header and all. */
  bytesField(field: number, bytes: Uint8Array): void {
    this.raw(bytes);
    this.header(field, bytes.length);
  }

  /** Length and tag in front of `length` bytes that were just written. */
  header(field: number, length: number): void {
    this.varint(length);
    this.varint(field * 8 + wireBytes);
  }

  /** A non-negative integer field. As everywhere in proto3, zero is not written. */
  uintField(field: number, value: number): void {
    if (value === 0) return;
    this.varint(value);
    this.varint(field * 8 + wireVarint);
  }

  boolField(field: number, value: boolean): void {
    if (value) this.uintField(field, 1);
  }

  /** A signed 64-bit field with all its bits. */
  int64Field(field: number, value: bigint): void {
    if (value === 0n) return;
    if (value > 0n && value <= 0xffff_ffffn) {
      this.uintField(field, Number(value));
      return;
    }
    let rest = BigInt.asUintN(64, value);
    const septets: number[] = [];
    do {
      septets.push(Number(rest & 0x7fn));
      rest >>= 7n;
    } while (rest !== 0n);
    const start = this.#reserve(septets.length);
    for (let i = 0; i < septets.length; i++) {
      this.#bytes[start + i] = (septets[i] as number) | (i < septets.length - 1 ? 0x80 : 0);
    }
    this.varint(field * 8 + wireVarint);
  }

  /** A whole number from 0 to 2^53. */
  varint(value: number): void {
    if (value < 0x80) {
      const start = this.#reserve(1);
      this.#bytes[start] = value;
      return;
    }
    const length = varintLength(value);
    let at = this.#reserve(length);
    let rest = value;
    while (rest >= 0x80) {
      this.#bytes[at++] = (rest % 0x80) | 0x80;
      rest = Math.floor(rest / 0x80);
    }
    this.#bytes[at] = rest;
  }

  /**
   * Makes room for `count` bytes in front and returns where they begin. It may replace the buffer, so it comes before
   * any other use of the buffer in the same expression.
   */
  #reserve(count: number): number {
    if (count > this.#start) this.#grow(count);
    this.#start -= count;
    return this.#start;
  }

  #grow(count: number): void {
    const length = this.#bytes.length - this.#start;
    const grown = Buffer.allocUnsafe(Math.max(this.#bytes.length * 2, length + count, grownBytesMin));
    this.#bytes.copy(grown, grown.length - length, this.#start);
    this.#bytes = grown;
    this.#start = grown.length - length;
  }
}
