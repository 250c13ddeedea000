// The write-ahead log: persists Raft's saves in order with group commit, and reads entries back.
//
// Saves that arrive during an fsync are batched into the next frame, so the fsync rate depends on the disk and not on
// the request rate. Only one frame is in flight at a time, which recovery relies on (frame-codec.ts).
import { dirname } from "node:path";
import { assert } from "../../../lib/assert.ts";
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Counter, Histogram, Metrics } from "../../../lib/metrics.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { LogGap, LogReader } from "../raft/log-reader.ts";
import type { Save } from "../raft/ready.ts";
import { type Entry, type EntryId, entrySizeBytes, type HardState, type SnapshotMeta } from "../raft/types.ts";
import { EntryCache } from "./entry-cache.ts";
import { decodeRecords, frameAt, payloadOf } from "./frame-codec.ts";
import { type OpenSegment, recoverWal } from "./recover.ts";
import { encodeSegmentHeader, markSuccessor, segmentDataStart } from "./segment.ts";
import { SegmentPool } from "./segment-pool.ts";
import { WalError } from "./wal-error.ts";
import type { FrameReference, WalIndex } from "./wal-index.ts";
import { type QueuedFrame, WriteQueue } from "./write-queue.ts";

export interface WalOptions {
  readonly disk: Disk;
  /** Created if it does not exist. Unrelated files in it are ignored. */
  readonly dir: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  /**
   * Source of segment salts. Without it the WAL is deterministic, and client data could be crafted to look like a
   * frame.
   */
  readonly random?: SeededRandom;
  /** The base position and hard state of a new WAL. */
  readonly bootstrap: { readonly base: EntryId; readonly hardState: HardState };
  /** Segment size. A segment is extended to fit a larger frame. Default: 16 MiB. */
  readonly segmentBytes?: number;
  /**
   * Maximum frame size; a larger entry gets its own frame. Frames are read whole, even if a lagging follower needs only
   * part of one. Default: 4 MiB.
   */
  readonly frameBytes?: number;
  /** Size of the cache of recent entries. Default: 8 MiB. */
  readonly cacheBytes?: number;
  /** Called in order with the ID of the latest durable save. */
  readonly onSaved: (id: number) => void;
  /** Called once if a write fails. The process must exit. */
  readonly onFailed: (error: WalError) => void;
}

/** Part of the stored format: recovery takes a shorter segment for a truncated one. */
const segmentBytesDefault = 16 * 1024 * 1024;
const frameBytesDefault = 4 * 1024 * 1024;
const cacheBytesDefault = 8 * 1024 * 1024;
/** Upper bound for the headers and padding of the frames that fit in the rest of a segment. */
const overheadBytes = 256;

export class Wal implements LogReader {
  readonly #options: WalOptions;
  readonly #pool: SegmentPool;
  readonly #index: WalIndex;
  readonly #segments: OpenSegment[];
  readonly #cache: EntryCache;
  readonly #syncSeconds: Histogram;
  readonly #writtenBytes: Counter;
  readonly #unwritten: WriteQueue;
  /** The most recently read frame, cached because a lagging follower reads it in several parts. */
  #lastRead: { readonly reference: FrameReference; readonly entries: readonly Entry[] } | undefined;
  /** The last log position in the frames written so far. */
  #writtenEnd: EntryId;
  #offset: number;
  #checksum: number;
  #writing: Promise<void> | undefined;
  /** Serializes segment deletions across calls to `release`, oldest segment first. */
  #removing: Promise<void> = Promise.resolve();
  #state: "open" | "failed" | "closed" = "open";

  private constructor(
    options: WalOptions,
    pool: SegmentPool,
    index: WalIndex,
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
    this.#unwritten = new WriteQueue(options.frameBytes ?? frameBytesDefault, this.#writtenEnd);
    this.#syncSeconds = options.metrics.histogram("etcd_disk_wal_fsync_duration_seconds");
    this.#writtenBytes = options.metrics.counter("etcd_disk_wal_write_bytes_total");
  }

  /**
   * Opens or creates a WAL and recovers its contents.
   *
   * @throws WalError `corrupt`, in which case nothing was modified, or `io` if the first segment cannot be created.
   */
  static async open(options: WalOptions): Promise<Wal> {
    const { disk, dir, logger, clock, segmentBytes = segmentBytesDefault } = options;
    disk.makeDir(dir);
    // Files are durable only if their directory's own entry is durable.
    await disk.syncDir(dirname(dir));
    const recovered = recoverWal(disk, dir, segmentBytes, options.bootstrap);
    const segments = [...recovered.segments];
    const last = segments.at(-1);
    if (last !== undefined && recovered.tornBytes > 0) {
      logger.log("warn", "zeroing a torn write at the end of the WAL", {
        path: last.path,
        offset: recovered.endOffset,
      });
      await last.file.writeDurably(Buffer.alloc(recovered.tornBytes), recovered.endOffset);
    }
    // The previous process may have stopped between renaming a segment and the fsync of this directory.
    if (last !== undefined) await disk.syncDir(dir);
    const pool = new SegmentPool({ disk, dir, clock, logger: options.logger, segmentBytes });
    const end = { offset: recovered.endOffset, checksum: recovered.lastChecksum };
    const store = new Wal(options, pool, recovered.index, segments, end);
    if (last === undefined) {
      await pool.makeFirst();
      await store.#roll(0);
    }
    pool.prepare();
    return store;
  }

