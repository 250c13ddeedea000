// Delivers events to watchers. Synced watchers receive each new revision directly; unsynced watchers replay history
// until they catch up. A watcher that needs a compacted revision is cancelled with the compact revision, so events are
// never silently skipped.
import { assert } from "../lib/assert.ts";
import { MemoryBudget } from "../lib/memory-budget.ts";
import { isEmptyRange, rangeIncludes } from "../state/key-range.ts";
import type { Event, EventBatch } from "../state/mvcc/events.ts";
import { ChunkedReplay, type WatcherGroup } from "./chunked-replay.ts";
import {
  type Offer,
  QueueMemory,
  Watcher,
  type WatcherOptions,
  type WatchLimits,
  WatchStream,
  watchLimitsDefault,
} from "./watch-stream.ts";
import { WatchedBatch, type WatchSource } from "./watched-batch.ts";
import { sizeOfWatcher, WatcherIndex } from "./watcher-index.ts";

export interface WatchCreate extends WatcherOptions {
  /** The first revision to deliver; 0 for the next one. */
  readonly startRevision: number;
  /** 0 to assign an ID automatically. */
  readonly watchId: bigint;
}

export interface WatchCounts {
  readonly streams: number;
  readonly watchers: number;
  /** The number of unsynced and blocked watchers. */
  readonly slowWatchers: number;
  /** The size of all queued events, in bytes. */
  readonly queuedBytes: number;
}

/** Cancel reasons sent to clients. The first four match etcd's texts. */
const emptyRangeReason = "mvcc: watcher range is empty";
const duplicateIdReason = "mvcc: duplicate watch ID provided on the WatchStream";
const negativeRevisionReason = "etcdserver: mvcc: required revision has been compacted";
const tooManyRequestsReason = "etcdserver: too many requests";
const tooLargeReason = "etcdserver: the events of one revision exceed the member's memory budget";

/**
 * The event indexes for a single-event batch. Sharing one array lets `WatchedBatch` reuse its encoding for all
 * watchers.
 */
const firstOnly: readonly number[] = [0];

export class WatchHub {
  readonly #source: WatchSource;
  readonly #onWork: () => void;
  readonly #limits: WatchLimits;
  readonly #streams = new Set<WatchStream>();
  readonly #synced = new WatcherIndex();
  readonly #unsynced = new Set<Watcher>();
  /** Watchers that became unsynced because of a large revision, and the pin that protects them from compaction. */
  #displaced: { readonly floor: number; release(): void; readonly watchers: Set<Watcher> } | undefined;
  /** The replay of a large revision, if one is in progress. */
  #chunked: ChunkedReplay | undefined;
  #watcherCount = 0;
  #watcherBytes = 0;
  readonly #queueMemory: QueueMemory;
  #blockedCount = 0;
  /** The last revision passed to `notify`. */
  #notifiedRevision: number;

  /**
   * @param onWork Called when there are unsynced watchers again, so that the caller schedules {@link WatchHub.catchUp}.
   * @param pool The memory budget for queued events. Default: no limit.
   */
  constructor(
    source: WatchSource,
    onWork: () => void,
    limits = watchLimitsDefault,
    pool = new MemoryBudget(Number.MAX_SAFE_INTEGER),
  ) {
    this.#queueMemory = new QueueMemory(pool);
    this.#source = source;
    this.#onWork = onWork;
    this.#limits = limits;
    this.#notifiedRevision = source.currentRevision;
  }

  get counts(): WatchCounts {
    return {
      streams: this.#streams.size,
      watchers: this.#watcherCount,
      slowWatchers: this.#unsynced.size + this.#blockedCount,
      queuedBytes: this.#queueMemory.bytes,
    };
  }

  /** Approximate memory of all watchers. */
  get watcherBytes(): number {
    return this.#watcherBytes;
  }

