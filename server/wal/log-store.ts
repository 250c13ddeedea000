// The durable log: takes saves from raft in order, makes them durable in groups, and reads entries back for raft.
//
// While one frame is being synced, everything that arrives goes into the next: the number of syncs follows the disk,
// not the number of requests. One frame is in flight at a time; recovery relies on that (frame-codec.ts).
import { dirname } from "node:path";
import { assert } from "../lib/assert.ts";
import type { Clock } from "../lib/clock.ts";
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import type { Counter, Histogram, Metrics } from "../lib/metrics.ts";
import type { Random } from "../lib/random.ts";
import type { LogGap, LogReader } from "../raft/log-reader.ts";
import type { Save } from "../raft/ready.ts";
import { type Entry, type EntryId, entrySizeBytes, type HardState, type SnapshotMeta } from "../raft/types.ts";
import { EntryCache } from "./entry-cache.ts";
import { decodeRecords, frameAt, payloadOf } from "./frame-codec.ts";
import { LogError } from "./log-error.ts";
import type { FrameReference, LogIndex } from "./log-index.ts";
import { type OpenSegment, recoverLog } from "./recover.ts";
import { encodeSegmentHeader, segmentDataStart } from "./segment.ts";
import { SegmentPool } from "./segment-pool.ts";
import { type UnwrittenFrame, UnwrittenFrames } from "./write-queue.ts";

export interface LogStoreOptions {
  readonly disk: Disk;
  /** Created when it does not exist. Files with other names in it are left alone. */
  readonly folder: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Without it equal logs have equal bytes, and what clients store can be made to look like a part of the log. */
  readonly random?: Random;
  /** Where a log begins that has no files yet, and the hard state it begins with. */
  readonly bootstrap: { readonly base: EntryId; readonly hardState: HardState };
  /** Size of a file, 16 MiB by default. A larger frame gets a file of its own size. */
  readonly segmentBytes?: number;
  /**
   * What one sync makes durable at most, 4 MiB by default; an entry that is larger has a frame of its own. A follower that
   * is behind has a frame read whole for the part that it is sent.
   */
  readonly frameBytes?: number;
  /** Recent entries that are kept in memory for followers and for applying, 8 MiB by default. */
  readonly cacheBytes?: number;
  /** Called with the id of the newest save that is durable, in order. */
  readonly onSaved: (id: number) => void;
  /** Called once when the disk failed; the process must stop. */
  readonly onFailed: (error: LogError) => void;
}

const segmentBytesDefault = 16 * 1024 * 1024;
const frameBytesDefault = 4 * 1024 * 1024;
const cacheBytesDefault = 8 * 1024 * 1024;
/** More than the headers and padding of all frames that go into what is left of a file. */
const overheadBytes = 256;

export class LogStore implements LogReader {
  readonly #options: LogStoreOptions;
  readonly #pool: SegmentPool;
  readonly #index: LogIndex;
  readonly #segments: OpenSegment[];
  readonly #cache: EntryCache;
  readonly #syncSeconds: Histogram;
  readonly #writtenBytes: Counter;
  readonly #unwritten: UnwrittenFrames;
  /** The frame that was read last: a follower that is behind is sent it in parts. */
  #lastRead: { readonly reference: FrameReference; readonly entries: readonly Entry[] } | undefined;
  /** The place after which the log went on, in the order of writing, behind what is written. */
  #writtenEnd: EntryId;
  #offset: number;
  #checksum: number;
  #writing: Promise<void> | undefined;
  /** Files that go, one after the other in the order of their making, whoever gave them up. */
  #removing: Promise<void> = Promise.resolve();
  #state: "open" | "failed" | "closed" = "open";

