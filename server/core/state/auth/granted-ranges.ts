// The keys that a user may read or write: the union of the ranges granted by the user's roles. Overlapping and adjacent
// ranges are merged, so a request is allowed if one merged range contains it.
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { KeyInterval, KeyRange } from "../key-range.ts";

export class GrantedRanges {
  /** Sorted starts and exclusive ends of the merged ranges. An undefined end is unbounded. */
  readonly #from: ByteString[] = [];
  readonly #to: (ByteString | undefined)[] = [];
  #gaps: readonly KeyInterval[] | undefined;

  /** @param ranges In any order; they may overlap. */
  constructor(ranges: readonly KeyRange[]) {
    const intervals = ranges.map((range) =>
      range.kind === "key" ? { from: range.key, to: `${range.key}\0` } : { from: range.from, to: range.to },
    );
    intervals.sort((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0));
    for (const { from, to } of intervals) {
      if (to !== undefined && to <= from) continue;
      const last = this.#to.length - 1;
      const lastTo = this.#to[last];
      if (last < 0 || (lastTo !== undefined && lastTo < from)) {
        this.#from.push(from);
        this.#to.push(to);
      } else if (lastTo !== undefined && (to === undefined || to > lastTo)) this.#to[last] = to;
    }
  }

  /** Whether every key in `range` is granted. Always false for an empty or inverted range. */
  cover(range: KeyRange): boolean {
    if (range.kind === "key") return this.include(range.key);
    if (range.to !== undefined && range.to <= range.from) return false;
    const index = this.#indexBelow(range.from);
    if (index < 0) return false;
    const to = this.#to[index];
    return to === undefined || (range.to !== undefined && range.to <= to);
  }

  /** Whether `key` is granted. */
  include(key: ByteString): boolean {
    const index = this.#indexBelow(key);
    if (index < 0) return false;
    const to = this.#to[index];
    return to === undefined || key < to;
  }

  /** The complement of the granted ranges, in key order. */
  get gaps(): readonly KeyInterval[] {
    if (this.#gaps !== undefined) return this.#gaps;
    const gaps: KeyInterval[] = [];
    let from: ByteString | undefined = "";
    for (const [index, to] of this.#from.entries()) {
      if (from !== undefined && from < to) gaps.push({ kind: "interval", from, to });
      from = this.#to[index];
    }
    if (from !== undefined) gaps.push({ kind: "interval", from, to: undefined });
    this.#gaps = gaps;
    return gaps;
  }

  /** Returns the index of the last merged range whose start is <= `key`, or -1. */
  #indexBelow(key: ByteString): number {
    let low = 0;
    let high = this.#from.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#from[middle] as ByteString) <= key) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}