  openStream(onReadable: () => void): WatchStream {
    const stream = new WatchStream(onReadable, (freed) => this.#unblock(freed), this.#limits, this.#queueMemory);
    this.#streams.add(stream);
    return stream;
  }

  closeStream(stream: WatchStream): void {
    for (const watcher of [...stream.watchers.values()]) this.#drop(watcher);
    this.#streams.delete(stream);
    stream.close();
  }

  /** Creates a watcher, or queues a response that rejects the request. */
  create(stream: WatchStream, request: WatchCreate): void {
    const reason = this.#rejectionReason(stream, request);
    if (reason !== undefined) {
      this.reject(stream, reason);
      return;
    }
    const watchId = request.watchId === 0n ? stream.nextFreeId() : request.watchId;
    // The store may be ahead of the hub. Revisions that are already applied precede this request and must not be
    // delivered.
    const revision = Math.max(this.#notifiedRevision, this.#source.currentRevision);
    const nextRevision = request.startRevision === 0 ? revision + 1 : request.startRevision;
    const isBehind = nextRevision <= this.#notifiedRevision;
    const watcher = new Watcher(watchId, request, stream, nextRevision, isBehind ? "unsynced" : "synced");
    stream.watchers.set(watchId, watcher);
    this.#watcherCount++;
    this.#watcherBytes += sizeOfWatcher(request);
    stream.push({ kind: "created", watchId, revision });
    if (isBehind) this.#addUnsynced(watcher);
    else this.#synced.add(watcher);
  }

  /** Queues a response that rejects a create request. */
  reject(stream: WatchStream, reason: string): void {
    const revision = this.#notifiedRevision;
    stream.push({ kind: "canceled", watchId: -1n, isCreation: true, revision, reason, compactRevision: 0 });
  }

  #rejectionReason(stream: WatchStream, request: WatchCreate): string | undefined {
    if (isEmptyRange(request.range)) return emptyRangeReason;
    if (request.watchId !== 0n && stream.watchers.has(request.watchId)) return duplicateIdReason;
    if (request.startRevision < 0) return negativeRevisionReason;
    if (this.#watcherBytes + sizeOfWatcher(request) > this.#limits.maxWatchersBytes) return tooManyRequestsReason;
    return undefined;
  }

  /**
   * Cancels a watcher. As in etcd, an unknown ID is ignored.
   * @param reason The cancel reason to send; empty if the client requested the cancellation.
   */
  cancel(stream: WatchStream, watchId: bigint, reason = ""): void {
    const watcher = stream.watchers.get(watchId);
    if (watcher === undefined) return;
    this.#drop(watcher);
    const revision = this.#notifiedRevision;
    stream.push({ kind: "canceled", watchId, isCreation: false, revision, reason, compactRevision: 0 });
  }

  /**
   * Handles a progress request. Responds only if the stream has watchers and all of them are synced. As in etcd, a
   * compacted watcher suppresses the response until the client cancels it.
   */
  requestProgress(stream: WatchStream): void {
    const revision = this.#notifiedRevision;
    if (stream.watchers.size === 0) return;
    for (const watcher of stream.watchers.values()) {
      if (watcher.state !== "synced" || watcher.nextRevision > revision + 1) return;
    }
    stream.push({ kind: "progress", watchId: -1n, revision });
  }

  /** Sends the periodic progress notification to watchers that requested it and had no events since the last one. */
  notifyProgress(stream: WatchStream): void {
    const revision = this.#notifiedRevision;
    for (const watcher of stream.watchers.values()) {
      const wasQuiet = !watcher.hasSentEvents;
      watcher.hasSentEvents = false;
      if (!watcher.options.wantsProgress || !wasQuiet || watcher.state !== "synced") continue;
      if (watcher.nextRevision <= revision + 1) stream.push({ kind: "progress", watchId: watcher.id, revision });
    }
  }

  /** Delivers a new revision to the synced watchers. Must be called once per revision, in order. */
  notify({ revision, events }: EventBatch): void {
    assert(
      revision === this.#notifiedRevision + 1,
      () => `watch notification out of order: revision ${revision} follows ${this.#notifiedRevision}`,
    );
    this.#notifiedRevision = revision;
    if (this.#synced.isEmpty) return;
    if (events === undefined) {
      this.#displaceAll(revision);
      return;
    }
    const matching = events.length === 1 ? undefined : this.#matchingWatchers(events);
    if (matching === "too-many") {
      this.#displaceAll(revision);
      return;
    }
    const watched = new WatchedBatch(this.#source, revision, events);
    const notQueued: [Watcher, Offer][] = [];
    const offer = (watcher: Watcher, eventIndexes: readonly number[]): void => {
      if (watcher.nextRevision > revision) return;
      const offered = watcher.stream.offer(watcher, watched, eventIndexes, revision);
      if (offered === "queued") watcher.nextRevision = revision + 1;
      else notQueued.push([watcher, offered]);
    };
    // A watcher has one range, so a single event matches it at most once and needs no grouping.
    if (matching === undefined) this.#synced.visitMatching(events[0] as Event, (watcher) => offer(watcher, firstOnly));
    else for (const [watcher, eventIndexes] of matching) offer(watcher, eventIndexes);
    for (const [watcher, offered] of notQueued) {
      this.#synced.remove(watcher);
      this.#stopAt(watcher, revision, offered);
    }
  }

  /** Maps each matching watcher to the indexes of its events. Returns "too-many" if that would block the event loop. */
  #matchingWatchers(events: readonly Event[]): Map<Watcher, number[]> | "too-many" {
    const matching = new Map<Watcher, number[]>();
    let matches = 0;
    for (const [index, event] of events.entries()) {
      if (matches > this.#limits.maxCatchUpMatches) return "too-many";
      this.#synced.visitMatching(event, (watcher) => {
        matches++;
        const indexes = matching.get(watcher);
        if (indexes === undefined) matching.set(watcher, [index]);
        else indexes.push(index);
      });
    }
    return matching;
  }

  /**
   * Moves all synced watchers to the unsynced set, so that they replay a large revision from history. The preceding
   * revision is pinned, because these watchers were not slow and must not be cancelled by a compaction.
   */
  #displaceAll(revision: number): void {
    this.#displaced ??= { floor: revision - 1, release: this.#source.pin(revision - 1), watchers: new Set() };
    for (const stream of this.#streams) {
      for (const watcher of stream.watchers.values()) {
        if (watcher.state !== "synced" || watcher.nextRevision > revision) continue;
        this.#synced.remove(watcher);
        watcher.nextRevision = revision;
        watcher.state = "unsynced";
        this.#displaced.watchers.add(watcher);
        this.#addUnsynced(watcher);
      }
    }
    if (this.#displaced.watchers.size === 0) this.#endDisplacement();
  }

  #endDisplacement(): void {
    this.#displaced?.release();
    this.#displaced = undefined;
  }

  /**
   * Called after a snapshot has replaced the store. Watchers replay the skipped revisions from history, or are
   * cancelled if those are compacted.
   */
  onStateReplaced(): void {
    this.#endChunkedReplay();
    this.#endDisplacement();
    const previous = this.#notifiedRevision;
    this.#notifiedRevision = this.#source.currentRevision;
    for (const stream of this.#streams) {
      for (const watcher of stream.watchers.values()) {
        if (watcher.state !== "synced") continue;
        watcher.nextRevision = Math.max(watcher.nextRevision, previous + 1);
        if (watcher.nextRevision > this.#notifiedRevision) continue;
        this.#synced.remove(watcher);
        watcher.state = "unsynced";
        this.#addUnsynced(watcher);
      }
    }
    if (this.#unsynced.size > 0) this.#onWork();
  }

  /** Replays one batch of history to the unsynced watchers. Returns whether more work remains. */
  catchUp(): boolean {
    this.#cancelCompacted();
    if (this.#chunked !== undefined) this.#replayChunked(this.#chunked);
    else this.#replaySome();
    // End the replay if all of its watchers were cancelled.
    if (this.#unsynced.size === 0) this.#endChunkedReplay();
    return this.#unsynced.size > 0;
  }

  #endChunkedReplay(): void {
    this.#chunked?.close();
    this.#chunked = undefined;
  }

  #replaySome(): void {
    let from = Number.POSITIVE_INFINITY;
    for (const watcher of this.#unsynced) from = Math.min(from, watcher.nextRevision);
    if (from === Number.POSITIVE_INFINITY) return;
    const { maxCatchUpRevisions, maxCatchUpBytes, maxCatchUpMatches } = this.#limits;
    const batches: WatchedBatch[] = [];
    let matchesPerWatcher = 1;
    for (const { revision, events } of this.#source.readEvents(from, maxCatchUpRevisions, maxCatchUpBytes)) {
      // The store can be ahead of the hub. Later revisions arrive through notify(), so no event is newer than its header.
      if (revision > this.#notifiedRevision) break;
      if (events === undefined) {
        const watchers = [...this.#unsynced].filter(({ nextRevision }) => nextRevision <= revision);
        this.#chunked = new ChunkedReplay(this.#source, revision, watchers, this.#floor, this.#limits);
        return;
      }
      batches.push(new WatchedBatch(this.#source, revision, events, this.#floor));
      matchesPerWatcher += events.length;
    }
    // Compaction may have removed whole revisions, so an empty read also means that the end was reached.
    const last = batches.at(-1);
    const isAtEnd = last === undefined || last.revision >= this.#notifiedRevision;
    const readTo = isAtEnd ? this.#notifiedRevision : last.revision;
    let matches = 0;
    for (const watcher of this.#unsynced) {
      if (watcher.nextRevision > readTo && !isAtEnd) continue;
      this.#replay(watcher, batches, readTo);
      // The remaining watchers are now the furthest behind, so the next call starts with them.
      if ((matches += matchesPerWatcher) >= maxCatchUpMatches) return;
    }
  }

  #replay(watcher: Watcher, batches: readonly WatchedBatch[], readTo: number): void {
    for (const batch of batches) {
      if (batch.revision < watcher.nextRevision) continue;
      const indexes = matchingEvents(watcher, batch);
      const offered =
        indexes.length > 0 ? watcher.stream.offer(watcher, batch, indexes, this.#notifiedRevision) : "queued";
      if (offered !== "queued") {
        this.#leaveUnsynced(watcher);
        this.#stopAt(watcher, batch.revision, offered);
        return;
      }
      watcher.nextRevision = batch.revision + 1;
    }
    watcher.nextRevision = Math.max(watcher.nextRevision, readTo + 1);
    if (readTo < this.#notifiedRevision) return;
    this.#leaveUnsynced(watcher);
    watcher.state = "synced";
    this.#synced.add(watcher);
  }

  #replayChunked(chunked: ChunkedReplay): void {
    if (!chunked.step()) return;
    this.#endChunkedReplay();
    for (const group of chunked.groups) {
      for (const watcher of group.watchers) {
        if (watcher.state !== "unsynced") continue;
        watcher.nextRevision = chunked.revision;
        const offered = this.#offerGroup(watcher, group);
        if (offered === "queued") watcher.nextRevision = chunked.revision + 1;
        else if (offered !== undefined) {
          this.#leaveUnsynced(watcher);
          this.#stopAt(watcher, chunked.revision, offered);
        }
      }
    }
  }

  /** Undefined if the watcher needs another pass. */
  #offerGroup(watcher: Watcher, group: WatcherGroup): Offer | undefined {
    if (group.outcome === "too-large") return "too-large";
    if (group.outcome !== "complete") return watcher.stream.requestSpace() ? undefined : "full";
    return group.events.length === 0 ? "queued" : watcher.stream.offerEncoded(watcher, group, this.#notifiedRevision);
  }

  /**
   * The effective compact revision for replays. It is lower than the store's while displaced watchers pin a revision.
   */
  get #floor(): number {
    return Math.min(this.#source.compactRevision, this.#displaced?.floor ?? Number.POSITIVE_INFINITY);
  }

  /** Cancels the watchers whose next revision is compacted. */
  #cancelCompacted(): void {
    const compactRevision = this.#source.compactRevision;
    for (const watcher of this.#unsynced) {
      if (watcher.nextRevision >= compactRevision || this.#displaced?.watchers.has(watcher) === true) continue;
      const { id: watchId, stream } = watcher;
      this.#leaveUnsynced(watcher);
      watcher.state = "compacted";
      stream.push({ kind: "canceled", watchId, isCreation: false, revision: 0, reason: "", compactRevision });
    }
  }

  /** Cancels all unsynced watchers. Called when history cannot be read. */
  cancelUnsynced(reason: string): void {
    this.#endChunkedReplay();
    for (const watcher of [...this.#unsynced]) this.cancel(watcher.stream, watcher.id, reason);
  }

  /**
   * Blocks a watcher whose stream could not take `revision`. If the revision is too large to ever fit, the watcher is
   * cancelled as if it had been compacted, since clients recover from that by listing again.
   */
  #stopAt(watcher: Watcher, revision: number, offered: Offer): void {
    watcher.nextRevision = revision;
    if (offered === "full") {
      watcher.state = "blocked";
      this.#blockedCount++;
      return;
    }
    watcher.state = "compacted";
    const ending = { isCreation: false, revision: 0, reason: tooLargeReason, compactRevision: revision + 1 };
    watcher.stream.push({ kind: "canceled", watchId: watcher.id, ...ending });
  }

  #unblock(stream: WatchStream): void {
    for (const watcher of stream.watchers.values()) {
      if (watcher.state !== "blocked") continue;
      this.#blockedCount--;
      watcher.state = "unsynced";
      this.#addUnsynced(watcher);
    }
  }

  #addUnsynced(watcher: Watcher): void {
    const hadWork = this.#unsynced.size > 0;
    this.#unsynced.add(watcher);
    if (!hadWork) this.#onWork();
  }

  #leaveUnsynced(watcher: Watcher): void {
    this.#unsynced.delete(watcher);
    if (this.#displaced?.watchers.delete(watcher) === true && this.#displaced.watchers.size === 0)
      this.#endDisplacement();
  }

  #drop(watcher: Watcher): void {
    if (watcher.state === "synced") this.#synced.remove(watcher);
    else if (watcher.state === "unsynced") this.#leaveUnsynced(watcher);
    else if (watcher.state === "blocked") this.#blockedCount--;
    watcher.state = "closed";
    watcher.stream.forget(watcher);
    this.#watcherCount--;
    this.#watcherBytes -= sizeOfWatcher(watcher.options);
  }
}

function matchingEvents(watcher: Watcher, batch: WatchedBatch): number[] {
  const { range, wantsPuts, wantsDeletes } = watcher.options;
  const indexes: number[] = [];
  for (const [index, event] of batch.events.entries()) {
    if ((event.kind === "put" ? wantsPuts : wantsDeletes) && rangeIncludes(range, event.key)) indexes.push(index);
  }
  return indexes;
}