  private constructor(
    options: LogStoreOptions,
    pool: SegmentPool,
    index: LogIndex,
    segments: OpenSegment[],
    end: { readonly offset: number; readonly checksum: number },
  ) {
    this.#options = options;
    this.#pool = pool;
    this.#index = index;
    this.#segments = segments;
    this.#offset = end.offset;
    this.#checksum = end.checksum;
    this.#cache = new EntryCache(options.cacheBytes ?? cacheBytesDefault, index.lastIndex + 1);
    this.#writtenEnd = { index: index.lastIndex, term: index.term(index.lastIndex) ?? 0 };
    this.#unwritten = new UnwrittenFrames(options.frameBytes ?? frameBytesDefault, this.#writtenEnd);
    this.#syncSeconds = options.metrics.histogram("etcd_disk_wal_fsync_duration_seconds");
    this.#writtenBytes = options.metrics.counter("etcd_disk_wal_write_bytes_total");
  }

  /** @throws LogError `corrupt`; nothing was changed then. `io` when there is no room for the first file. */
  static async open(options: LogStoreOptions): Promise<LogStore> {
    const { disk, folder, logger } = options;
    disk.makeDir(folder);
    // What is durable in a folder whose own name is not, is not durable.
    await disk.syncDir(dirname(folder));
    const recovered = recoverLog(disk, folder, options.bootstrap);
    const segments = [...recovered.segments];
    const last = segments.at(-1);
    if (last !== undefined && recovered.tornBytes > 0) {
      logger.log("warn", "zeroing a torn write at the end of the log", {
        path: last.path,
        offset: recovered.endOffset,
      });
      await last.file.writeDurably(Buffer.alloc(recovered.tornBytes), recovered.endOffset);
    }
    // The previous process may have stopped between renaming a segment and the fsync of this directory.
    if (last !== undefined) await disk.syncDir(folder);
    const pool = new SegmentPool({ ...options, segmentBytes: options.segmentBytes ?? segmentBytesDefault });
    const end = { offset: recovered.endOffset, checksum: recovered.lastChecksum };
    const store = new LogStore(options, pool, recovered.index, segments, end);
    if (last === undefined) {
      await pool.makeFirst();
      await store.#roll(0);
    }
    pool.prepare();
    return store;
  }

  /** What raft must not forget, as last saved. */
  get hardState(): HardState {
    return this.#index.hardState;
  }

  /** The snapshot that the log last began anew with, if it ever did. */
  get resetSnapshot(): SnapshotMeta | undefined {
    return this.#index.snapshot;
  }

  /** The next file cannot be made, because the disk is full. */
  get isShort(): boolean {
    return this.#pool.isShort;
  }

  /** The next file cannot be made, or a write is waiting for free space. */
  get isOutOfSpace(): boolean {
    return this.#pool.isOutOfSpace;
  }

