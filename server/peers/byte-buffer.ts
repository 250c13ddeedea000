// Binary encoding primitives for peer messages: fixed-size numbers and length-prefixed bytes. Terms and indexes are
// 64-bit floats, which represent them exactly.
import { crc32 } from "../../lib/bytes/crc32.ts";

/** A buffer that grew beyond this size is shrunk after the message is taken. */
const maxRetainedBytes = 256 * 1024;

const viewOf = (bytes: Buffer): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

/** A peer connection failed or carried invalid data, and must be closed. */
export class PeerProtocolError extends Error {
  override readonly name = "PeerProtocolError";
}

/** A growable write buffer. Reusable, because `take` returns a copy. */
export class ByteWriter {
  #bytes = Buffer.allocUnsafe(512);
  #view = viewOf(this.#bytes);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  clear(): void {
    this.#length = 0;
  }

  byte(value: number): void {
    const at = this.#reserve(1);
    this.#bytes[at] = value;
  }

  boolean(value: boolean): void {
    this.byte(value ? 1 : 0);
  }

  uint32(value: number): void {
    const at = this.#reserve(4);
    this.#view.setUint32(at, value, true);
  }

  number(value: number): void {
    const at = this.#reserve(8);
    this.#view.setFloat64(at, value, true);
  }

  id(value: bigint): void {
    const at = this.#reserve(8);
    this.#view.setBigInt64(at, value, true);
  }

  bytes(value: Uint8Array): void {
    this.uint32(value.length);
    const at = this.#reserve(value.length);
    this.#bytes.set(value, at);
  }

  text(value: string): void {
    this.bytes(Buffer.from(value));
  }

  /** Overwrites four previously written bytes. */
  patchUint32(at: number, value: number): void {
    this.#view.setUint32(at, value, true);
  }

  /** Returns the CRC-32 of the bytes written from offset `start` on. */
  checksum(start: number): number {
    return crc32(this.#bytes, start, this.#length);
  }

  /** Returns a copy of the written bytes and clears the writer. */
  take(): Buffer {
    const taken = Buffer.allocUnsafe(this.#length);
    this.#bytes.copy(taken, 0, 0, this.#length);
    this.#length = 0;
    // Do not retain the memory of one large message.
    if (this.#bytes.length > maxRetainedBytes) this.#resize(maxRetainedBytes);
    return taken;
  }

  #reserve(count: number): number {
    const at = this.#length;
    if (at + count > this.#bytes.length) {
      const before = this.#bytes;
      this.#resize(Math.max(at + count, before.length * 2));
      before.copy(this.#bytes, 0, 0, at);
    }
    this.#length = at + count;
    return at;
  }

  #resize(sizeBytes: number): void {
    this.#bytes = Buffer.allocUnsafe(sizeBytes);
    this.#view = viewOf(this.#bytes);
  }
}

/** Reads what `ByteWriter` wrote. Every method throws PeerProtocolError if the input is truncated. */
export class ByteReader {
  readonly #bytes: Buffer;
  readonly #view: DataView;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.#view = viewOf(bytes);
  }

  get hasMore(): boolean {
    return this.#at < this.#bytes.length;
  }

  byte(): number {
    return this.#bytes[this.#advance(1)] as number;
  }

  boolean(): boolean {
    return this.byte() !== 0;
  }

  uint32(): number {
    return this.#view.getUint32(this.#advance(4), true);
  }

  number(): number {
    const value = this.#view.getFloat64(this.#advance(8), true);
    // Convert small integers: V8 would otherwise keep a value read as a double boxed on the heap.
    const whole = value | 0;
    return whole === value ? whole : value;
  }

  /** Reads an unsigned 64-bit ID. */
  id(): bigint {
    return this.#view.getBigUint64(this.#advance(8), true);
  }

  /** Reads a signed 64-bit ID, such as a lease ID. */
  signedId(): bigint {
    return this.#view.getBigInt64(this.#advance(8), true);
  }

  /** Returns a view of the input, not a copy. */
  bytes(): Buffer {
    const length = this.uint32();
    const start = this.#advance(length);
    return this.#bytes.subarray(start, start + length);
  }

  text(): string {
    return this.bytes().toString("utf8");
  }

  #advance(count: number): number {
    const at = this.#at;
    if (count > this.#bytes.length - at) throw new PeerProtocolError(`message is truncated at byte ${at}`);
    this.#at = at + count;
    return at;
  }
}
