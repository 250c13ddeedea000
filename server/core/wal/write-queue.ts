// The queue of frames that have yet to be written to the WAL. The first may be in flight, and the last one collects new
// records.
import { type Entry, type EntryId, entrySizeBytes, type HardState, type SnapshotMeta } from "../raft/types.ts";
import { FrameEncoder } from "./frame-codec.ts";

const sizeHintBytes = 256 * 1024;
/**
 * Frames kept for reuse: one is written while the next one fills. Reallocating them would cost more GC time than the
 * write.
 */
const maxSpares = 2;

export class QueuedFrame {
  readonly encoder = new FrameEncoder(sizeHintBytes);
  /** The range of this frame's entries that have not been replaced. Empty if `last` is less than `first`. */
  first = 0;
  last = -1;
  /** The latest save that this frame completes. */
  saveId: number | undefined;
  /** The last log position after this frame. */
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

export class WriteQueue {
  readonly #maxBytes: number;
  readonly #frames: QueuedFrame[] = [];
  /** The last frame, while it still accepts records. */
  #collecting: QueuedFrame | undefined;
  readonly #spares: QueuedFrame[] = [];
  #hardState: HardState | undefined;
  /** The last log position when the queue is empty. */
  #end: EntryId;

  /**
   * @param maxBytes Maximum size of a frame with more than one entry.
   * @param end The current last log position.
   */
  constructor(maxBytes: number, end: EntryId) {
    this.#maxBytes = maxBytes;
    this.#end = end;
  }

  /** Total size of all queued frames, including the one in flight. */
  get bytes(): number {
    return this.#frames.reduce((sum, { encoder }) => sum + encoder.length, 0);
  }

  addHardState(hardState: HardState): void {
    this.#hardState = hardState;
    this.open().encoder.addHardState(hardState);
  }

  /** Appends an entry, replacing any queued entries from its index on. */
  addEntry(entry: Entry): void {
    let frame = this.open();
    if (frame.hasEntries && frame.encoder.length + entrySizeBytes(entry) > this.#maxBytes) {
      frame = this.#openNext();
      // Every frame needs a hard state, because earlier segments may be deleted.
      if (this.#hardState !== undefined) frame.encoder.addHardState(this.#hardState);
    }
    if (entry.index <= frame.endIndex) this.#dropFrom(entry.index);
    frame.addEntry(entry);
  }

  /** Appends a reset record, which restarts the log after a snapshot. */
  addReset(snapshot: SnapshotMeta): void {
    this.#dropFrom(0);
    this.open().addReset(snapshot);
  }

  /** Marks the end of the records of save `id`. */
  endSave(id: number): void {
    this.open().saveId = id;
  }

  #dropFrom(index: number): void {
    for (const frame of this.#frames) frame.last = Math.min(frame.last, index - 1);
  }

  /** Returns the frame that accepts new records, creating it if necessary. */
  open(): QueuedFrame {
    return this.#collecting ?? this.#openNext();
  }

  #openNext(): QueuedFrame {
    const before = this.#frames.at(-1);
    const frame = this.#spares.pop() ?? new QueuedFrame();
    frame.beginAfter(before === undefined ? this.#end : { index: before.endIndex, term: before.endTerm });
    this.#frames.push(frame);
    this.#collecting = frame;
    return frame;
  }

  /**
   * Seals and returns the next frame to write. It stays queued until `onWritten`, because later entries may replace its
   * own.
   */
  take(): QueuedFrame | undefined {
    const frame = this.#frames[0];
    if (frame === this.#collecting) this.#collecting = undefined;
    return frame;
  }

  /** Dequeues the frame returned by `take`, which is now durable. */
  onWritten(): void {
    const frame = this.#frames.shift() as QueuedFrame;
    this.#end = { index: frame.endIndex, term: frame.endTerm };
    // Do not keep a buffer that grew for a very large entry.
    const isReusable = this.#spares.length < maxSpares && frame.encoder.capacityBytes <= 2 * this.#maxBytes;
    if (isReusable) this.#spares.push(frame);
  }
}
