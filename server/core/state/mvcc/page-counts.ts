// Remembers how many keys follow a page of a range. Every page reports the number of keys up to the end of its range,
// so counting them each time would make a paginated read quadratic.
//
// The keys at a finished revision never change, so no write, delete or compaction invalidates an entry.
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";

const maxBytes = 128 * 1024;
/** Estimated memory of an entry without its name. */
const entryOverheadBytes = 80;

export class PageCounts {
  /** Oldest first. */
  readonly #counts = new Map<string, number>();
  #bytes = 0;

  /** Approximate memory usage in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns the number of keys in [from, to) at `revision`, if it is known. */
  find(revision: number, from: ByteString, to: ByteString | undefined): number | undefined {
    return this.#counts.get(nameOf(revision, from, to));
  }

  /** Records the number of keys in [from, to) at a finished revision, and evicts the oldest entries if necessary. */
  keep(revision: number, from: ByteString, to: ByteString | undefined, count: number): void {
    const name = nameOf(revision, from, to);
    if (name.length > maxBytes / 16 || this.#counts.has(name)) return;
    this.#counts.set(name, count);
    this.#bytes += name.length + entryOverheadBytes;
    for (const oldest of this.#counts.keys()) {
      if (this.#bytes <= maxBytes) break;
      this.#counts.delete(oldest);
      this.#bytes -= oldest.length + entryOverheadBytes;
    }
  }

  clear(): void {
    this.#counts.clear();
    this.#bytes = 0;
  }
}

/** An empty and an unbounded `to` get the same name. That is safe, because an empty range is never recorded. */
function nameOf(revision: number, from: ByteString, to: ByteString | undefined): string {
  return `${revision} ${from.length} ${from}${to ?? ""}`;
}
