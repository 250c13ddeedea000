// Caches the latest WAL entries, so that the apply loop and up-to-date followers need no disk reads.
import { assert } from "../../../lib/assert.ts";
import { type Entry, entrySizeBytes } from "../raft/types.ts";

/** The memory of an entry, including its object and that of its Buffer, which exceed the data of a small write. */
export const cachedBytesOf = ({ data }: Entry): number => data.length + 192;

export class EntryCache {
  readonly #maxBytes: number;
  #entries: Entry[] = [];
  /** Array elements before this position have been evicted and are removed in batches. */
  #head = 0;
  #firstIndex: number;
  #bytes = 0;

  constructor(maxBytes: number, firstIndex: number) {
    this.#maxBytes = maxBytes;
    this.#firstIndex = firstIndex;
  }

  /** Appends an entry, replacing any cached entries from its index on. */
  add(entry: Entry): void {
    if (entry.index < this.#firstIndex) this.reset(entry.index);
    const position = this.#head + entry.index - this.#firstIndex;
    assert(position <= this.#entries.length, () => `entry ${entry.index} leaves a gap in the cache`);
    while (this.#entries.length > position) this.#bytes -= cachedBytesOf(this.#entries.pop() as Entry);
    this.#entries.push(entry);
    this.#bytes += cachedBytesOf(entry);
    this.#trim();
  }

  /** Evicts entries up to and including `index`. */
  forget(index: number): void {
    while (this.#firstIndex <= index && this.#entries.length > this.#head) this.#dropFirst();
    this.#cut();
  }

  #trim(): void {
    while (this.#bytes > this.#maxBytes && this.#entries.length - this.#head > 1) this.#dropFirst();
    this.#cut();
  }

  #dropFirst(): void {
    this.#bytes -= cachedBytesOf(this.#entries[this.#head] as Entry);
    // Release the entry now, because the array is shrunk only when half of it is unused.
    this.#entries[this.#head] = undefined as unknown as Entry;
    this.#head++;
    this.#firstIndex++;
  }

  #cut(): void {
    if (this.#head > 1024 && this.#head * 2 > this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head);
      this.#head = 0;
    }
  }

  /** Empties the cache. `firstIndex` is the index of the next entry. */
  reset(firstIndex: number): void {
    this.#entries = [];
    this.#head = 0;
    this.#bytes = 0;
    this.#firstIndex = firstIndex;
  }

  holds(index: number): boolean {
    return index >= this.#firstIndex && index < this.#firstIndex + this.#entries.length - this.#head;
  }

  /** Returns entries in [low, high), limited to `maxBytes`, but always at least one. `low` must be cached. */
  slice(low: number, high: number, maxBytes: number): readonly Entry[] {
    const start = this.#head + low - this.#firstIndex;
    const end = Math.min(this.#head + high - this.#firstIndex, this.#entries.length);
    let bytes = 0;
    for (let at = start; at < end; at++) {
      bytes += entrySizeBytes(this.#entries[at] as Entry);
      if (bytes > maxBytes && at > start) return this.#entries.slice(start, at);
    }
    return this.#entries.slice(start, end);
  }
}
