// Where a table has no rows left, although removed ones still lie in memory and in the store below, to be stepped over one
// by one. After a deletion of many keys every look at their range would do so; it goes on behind the range instead.
import type { ByteString } from "../lib/byte-string.ts";

/** Fewer removed rows than this are stepped over sooner than remembered. */
export const deletedRangeRowsMin = 16;
const rangesMax = 16;
/** Rows removed in ascending order after which it is worth looking whether they leave an empty range. */
const runRows = 128;
/** Above every key, which has characters up to 0xff. */
const endOfTable = "\uffff";

interface DeletedRange {
  readonly from: ByteString;
  readonly to: ByteString;
}

export class DeletedRanges {
  /** Apart from each other; the one that grew last is at the end. */
  #ranges: DeletedRange[] = [];
  #runFrom: ByteString = "";
  #runTo: ByteString = "";
  #runRows = 0;

  get hasNone(): boolean {
    return this.#ranges.length === 0;
  }

  /** Where the first row at or behind `from` can be; undefined where there is none before `to`. */
  begin(from: ByteString, to: ByteString | undefined): ByteString | undefined {
    const found = this.#ranges.find((range) => range.from <= from && from < range.to);
    const start = found?.to ?? from;
    return start === endOfTable || (to !== undefined && start >= to) ? undefined : start;
  }

  /** Where the next range begins behind `from`; `to` if there is none before it. */
  end(from: ByteString, to: ByteString | undefined): ByteString | undefined {
    let end = to;
    for (const range of this.#ranges)
      if (range.from > from && (end === undefined || range.from < end)) end = range.from;
    return end;
  }

  /** Notes that there is no row in [from, to); no `to` means to the end. */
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
    this.#ranges = apart.slice(-rangesMax);
  }

  /** To be called for every row that is new. */
  add(key: ByteString): void {
    if (this.#ranges.length === 0) return;
    const at = this.#ranges.findIndex(({ from, to }) => from <= key && key < to);
    // Of the two parts the upper one stays: keys mostly come back in their order.
    if (at !== -1) this.#ranges[at] = { from: `${key}\0`, to: (this.#ranges[at] as DeletedRange).to };
  }

  /**
   * To be called for every row that was removed.
   * @returns Now and then, from where on up to this row there may be none left: who looks and notes it spares the next scan
   *   a long range at once.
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