  /**
   * Bytes of entries that surely find room. When the next file cannot be made because the disk is full, only what is
   * left of the current one remains; whoever proposes must stay within it and keep some for what frees space.
   */
  get roomBytes(): number {
    if (!this.#pool.isShort) return Number.MAX_SAFE_INTEGER;
    return Math.max(0, this.#pool.segmentBytes - this.#offset - this.#unwritten.bytes - overheadBytes);
  }

  /**
   * Adds entries that count as committed, with all that stand before them, whoever else has them. Either all are there
   * after a crash or none. Only before the first save.
   */
  async appendCommitted(entries: readonly Entry[]): Promise<void> {
    assert(this.#unwritten.bytes === 0, "an addition to a log that is in use");
    const last = entries.at(-1);
    if (last === undefined) return;
    const hardState = { term: last.term, vote: undefined, commit: last.index };
    const frame = this.#unwritten.open();
    frame.encoder.addHardState(hardState);
    this.#index.setHardState(hardState);
    for (const entry of entries) {
      frame.addEntry(entry);
      this.#index.addEntry(entry);
      this.#cache.add(entry);
    }
    await this.#writeFrames();
  }

  /** Takes a save. It and all before it are durable once `onSaved` was called with its id. */
  save(save: Save): void {
    assert(this.#state !== "closed", "a save for a closed log");
    this.#index.setHardState(save.hardState);
    this.#unwritten.addHardState(save.hardState);
    if (save.snapshot !== undefined) this.#reset(save.snapshot);
    for (const entry of save.entries) {
      this.#unwritten.addEntry(entry);
      this.#index.addEntry(entry);
      this.#cache.add(entry);
    }
    this.#unwritten.endSave(save.id);
    this.#startWriting();
  }

  #reset(snapshot: SnapshotMeta): void {
    this.#unwritten.addReset(snapshot);
    this.#index.addReset(snapshot);
    this.#cache.reset(snapshot.index + 1);
  }

  #startWriting(): void {
    if (this.#writing !== undefined || this.#state === "failed") return;
    this.#writing = this.#writeFrames().catch((cause) => {
      this.#writing = undefined;
      // Nobody was told that what still waited for room is durable.
      if (this.#state === "closed") return;
      this.#state = "failed";
      this.#options.onFailed(new LogError("io", `cannot write the log: ${(cause as Error).message}`, { cause }));
    });
  }

  async #writeFrames(): Promise<void> {
    for (let frame = this.#unwritten.take(); frame !== undefined; frame = this.#unwritten.take()) {
      await this.#writeFrame(frame);
      const { saveId } = frame;
      this.#unwritten.onWritten();
      if (saveId !== undefined) this.#options.onSaved(saveId);
    }
    // In the same breath as the last look: a save that comes any later has to begin anew.
    this.#writing = undefined;
  }

  async #writeFrame(frame: UnwrittenFrame): Promise<void> {
    // Rolling changes the checksum's seed only through the file's header, which repeats it.
    const { encoder } = frame;
    if (this.#offset + encoder.length + segmentDataStart > this.#pool.segmentBytes && this.#offset > segmentDataStart) {
      await this.#roll(encoder.length);
    }
    const previousChecksum = this.#checksum;
    const segment = this.#segments.at(-1) as OpenSegment;
    const offset = this.#offset;
    const { bytes, checksum } = encoder.finish({ previousChecksum, offset, salt: segment.header.salt });
    const startedMs = this.#options.clock.nowMs();
    // The same bytes in the same place do no harm. Any failure but a full disk is final.
    await this.#pool.whenThereIsRoom(segment.path, () => segment.file.writeDurably(bytes, offset));
    this.#syncSeconds.observe((this.#options.clock.nowMs() - startedMs) / 1000);
    this.#writtenBytes.add(bytes.length);
    this.#offset += bytes.length;
    this.#checksum = checksum;
    const { sequence } = segment.header;
    // Later saves may have cut entries of this frame off again while it was written, and none of theirs are in it.
    const { first: firstIndex, last: lastIndex, endIndex, endTerm } = frame;
    this.#writtenEnd = { index: endIndex, term: endTerm };
    if (firstIndex <= lastIndex) {
      this.#index.addFrame({ sequence, offset, length: bytes.length, previousChecksum, firstIndex, lastIndex });
    }
  }

  /** Goes on in a new file. */
  async #roll(frameBytes: number): Promise<void> {
    const before = this.#segments.at(-1);
    const sequence = (before?.header.sequence ?? 0) + 1;
    // The index is ahead: entries that wait for this file are in it already, and may have cut off what is written.
    const salt = this.#options.random?.below(2 ** 32) ?? 0;
    const header = { sequence, previous: this.#writtenEnd, previousChecksum: this.#checksum, salt };
    const segment = await this.#pool.take(encodeSegmentHeader(header), sequence, frameBytes + 2 * segmentDataStart);
    before?.file.retire(before.path);
    this.#segments.push({ header, ...segment });
    this.#offset = segmentDataStart;
    this.#pool.prepare();
  }

  firstIndex(): number {
    return this.#index.base.index + 1;
  }

  lastIndex(): number {
    return this.#index.lastIndex;
  }

  term(index: number): number | LogGap {
    return this.#index.term(index) ?? (index < this.#index.base.index ? "compacted" : "unavailable");
  }

