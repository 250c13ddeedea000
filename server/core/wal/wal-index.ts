// In-memory index of the WAL: its base position, the term of each entry and the frame that contains it. Updated as
// records are written, and rebuilt at startup by replaying them in the same order.
import { assert } from "../../../lib/assert.ts";
import type { Entry, EntryId, HardState, SnapshotMeta } from "../raft/types.ts";
import { emptyHardState } from "../raft/types.ts";
import type { LogRecord } from "./frame-codec.ts";

/** The location of a frame, and the range of its entries that later frames have not replaced. */
export interface FrameReference {
  readonly sequence: number;
  readonly offset: number;
  readonly length: number;
  readonly previousChecksum: number;
  readonly firstIndex: number;
  lastIndex: number;
}

interface TermRange {
  readonly firstIndex: number;
  readonly term: number;
}

export class WalIndex {
  #base: EntryId;
  #lastIndex: number;
  #terms: TermRange[] = [];
  readonly #frames: FrameReference[] = [];
  #hardState: HardState = emptyHardState;
  #snapshot: SnapshotMeta | undefined;

  constructor(base: EntryId) {
    this.#base = base;
    this.#lastIndex = base.index;
  }

  /** The position just before the first entry. */
  get base(): EntryId {
    return this.#base;
  }

  get lastIndex(): number {
    return this.#lastIndex;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  /** The snapshot of the most recent reset record. */
  get snapshot(): SnapshotMeta | undefined {
    return this.#snapshot;
  }

  /** Returns the term of the base or a later entry; undefined if `index` is out of range. */
  term(index: number): number | undefined {
    if (index === this.#base.index) return this.#base.term;
    if (index < this.#base.index || index > this.#lastIndex) return undefined;
    let low = 0;
    let high = this.#terms.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((this.#terms[middle] as TermRange).firstIndex <= index) low = middle;
      else high = middle - 1;
    }
    return this.#terms[low]?.term;
  }

  /** Returns the frame that contains an entry. */
  frameOf(index: number): FrameReference | undefined {
    let low = 0;
    let high = this.#frames.length - 1;
    while (low <= high) {
      const middle = (low + high) >>> 1;
      const frame = this.#frames[middle] as FrameReference;
      if (index < frame.firstIndex) high = middle - 1;
      else if (index > frame.lastIndex) low = middle + 1;
      else return frame;
    }
    return undefined;
  }

  /** Applies one record. An entry with an existing index truncates the log at that index. */
  addRecord(record: LogRecord): void {
    if (record.kind === "hard-state") this.#hardState = record.hardState;
    else if (record.kind === "entry") this.addEntry(record.entry);
    else this.addReset(record.snapshot);
  }

  setHardState(hardState: HardState): void {
    this.#hardState = hardState;
  }

  addEntry(entry: Entry): void {
    const { index, term } = entry;
    assert(
      index <= this.#lastIndex + 1,
      () => `entry ${index} leaves a gap after [${this.#base.index}, ${this.#lastIndex}]`,
    );
    if (index <= this.#base.index) {
      // The entry replaces one in a deleted segment. For example: segment 1 held entries 8 and 9, segment 2 holds 10
      // and then a new 8, and segment 1 was deleted later.
      this.#beginAfter({ index, term });
      return;
    }
    if (index <= this.#lastIndex) this.#truncateFrom(index);
    if (this.#terms.at(-1)?.term !== term) this.#terms.push({ firstIndex: index, term });
    this.#lastIndex = index;
  }

  addReset(snapshot: SnapshotMeta): void {
    this.#beginAfter({ index: snapshot.index, term: snapshot.term });
    this.#snapshot = snapshot;
  }

  #beginAfter(base: EntryId): void {
    this.#base = base;
    this.#lastIndex = base.index;
    this.#terms = [];
    this.#frames.length = 0;
  }

  #truncateFrom(index: number): void {
    while ((this.#terms.at(-1)?.firstIndex ?? 0) >= index) this.#terms.pop();
    while ((this.#frames.at(-1)?.firstIndex ?? 0) >= index) this.#frames.pop();
    const last = this.#frames.at(-1);
    if (last !== undefined && last.lastIndex >= index) last.lastIndex = index - 1;
  }

  /** Records the frame that contains the entries `firstIndex` to `lastIndex`. Frames must be added in order. */
  addFrame(frame: FrameReference): void {
    this.#frames.push(frame);
  }

  /** Removes the entries up to `index`. */
  dropTo(index: number): void {
    if (index <= this.#base.index) return;
    const term = this.term(index);
    assert(term !== undefined, () => `cannot drop entries up to ${index}: last index is ${this.#lastIndex}`);
    this.#base = { index, term };
    const first = this.#frames.findIndex((frame) => frame.lastIndex > index);
    this.#frames.splice(0, first === -1 ? this.#frames.length : first);
    let keepFrom = 0;
    while ((this.#terms[keepFrom + 1]?.firstIndex ?? Number.POSITIVE_INFINITY) <= index + 1) keepFrom++;
    this.#terms.splice(0, keepFrom);
    if (index === this.#lastIndex) this.#terms = [];
  }
}
