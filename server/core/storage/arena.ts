// An arena allocator for buffered rows. Rows are small, numerous, live for seconds and are freed together. As bytes in
// a few blocks they cause no GC work, whereas one object per row would be copied twice by the young-generation
// collector.

/** The standard block size. A "place" is an address in the arena: block index << offsetBits | offset. */
const blockBytes = 64 * 1024;
const offsetBits = 16;
const firstBlockBytes = 4 * 1024;

export class Arena {
  readonly #blocks: Buffer[] = [];
  /** Allocated bytes of the last block. */
  #takenBytes = 0;

  /**
   * Allocates `length` uninitialized bytes and returns their place. They are never moved or reused, so a view of them
   * stays valid, although it keeps the whole block alive.
   */
  allocate(length: number): number {
    const last = this.#blocks.length - 1;
    const offset = this.#takenBytes;
    if (last >= 0 && offset + length <= Math.min((this.#blocks[last] as Buffer).length, blockBytes)) {
      this.#takenBytes = offset + length;
      return (last << offsetBits) | offset;
    }
    const size = Math.max(length, last < 0 ? firstBlockBytes : blockBytes);
    this.#blocks.push(Buffer.allocUnsafeSlow(size));
    this.#takenBytes = length;
    return (last + 1) << offsetBits;
  }

  /** Returns the block that contains `place`. */
  blockAt(place: number): Buffer {
    return this.#blocks[place >>> offsetBits] as Buffer;
  }

  /** Returns the offset of `place` within its block. */
  offsetAt(place: number): number {
    return place & (blockBytes - 1);
  }
}