  entries(low: number, high: number, bytesMax: number): readonly Entry[] | LogGap {
    if (low <= this.#index.base.index) return "compacted";
    if (this.#cache.holds(low)) return this.#cache.slice(low, high, bytesMax);
    const found: Entry[] = [];
    let bytes = 0;
    for (let index = low; index < high; ) {
      const frame = this.#index.frameOf(index);
      if (frame === undefined) break;
      const before = index;
      for (const entry of this.#entriesIn(frame)) {
        if (entry.index !== index || index >= high || index > frame.lastIndex) continue;
        bytes += entrySizeBytes(entry);
        if (found.length > 0 && bytes > bytesMax) return found;
        found.push(entry);
        index++;
      }
      assert(index > before, () => `entry ${before} is not in the frame that is said to hold it`);
    }
    return found.length > 0 ? found : "unavailable";
  }

  #entriesIn(reference: FrameReference): readonly Entry[] {
    if (this.#lastRead?.reference === reference) return this.#lastRead.entries;
    const entries = this.#readFrame(reference);
    // One of a single entry is not read in parts, and may be large.
    this.#lastRead = entries.length > 1 ? { reference, entries } : undefined;
    return entries;
  }

  /** Entries of a frame, without those that others in it have replaced. */
  #readFrame(reference: FrameReference): readonly Entry[] {
    const segment = this.#segments.find(({ header }) => header.sequence === reference.sequence);
    assert(segment !== undefined, () => `no segment ${reference.sequence} for entry ${reference.firstIndex}`);
    const bytes = segment.file.read(reference.offset, reference.length);
    const frame = frameAt(bytes, 0, segment.header.salt, reference.offset);
    if (frame.kind !== "valid" || frame.previousChecksum !== reference.previousChecksum) {
      throw new LogError(
        "corrupt",
        `${segment.path}: the frame at byte ${reference.offset} was damaged since it was written`,
      );
    }
    const entries: Entry[] = [];
    for (const record of decodeRecords(payloadOf(bytes, frame))) {
      if (record.kind === "reset") entries.length = 0;
      if (record.kind !== "entry") continue;
      while ((entries.at(-1)?.index ?? 0) >= record.entry.index) entries.pop();
      entries.push(record.entry);
    }
    return entries;
  }

  /** Entries up to `index` will hardly be asked for again: they need not be kept in memory. On disk they stay. */
  forget(index: number): void {
    this.#cache.forget(index);
  }

  /** Snapshots are the replica's; the log has none of its own. */
  snapshot(): undefined {
    return undefined;
  }

  /**
   * Gives files up whose entries are all at or below `index`. The caller has their effect on disk elsewhere. Some
   * entries at or below `index` stay, since files go whole. Resolves when the files are gone; those of a log that is
   * closed before their turn has come stay.
   * @param held Of these files, those with entries after `neededAfter` stay as well, the newest first, as long as
   *   together they are no larger than `heldBytesMax`.
   */
  release(index: number, held?: { readonly neededAfter: number; readonly heldBytesMax: number }): Promise<void> {
    const lastOf = (position: number): number =>
      this.#segments[position + 1]?.header.previous.index ?? Number.POSITIVE_INFINITY;
    let count = 0;
    while (lastOf(count) <= index) count++;
    let heldBytes = 0;
    while (held !== undefined && count > 0 && lastOf(count - 1) > held.neededAfter) {
      heldBytes += (this.#segments[count - 1] as OpenSegment).file.sizeBytes();
      if (heldBytes > held.heldBytesMax) break;
      count--;
    }
    if (count > 0) {
      const gone = this.#segments.splice(0, count);
      this.#index.dropTo((this.#segments[0] as OpenSegment).header.previous.index);
      // A second release must not overtake a first one: a gap between the files that a crash leaves is damage.
      this.#removing = this.#removing.then(() => this.#remove(gone));
    }
    return this.#removing;
  }

  async #remove(segments: readonly OpenSegment[]): Promise<void> {
    for (const segment of segments) {
      await segment.file.close();
      if (this.#state === "closed") continue;
      this.#options.disk.remove(segment.path);
      // One by one, oldest first: two names that are not yet synced might go in either order, and leave a gap.
      await this.#options.disk.syncDir(this.#options.folder);
    }
  }

  /** Waits for what was saved to be durable, unless the disk has no room for it, and ends. Twice is fine. */
  async close(): Promise<void> {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#pool.stopWaiting();
    await this.#writing;
    // Whoever gave the files up hears of a failure.
    await this.#removing.catch(() => undefined);
    await this.#pool.close();
    for (const segment of this.#segments) await segment.file.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
