// Where a table has no rows left, although removed ones still lie in memory and in the store below, to be stepped over one
// by one. After a deletion of many keys every look at their range would do so; it goes on behind the stretch instead.
import type { ByteString } from "../lib/byte-string.ts";

/** Fewer removed rows than this are stepped over sooner than remembered. */
export const stretchRowsMin = 16;
const stretchesMax = 16;
/** Rows removed in ascending order after which it is worth looking whether they leave an empty stretch. */
const trailRows = 128;
/** Above every key, which has characters up to 0xff. */
const endOfTable = "\uffff";

interface Stretch {
  readonly from: ByteString;
  readonly to: ByteString;
}

export class EmptyStretches {
  /** Apart from each other; the one that grew last is at the end. */
  #stretches: Stretch[] = [];
  #trailFrom: ByteString = "";
  #trailTo: ByteString = "";
  #trailRows = 0;

  get hasNone(): boolean {
    return this.#stretches.length === 0;
  }

  /** Where the first row at or behind `from` can be; undefined where there is none before `to`. */
  begin(from: ByteString, to: ByteString | undefined): ByteString | undefined {
    const found = this.#stretches.find((stretch) => stretch.from <= from && from < stretch.to);
    const start = found?.to ?? from;
    return start === endOfTable || (to !== undefined && start >= to) ? undefined : start;
  }

  /** Where the next stretch begins behind `from`; `to` if there is none before it. */
  end(from: ByteString, to: ByteString | undefined): ByteString | undefined {
    let end = to;
    for (const stretch of this.#stretches)
      if (stretch.from > from && (end === undefined || stretch.from < end)) end = stretch.from;
    return end;
  }

  /** Notes that there is no row in [from, to); no `to` means to the end. */
  note(from: ByteString, to: ByteString | undefined): void {
    let joined: Stretch = { from, to: to ?? endOfTable };
    const apart = this.#stretches.filter((stretch) => {
      if (stretch.to < joined.from || joined.to < stretch.from) return true;
      joined = {
        from: stretch.from < joined.from ? stretch.from : joined.from,
        to: stretch.to > joined.to ? stretch.to : joined.to,
      };
      return false;
    });
    apart.push(joined);
    this.#stretches = apart.slice(-stretchesMax);
  }

  /** To be called for every row that is new. */
  add(key: ByteString): void {
    if (this.#stretches.length === 0) return;
    const at = this.#stretches.findIndex(({ from, to }) => from <= key && key < to);
    // Of the two parts the upper one stays: keys mostly come back in their order.
    if (at !== -1) this.#stretches[at] = { from: `${key}\0`, to: (this.#stretches[at] as Stretch).to };
  }

  /**
   * To be called for every row that was removed.
   * @returns Now and then, from where on up to this row there may be none left: who looks and notes it spares the next scan
   *   a long stretch at once.
   */
  remove(key: ByteString): ByteString | undefined {
    if (this.#trailRows === 0 || key <= this.#trailTo) {
      this.#trailRows = 0;
      this.#trailFrom = key;
    }
    this.#trailTo = key;
    if (++this.#trailRows < trailRows) return undefined;
    const from = this.#trailFrom;
    this.#trailFrom = key;
    this.#trailRows = 1;
    return from;
  }

  clear(): void {
    this.#stretches = [];
    this.#trailRows = 0;
  }
}
