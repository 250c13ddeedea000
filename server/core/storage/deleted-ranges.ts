// Tracks key ranges that contain only tombstones. After a large delete, every scan of its range would otherwise skip
// the tombstones one by one until the next flush.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";

/** The minimum run of tombstones that is worth recording. */
export const minDeletedRangeRows = 16;
const maxRanges = 16;
/** After this many deletes in ascending key order, check whether they left an empty range. */
const runRows = 128;
/** Sorts after every byte string. */
const endOfTable = "\uffff";

interface DeletedRange {
  readonly from: ByteString;
  readonly to: ByteString;
}

export class DeletedRanges {
  /** Disjoint ranges, with the most recently extended one last. */
  #ranges: DeletedRange[] = [];
  #runFrom: ByteString = "";
  #runTo: ByteString = "";
  #runRows = 0;

  get hasNone(): boolean {
    return this.#ranges.length === 0;
  }

  /** Returns the first key >= `from` that is not in a deleted range, or undefined if there is none before `to`. */
  begin(from: ByteString, to: ByteString | undefined): ByteString | undefined {
    const found = this.#ranges.find((range) => range.from <= from && from < range.to);
    const start = found?.to ?? from;
    return start === endOfTable || (to !== undefined && start >= to) ? undefined : start;
  }

  /** Returns the start of the next deleted range after `from`, or `to` if there is none before it. */
  end(from: ByteString, to: ByteString | undefined): ByteString | undefined {
    let end = to;
    for (const range of this.#ranges)
      if (range.from > from && (end === undefined || range.from < end)) end = range.from;
    return end;
  }

  /** Records that [from, to) has no live rows. An undefined `to` is unbounded. */
  note(from: ByteString, to: ByteString | undefined): void {
    let joined: DeletedRange = { from, to: to ?? endOfTable };
    const apart = this.#ranges.filter((range) => {
      if (range.to < joined.from || joined.to < range.from) return true;
      joined = {
        from: range.from < joined.from ? range.from : joined.from,
        to: range.to > joined.to ? range.to : joined.to,
      };
      return false;
    });
    apart.push(joined);
    this.#ranges = apart.slice(-maxRanges);
  }

  /** Must be called for every inserted row. */
  add(key: ByteString): void {
    if (this.#ranges.length === 0) return;
    const at = this.#ranges.findIndex(({ from, to }) => from <= key && key < to);
    // The key splits the range. Keep the upper part, because keys are usually inserted in ascending order.
    if (at !== -1) this.#ranges[at] = { from: `${key}\0`, to: (this.#ranges[at] as DeletedRange).to };
  }

  /**
   * Must be called for every deleted row.
   * @returns Once per run of ascending deletes, the run's first key. The caller should check whether the range from
   *   there to `key` is empty, and record it with {@link note}.
   */
  remove(key: ByteString): ByteString | undefined {
    if (this.#runRows === 0 || key <= this.#runTo) {
      this.#runRows = 0;
      this.#runFrom = key;
    }
    this.#runTo = key;
    if (++this.#runRows < runRows) return undefined;
    const from = this.#runFrom;
    this.#runFrom = key;
    this.#runRows = 1;
    return from;
  }

  clear(): void {
    this.#ranges = [];
    this.#runRows = 0;
  }
}
