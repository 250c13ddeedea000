// Buffers a connection's output for one event loop iteration, so that it is sent in a single write. Small frames are
// written directly into pooled slabs, and large payloads are passed by reference. Slab memory is reused only after the
// socket has released it.
import { assert } from "../../lib/assert.ts";

/** Low-traffic connections use small slabs, so that broadcasting an event to thousands of them takes little memory. */
const slabBytes = { small: 4 * 1024, large: 32 * 1024 } as const;
/** A connection whose last flush was at most this size starts with a small slab. */
const maxSmallFlushBytes = 2 * 1024;
/** Maximum number of pooled slabs. */
const maxSlabsKept = { small: 1024, large: 128 } as const;
/** A slab with less free space than this is not returned to the pool. */
const minReusableSlabBytes = 1024;
/** Payloads of at least this size are passed by reference instead of being copied. */
export const minReferenceBytes = 4096;

interface Slab {
  readonly bytes: Buffer;
  /** Start of the free space. A socket may still reference the bytes before it. */
  readonly position: number;
}

/**
 * A pool of slabs shared by all connections of a server. A connection holds a slab only from its first write until the
 * next flush, so idle connections hold none.
 */
export class SlabPool {
  /** Memory of the output that has not been flushed yet: whole slabs, and payloads passed by reference. */
  unflushedBytes = 0;
  readonly #small: Slab[] = [];
  readonly #large: Slab[] = [];

  take(size: keyof typeof slabBytes): Slab {
    const slabs = size === "small" ? this.#small : this.#large;
    return slabs.pop() ?? { bytes: Buffer.allocUnsafeSlow(slabBytes[size]), position: 0 };
  }

  release(slab: Slab): void {
    const { bytes, position } = slab;
    if (bytes.length - position < minReusableSlabBytes) return;
    if (bytes.length === slabBytes.small) {
      if (this.#small.length < maxSlabsKept.small) this.#small.push(slab);
    } else if (bytes.length === slabBytes.large && this.#large.length < maxSlabsKept.large) this.#large.push(slab);
  }
}

/** Writes chunks to a socket in order. Returns true if the socket no longer references any of them. */
export type WriteChunks = (chunks: readonly Uint8Array[]) => boolean;

const noBytes = Buffer.alloc(0);

export class OutputBuffer {
  /** The current slab. Write only to the range returned by {@link reserve}, and only until the next method call. */
  bytes: Buffer = noBytes;
  readonly #pool: SlabPool;
  /** The slabs in use, with their positions when they were acquired. The last one is the current slab. */
  #slabs: Slab[] = [];
  /** The pending bytes of the current slab are `[#start, #position)`. */
  #start = 0;
  #position = 0;
  #isSmall = true;
  /** Pending chunks that precede the pending bytes of the current slab. */
  #chunks: Uint8Array[] = [];
  #chunkBytes = 0;
  /** This buffer's part of {@link SlabPool.unflushedBytes}. */
  #heldBytes = 0;

  constructor(pool: SlabPool) {
    this.#pool = pool;
  }

  /** Number of bytes pending for the next flush. */
  get waitingBytes(): number {
    return this.#chunkBytes + this.#position - this.#start;
  }

  /** Reserves `sizeBytes` contiguous bytes and returns their offset in {@link bytes}. */
  reserve(sizeBytes: number): number {
    if (this.#position + sizeBytes > this.bytes.length) this.#nextSlab(sizeBytes);
    const start = this.#position;
    this.#position = start + sizeBytes;
    return start;
  }

  /** Shrinks the last reservation so that it ends at `end`. */
  endAt(end: number): void {
    assert(end >= this.#start && end <= this.#position, "output buffer: end offset is outside the reservation");
    this.#position = end;
  }

  /** Appends `bytes`, which must not be modified afterwards. Large buffers are not copied. */
  append(bytes: Uint8Array): void {
    if (bytes.length < minReferenceBytes) {
      const at = this.reserve(bytes.length);
      this.bytes.set(bytes, at);
      return;
    }
    this.#endChunk();
    this.#chunks.push(bytes);
    this.#chunkBytes += bytes.length;
    this.#hold(bytes.length);
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#pool.unflushedBytes += bytes;
  }

  /** Passes all pending output to `write` and empties the buffer. Small output is passed as a single chunk. */
  flush(write: WriteChunks): void {
    this.#isSmall = this.waitingBytes <= maxSmallFlushBytes;
    this.#endChunk();
    const chunks = this.#chunks;
    const slabs = this.#slabs;
    const current = this.bytes;
    const position = this.#position;
    this.#hold(-this.#heldBytes);
    this.#chunks = [];
    this.#slabs = [];
    this.#chunkBytes = 0;
    this.bytes = noBytes;
    this.#start = 0;
    this.#position = 0;
    if (chunks.length === 0 || write(chunks)) for (const slab of slabs) this.#pool.release(slab);
    // The socket still references the written bytes, so only the free space after them is reused.
    else if (current !== noBytes) this.#pool.release({ bytes: current, position });
  }

  #endChunk(): void {
    if (this.#position === this.#start) return;
    const chunk = this.bytes.subarray(this.#start, this.#position);
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.length;
    this.#start = this.#position;
  }

  #nextSlab(sizeBytes: number): void {
    const small = this.#hasOutgrownSmall() ? this.#slabs.pop() : undefined;
    if (small === undefined) this.#endChunk();
    const from = this.#start;
    const to = this.#position;
    const slab = this.#takeSlab(sizeBytes + to - from, small !== undefined);
    this.#slabs.push(slab);
    this.#hold(slab.bytes.length);
    this.bytes = slab.bytes;
    this.#start = slab.position;
    this.#position = slab.position;
    if (small === undefined) return;
    // Copying the contents of a small slab is cheaper than writing two chunks.
    this.#position += small.bytes.copy(slab.bytes, slab.position, from, to);
    this.#pool.release(small);
  }

  /** Returns whether all pending output is in a single small slab. */
  #hasOutgrownSmall(): boolean {
    return this.#chunks.length === 0 && this.#slabs.length === 1 && this.bytes.length === slabBytes.small;
  }

  #takeSlab(sizeBytes: number, isOutgrown: boolean): Slab {
    if (sizeBytes > slabBytes.large) return { bytes: Buffer.allocUnsafeSlow(sizeBytes), position: 0 };
    const isSmall = this.#isSmall && !isOutgrown && this.#slabs.length === 0 && sizeBytes <= slabBytes.small;
    const slab = this.#pool.take(isSmall ? "small" : "large");
    if (slab.position + sizeBytes <= slab.bytes.length) return slab;
    this.#pool.release(slab);
    return { bytes: Buffer.allocUnsafeSlow(slab.bytes.length), position: 0 };
  }
}