  /** The most recently saved hard state. */
  get hardState(): HardState {
    return this.#index.hardState;
  }

  /** The snapshot of the most recent reset, if any. */
  get resetSnapshot(): SnapshotMeta | undefined {
    return this.#index.snapshot;
  }

  /** Whether the next segment cannot be preallocated because the disk is full. */
  get isShort(): boolean {
    return this.#pool.isShort;
  }

  /** Whether the next segment cannot be preallocated, or a write is waiting for free space. */
  get isOutOfSpace(): boolean {
    return this.#pool.isOutOfSpace;
  }

  /**
   * Bytes of entries that are guaranteed to fit. If the next segment cannot be preallocated, this is the rest of the
   * current one. Proposals must stay within it, and leave a reserve for commands that free space.
   */
  get freeBytes(): number {
    if (!this.#pool.isShort) return Number.MAX_SAFE_INTEGER;
    return Math.max(0, this.#pool.segmentBytes - this.#offset - this.#unwritten.bytes - overheadBytes);
  }

  /**
   * Atomically appends entries and marks them and all earlier ones as committed, without a quorum. Must be called
   * before the first save.
   */
  async appendCommitted(entries: readonly Entry[]): Promise<void> {
    assert(this.#unwritten.bytes === 0, "appendCommitted called while saves are pending");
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

  /** Queues a save. It and all earlier saves are durable once `onSaved` is called with its ID. */
  save(save: Save): void {
    assert(this.#state !== "closed", "save called on a closed WAL");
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
      // The WAL was closed while writes were waiting for free space. They were never acknowledged.
      if (this.#state === "closed") return;
      this.#state = "failed";
      this.#options.onFailed(new WalError("io", `failed to write the WAL: ${(cause as Error).message}`, { cause }));
    });
  }

  async #writeFrames(): Promise<void> {
    for (let frame = this.#unwritten.take(); frame !== undefined; frame = this.#unwritten.take()) {
      await this.#writeFrame(frame);
      const { saveId } = frame;
      this.#unwritten.onWritten();
      if (saveId !== undefined) this.#options.onSaved(saveId);
    }
    // Clear this synchronously after the last check of the queue, so that any later save starts a new write loop.
    this.#writing = undefined;
  }

  async #writeFrame(frame: QueuedFrame): Promise<void> {
    // The checksum chain continues across segments: the new segment's header repeats the last checksum.
    const { encoder } = frame;
    if (this.#offset + encoder.length + segmentDataStart > this.#pool.segmentBytes && this.#offset > segmentDataStart) {
      await this.#roll(encoder.length);
    }
    const previousChecksum = this.#checksum;
    const segment = this.#segments.at(-1) as OpenSegment;
    const offset = this.#offset;
    const { bytes, checksum } = encoder.finish({ previousChecksum, offset, salt: segment.header.salt });
    const startedMs = this.#options.clock.nowMs();
    // Retrying after ENOSPC is safe, because it writes the same bytes at the same offset. Any other error is fatal.
    await this.#pool.retryWhileFull(segment.path, () => segment.file.writeDurably(bytes, offset));
    this.#syncSeconds.observe((this.#options.clock.nowMs() - startedMs) / 1000);
    this.#writtenBytes.add(bytes.length);
    this.#offset += bytes.length;
    this.#checksum = checksum;
    const { sequence } = segment.header;
    // Read these after the write: later saves may have truncated entries of this frame in the meantime.
    const { first: firstIndex, last: lastIndex, endIndex, endTerm } = frame;
    this.#writtenEnd = { index: endIndex, term: endTerm };
    if (firstIndex <= lastIndex) {
      this.#index.addFrame({ sequence, offset, length: bytes.length, previousChecksum, firstIndex, lastIndex });
    }
  }

  /** Switches to a new segment. */
  async #roll(frameBytes: number): Promise<void> {
    const before = this.#segments.at(-1);
    const sequence = (before?.header.sequence ?? 0) + 1;
    // Use `#writtenEnd`, not the index, which already reflects queued entries and their truncations.
    const salt = this.#options.random?.below(2 ** 32) ?? 0;
    const header = { sequence, previous: this.#writtenEnd, previousChecksum: this.#checksum, salt };
    const segment = await this.#pool.take(encodeSegmentHeader(header), sequence, frameBytes + 2 * segmentDataStart);
    if (before !== undefined) {
      await this.#pool.retryWhileFull(before.path, () => markSuccessor(before.file));
      before.file.retire(before.path);
    }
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

  entries(low: number, high: number, maxBytes: number, maxReads = Infinity): readonly Entry[] | LogGap {
    if (low <= this.#index.base.index) return "compacted";
    if (this.#cache.holds(low)) return this.#cache.slice(low, high, maxBytes);
    const found: Entry[] = [];
    let bytes = 0;
    for (let index = low, reads = 0; index < high && reads < maxReads; reads++) {
      const frame = this.#index.frameOf(index);
      if (frame === undefined) break;
      const before = index;
      for (const entry of this.#entriesIn(frame)) {
        if (entry.index !== index || index >= high || index > frame.lastIndex) continue;
        bytes += entrySizeBytes(entry);
        if (found.length > 0 && bytes > maxBytes) return found;
        found.push(entry);
        index++;
      }
      assert(index > before, () => `entry ${before} is missing from its indexed frame`);
    }
    return found.length > 0 ? found : "unavailable";
  }

  #entriesIn(reference: FrameReference): readonly Entry[] {
    if (this.#lastRead?.reference === reference) return this.#lastRead.entries;
    const entries = this.#readFrame(reference);
    // Do not cache a frame with a single entry: it is read only once, and may be large.
    this.#lastRead = entries.length > 1 ? { reference, entries } : undefined;
    return entries;
  }

  /** Reads a frame's entries, omitting those that later records in the same frame replace. */
  #readFrame(reference: FrameReference): readonly Entry[] {
    const segment = this.#segments.find(({ header }) => header.sequence === reference.sequence);
    assert(segment !== undefined, () => `segment ${reference.sequence} of entry ${reference.firstIndex} not found`);
    const bytes = segment.file.read(reference.offset, reference.length);
    const frame = frameAt(bytes, 0, segment.header.salt, reference.offset);
    if (frame.kind !== "valid" || frame.previousChecksum !== reference.previousChecksum) {
      throw new WalError("corrupt", `${segment.path}: corrupt frame at byte ${reference.offset}`);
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

  /** Evicts entries up to `index` from the cache. They remain on disk. */
  forget(index: number): void {
    this.#cache.forget(index);
  }

  /** The WAL stores no snapshots; the replica provides them. */
  snapshot(): undefined {
    return undefined;
  }

  /**
   * Deletes the segments that contain only entries up to `index`, whose effects must be durable in the store. Segments
   * are deleted whole, so some of those entries remain. Resolves when the deletions are done; closing the WAL cancels
   * those that have not started.
   *
   * @param held Also retains segments with entries after `neededAfter`, newest first, up to a total of `maxHeldBytes`.
   */
  release(index: number, held?: { readonly neededAfter: number; readonly maxHeldBytes: number }): Promise<void> {
    const lastOf = (position: number): number =>
      this.#segments[position + 1]?.header.previous.index ?? Number.POSITIVE_INFINITY;
    let count = 0;
    while (lastOf(count) <= index) count++;
    let heldBytes = 0;
    while (held !== undefined && count > 0 && lastOf(count - 1) > held.neededAfter) {
      heldBytes += (this.#segments[count - 1] as OpenSegment).file.sizeBytes();
      if (heldBytes > held.maxHeldBytes) break;
      count--;
    }
    if (count > 0) {
      const gone = this.#segments.splice(0, count);
      this.#index.dropTo((this.#segments[0] as OpenSegment).header.previous.index);
      // Deletions must stay in order: after a crash, a gap between segments would look like corruption.
      this.#removing = this.#removing.then(() => this.#remove(gone));
    }
    return this.#removing;
  }

  async #remove(segments: readonly OpenSegment[]): Promise<void> {
    for (const segment of segments) {
      await segment.file.close();
      if (this.#state === "closed") continue;
      this.#options.disk.remove(segment.path);
      // Fsync after each deletion. Otherwise a crash could persist them out of order and leave a gap.
      await this.#options.disk.syncDir(this.#options.dir);
    }
  }

  /** Waits until all saves are durable, unless the disk is full, and closes the files. Idempotent. */
  async close(): Promise<void> {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#pool.stopWaiting();
    await this.#writing;
    // The error is reported to the caller of `release`.
    await this.#removing.catch(() => undefined);
    await this.#pool.close();
    for (const segment of this.#segments) await segment.file.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
