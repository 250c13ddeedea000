// A map keyed by byte strings that also supports iteration in key order. Lookups use a hash map. The order is kept in a
// list of sorted chunks, so an insertion shifts at most one chunk.
import type { ByteString } from "../bytes/byte-string.ts";
import { lowerBound } from "./lower-bound.ts";

// Larger chunks make insertion slower, and more chunks make the chunk lookup slower. At this size both are cheap for up
// to several hundred thousand keys.
const maxChunkKeys = 512;

export class OrderedMap<V> {
  readonly #values = new Map<ByteString, V>();
  readonly #chunks: ByteString[][] = [];

  get size(): number {
    return this.#values.size;
  }

  get(key: ByteString): V | undefined {
    return this.#values.get(key);
  }

  set(key: ByteString, value: V): void {
    const before = this.#values.size;
    this.#values.set(key, value);
    if (this.#values.size !== before) this.#insertKey(key);
  }

  delete(key: ByteString): boolean {
    if (!this.#values.delete(key)) return false;
    const chunkIndex = this.#chunkFor(key);
    const chunk = this.#chunks[chunkIndex] as ByteString[];
    chunk.splice(lowerBound(chunk, key), 1);
    if (chunk.length === 0) this.#chunks.splice(chunkIndex, 1);
    return true;
  }

  /** Iterates over the entries in unspecified order. Faster than {@link keys}. */
  entries(): IterableIterator<[ByteString, V]> {
    return this.#values.entries();
  }

  /**
   * Iterates over the keys in [from, to) in order; an undefined `to` is unbounded. The map must not change meanwhile.
   */
  *keys(from: ByteString, to: ByteString | undefined): IterableIterator<ByteString> {
    if (this.#chunks.length === 0) return;
    let chunkIndex = this.#chunkFor(from);
    let at = lowerBound(this.#chunks[chunkIndex] as ByteString[], from);
    for (; chunkIndex < this.#chunks.length; chunkIndex++, at = 0) {
      const chunk = this.#chunks[chunkIndex] as ByteString[];
      for (; at < chunk.length; at++) {
        const key = chunk[at] as ByteString;
        if (to !== undefined && key >= to) return;
        yield key;
      }
    }
  }

  /** The smallest key >= `from`, or undefined. */
  ceiling(from: ByteString): ByteString | undefined {
    if (this.#chunks.length === 0) return undefined;
    const chunkIndex = this.#chunkFor(from);
    const chunk = this.#chunks[chunkIndex] as ByteString[];
    return chunk[lowerBound(chunk, from)] ?? this.#chunks[chunkIndex + 1]?.[0];
  }

  /** Returns the index of the chunk for `key`: the last one whose first key is <= `key`, or 0. */
  #chunkFor(key: ByteString): number {
    let low = 0;
    let high = this.#chunks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (((this.#chunks[middle] as ByteString[])[0] as ByteString) <= key) low = middle + 1;
      else high = middle;
    }
    return low === 0 ? 0 : low - 1;
  }

  #insertKey(key: ByteString): void {
    const lastChunk = this.#chunks.at(-1);
    // Fast path for appending: keys of the largest table are revisions, which only increase.
    if (lastChunk === undefined || (lastChunk.at(-1) as ByteString) < key) {
      if (lastChunk === undefined || lastChunk.length >= maxChunkKeys) this.#chunks.push([key]);
      else lastChunk.push(key);
      return;
    }
    const chunkIndex = this.#chunkFor(key);
    const chunk = this.#chunks[chunkIndex] as ByteString[];
    chunk.splice(lowerBound(chunk, key), 0, key);
    if (chunk.length > maxChunkKeys) this.#chunks.splice(chunkIndex + 1, 0, chunk.splice(maxChunkKeys >>> 1));
  }
}
