// What was handed to the log and is not on disk yet: frames, in the order of their writing. The first may be on its way to
// the disk, the last one collects.
import { type Entry, type EntryId, entrySizeBytes, type HardState, type SnapshotMeta } from "../raft/types.ts";
import { FrameEncoder } from "./frame-codec.ts";

const sizeHintBytes = 256 * 1024;
/** One is written while the next one collects. Making them anew each time would cost the collector more than the log. */
const sparesMax = 2;

export class UnwrittenFrame {
  readonly encoder = new FrameEncoder(sizeHintBytes);
  /** Its entries that later ones have not replaced: from `first` to `last`, or none when that is smaller. */
  first = 0;
  last = -1;
  /** The newest save that is complete with this frame. */
  saveId: number | undefined;
  /** The place after which the log goes on behind it. */
  endIndex = 0;
  endTerm = 0;

  get hasEntries(): boolean {
    return this.first <= this.last;
  }

  beginAfter(end: EntryId): void {
    this.encoder.clear();
    this.first = 0;
    this.last = -1;
    this.saveId = undefined;
    this.endIndex = end.index;
    this.endTerm = end.term;
  }

  addEntry(entry: Entry): void {
    this.encoder.addEntry(entry);
    if (!this.hasEntries) this.first = entry.index;
    this.last = entry.index;
    this.endIndex = entry.index;
    this.endTerm = entry.term;
  }

  addReset({ index, term, confState }: SnapshotMeta): void {
    this.encoder.addReset({ index, term, confState });
    this.endIndex = index;
    this.endTerm = term;
  }
}

export class UnwrittenFrames {
  readonly #bytesMax: number;
  readonly #frames: UnwrittenFrame[] = [];
  /** The last of them, unless it was taken. */
  #collecting: UnwrittenFrame | undefined;
  readonly #spares: UnwrittenFrame[] = [];
  #hardState: HardState | undefined;
  /** What the next frame follows when there is none. */
  #end: EntryId;

  /**
   * @param bytesMax No frame with more than one entry is larger.
   * @param end The place after which the log goes on.
   */
  constructor(bytesMax: number, end: EntryId) {
    this.#bytesMax = bytesMax;
    this.#end = end;
  }

  /** Of all frames, that on its way to the disk included. */
  get bytes(): number {
    return this.#frames.reduce((sum, { encoder }) => sum + encoder.length, 0);
  }

  addHardState(hardState: HardState): void {
    this.#hardState = hardState;
    this.open().encoder.addHardState(hardState);
  }

  /** The next entry, or one that replaces those from its index on. */
  addEntry(entry: Entry): void {
    let frame = this.open();
    if (frame.hasEntries && frame.encoder.length + entrySizeBytes(entry) > this.#bytesMax) {
      frame = this.#openNext();
      // Each frame has one: the files before it may go.
      if (this.#hardState !== undefined) frame.encoder.addHardState(this.#hardState);
    }
    if (entry.index <= frame.endIndex) this.#cutFrom(entry.index);
    frame.addEntry(entry);
  }

  /** The log begins anew after a snapshot. */
  addReset(snapshot: SnapshotMeta): void {
    this.#cutFrom(0);
    this.open().addReset(snapshot);
  }

  /** What was added since the save before is all of this one. */
  endSave(id: number): void {
    this.open().saveId = id;
  }

  #cutFrom(index: number): void {
    for (const frame of this.#frames) frame.last = Math.min(frame.last, index - 1);
  }

  /** The frame that collects. */
  open(): UnwrittenFrame {
    return this.#collecting ?? this.#openNext();
  }

  #openNext(): UnwrittenFrame {
    const before = this.#frames.at(-1);
    const frame = this.#spares.pop() ?? new UnwrittenFrame();
    frame.beginAfter(before === undefined ? this.#end : { index: before.endIndex, term: before.endTerm });
    this.#frames.push(frame);
    this.#collecting = frame;
    return frame;
  }

  /** The next one to write, which takes nothing more. It stays here until `onWritten`: later entries may replace its own. */
  take(): UnwrittenFrame | undefined {
    const frame = this.#frames[0];
    if (frame === this.#collecting) this.#collecting = undefined;
    return frame;
  }

  /** The frame that was taken is on disk. */
  onWritten(): void {
    const frame = this.#frames.shift() as UnwrittenFrame;
    this.#end = { index: frame.endIndex, term: frame.endTerm };
    // The room that one very large entry took is given back.
    const isWorthKeeping = this.#spares.length < sparesMax && frame.encoder.capacityBytes <= 2 * this.#bytesMax;
    if (isWorthKeeping) this.#spares.push(frame);
  }
}
