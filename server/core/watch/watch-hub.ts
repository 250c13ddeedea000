// Delivers events to watchers. Synced watchers receive each new revision directly; unsynced watchers replay history
// until they catch up. A watcher that may have lost an event to a compaction is cancelled with the compact revision, so
// events are never silently skipped.
import { assert } from "../../../lib/assert.ts";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Share, WaitableShare } from "../../../lib/share.ts";
import { isEmptyRange, rangeIncludes } from "../state/key-range.ts";
import type { Event, EventBatch } from "../state/mvcc/events.ts";
import { ChunkedReplay, type WatcherGroup } from "./chunked-replay.ts";
import { CompactionChecks, type Verdict } from "./compaction-checks.ts";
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
import { isWatchedEntry } from "./watched-entry.ts";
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

/** The watchers that each stream may create until all watchers take twice their limit. */
const guaranteed = { watchers: 64, bytesEach: 1024 } as const;

/**
 * The event indexes for a single-event batch. Sharing one array lets `WatchedBatch` reuse its encoding for all
 * watchers.
 */
const firstOnly: readonly number[] = [0];

/** Unsynced watchers that share one replay step per event loop iteration. */
interface Lane {
  readonly watchers: Set<Watcher>;
  /** The replay of a large revision, if one is in progress. There is only one, because it may take much memory. */
  chunked: ChunkedReplay | undefined;
}

export class WatchHub {
  readonly #source: WatchSource;
  readonly #onWork: () => void;
  readonly #limits: WatchLimits;
  readonly #streams = new Set<WatchStream>();
  readonly #synced = new WatcherIndex();
  /** The watchers that were synced until a large revision arrived. They never wait for other watchers' replays. */
  readonly #displaced: Lane = { watchers: new Set(), chunked: undefined };
  /** Protects the displaced watchers from compaction. */
  #pin: { readonly floor: number; release(): void } | undefined;
  /** The other unsynced watchers, least recently served first. */
  readonly #behind: Lane = { watchers: new Set(), chunked: undefined };
  /** The unsynced watchers whose next revision was compacted automatically. */
  readonly #checks: CompactionChecks;
  /** Counts the replay steps of `#behind`, and the value at which its chunked replay began. */
  #turn = 0;
  #chunkedTurn = 0;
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
    this.#checks = new CompactionChecks(source);
    this.#onWork = onWork;
    this.#limits = limits;
    this.#notifiedRevision = source.currentRevision;
  }

  get counts(): WatchCounts {
    return {
      streams: this.#streams.size,
      watchers: this.#watcherCount,
      slowWatchers: this.#unsyncedCount + this.#blockedCount,
      queuedBytes: this.#queueMemory.bytes,
    };
  }

  /** Approximate memory of all watchers. */
  get watcherBytes(): number {
    return this.#watcherBytes;
  }

  /** Approximate memory of the events that replays of large revisions have collected. */
  get replayBytes(): number {
    return (this.#displaced.chunked?.bytes ?? 0) + (this.#behind.chunked?.bytes ?? 0);
  }

  /** Whether the store has revisions that the hub has not received, as during an incremental delete. */
  get isBehindStore(): boolean {
    return this.#notifiedRevision < this.#source.currentRevision;
  }

  /** Whether watchers that were synced are replaying a large revision. */
  get hasDisplacedWatchers(): boolean {
    return this.#displaced.watchers.size > 0;
  }

  get #unsyncedCount(): number {
    return this.#displaced.watchers.size + this.#behind.watchers.size + this.#checks.size;
  }

  /** @param share The client's share of the memory for queued events. Default: it may take all. */
  openStream(onReadable: () => void, share?: WaitableShare): WatchStream {
    const stream = new WatchStream(onReadable, (freed) => this.#unblock(freed), this.#limits, this.#queueMemory, share);
    this.#streams.add(stream);
    return stream;
  }

  closeStream(stream: WatchStream): void {
    for (const watcher of [...stream.watchers.values()]) this.#drop(watcher);
    this.#streams.delete(stream);
    stream.close();
  }

  /**
   * Creates a watcher, or queues a response that rejects the request.
   * @param share The caller's share of the memory for watchers. Default: it may take all.
   */
  create(stream: WatchStream, request: WatchCreate, share?: Share): void {
    const reason = this.#rejectionReason(stream, request, share);
    if (reason !== undefined) {
      this.reject(stream, reason);
      return;
    }
    const watchId = request.watchId === 0n ? stream.nextFreeId() : request.watchId;
    // The store may be ahead of the hub. Revisions that are already applied precede this request and must not be
    // delivered.
    const revision = Math.max(this.#notifiedRevision, this.#source.currentRevision);
    const nextRevision =
      request.startRevision === 0 || this.#hasMissedNothing(request) ? revision + 1 : request.startRevision;
    const isBehind = nextRevision <= this.#notifiedRevision;
    const watcher = new Watcher(watchId, request, stream, nextRevision, isBehind ? "unsynced" : "synced");
    stream.watchers.set(watchId, watcher);
    this.#watcherCount++;
    this.#watcherBytes += sizeOfWatcher(request);
    watcher.share = share;
    share?.take(sizeOfWatcher(request));
    stream.push({ kind: "created", watchId, revision });
    if (isBehind) this.#addUnsynced(watcher);
    else this.#synced.add(watcher);
  }

  /**
   * Whether a watcher from a past revision needs no replay, because its one key has not changed since. Each waiter of a lock
   * creates such a watcher, and would otherwise replay the writes of all the others.
   * @throws CorruptRecordError
   */
  #hasMissedNothing({ range, startRevision }: WatchCreate): boolean {
    const { currentRevision, compactRevision } = this.#source;
    if (range.kind !== "key" || startRevision > this.#notifiedRevision || startRevision < compactRevision) return false;
    const version = this.#source.versionAt(range.key, currentRevision);
    return version !== undefined && version.modRevision < startRevision;
  }

  /** Queues a response that rejects a create request. Like a confirmation, it has the store's revision. */
  reject(stream: WatchStream, reason: string): void {
    const revision = Math.max(this.#notifiedRevision, this.#source.currentRevision);
    stream.push({ kind: "canceled", watchId: -1n, isCreation: true, revision, reason, compactRevision: 0 });
  }

  #rejectionReason(stream: WatchStream, request: WatchCreate, share: Share | undefined): string | undefined {
    if (isEmptyRange(request.range)) return emptyRangeReason;
    if (request.watchId !== 0n && stream.watchers.has(request.watchId)) return duplicateIdReason;
    if (request.startRevision < 0) return negativeRevisionReason;
    const bytes = sizeOfWatcher(request);
    // A client that has taken all the memory for watchers must not keep the others from creating a few.
    const isWithinGuarantee = stream.watchers.size < guaranteed.watchers && bytes <= guaranteed.bytesEach;
    if (share?.admit(bytes, isWithinGuarantee) === false) return tooManyRequestsReason;
    const maxBytes = this.#limits.maxWatchersBytes * (isWithinGuarantee ? 2 : 1);
    return this.#watcherBytes + bytes > maxBytes ? tooManyRequestsReason : undefined;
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
      const wasIdle = !watcher.hasSentEvents;
      watcher.hasSentEvents = false;
      if (!watcher.options.wantsProgress || !wasIdle || watcher.state !== "synced") continue;
      if (watcher.nextRevision <= revision + 1) stream.push({ kind: "progress", watchId: watcher.id, revision });
    }
  }

  /** Whether applying the command in a log entry may deliver an event at once. It is an estimate, for deciding what is urgent. */
  awaits(data: Uint8Array): boolean {
    return !this.#synced.isEmpty && isWatchedEntry(this.#synced, data);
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
    const hadWork = this.#unsyncedCount > 0;
    for (const stream of this.#streams) {
      for (const watcher of stream.watchers.values()) {
        if (watcher.state !== "synced" || watcher.nextRevision > revision) continue;
        this.#synced.remove(watcher);
        watcher.nextRevision = revision;
        watcher.state = "unsynced";
        this.#displaced.watchers.add(watcher);
      }
    }
    if (this.#displaced.watchers.size === 0) return;
    if (this.#pin === undefined) this.#pinDisplaced(revision - 1);
    if (!hadWork) this.#onWork();
  }

  /** Moves the pin of the displaced watchers. */
  #pinDisplaced(floor: number): void {
    if (this.#pin?.floor === floor) return;
    this.#pin?.release();
    const release = this.#source.pin(floor, (isForced) => {
      if (isForced) this.#endDisplacement();
    });
    this.#pin = { floor, release };
  }

  /** Makes the displaced watchers ordinary unsynced ones, which a compaction cancels. */
  #endDisplacement(): void {
    for (const watcher of this.#displaced.watchers) this.#behind.watchers.add(watcher);
    this.#displaced.watchers.clear();
    endChunked(this.#displaced);
    this.#pin?.release();
    this.#pin = undefined;
  }

  /**
   * Called after a snapshot has replaced the store. Watchers replay the skipped revisions from history, or are
   * cancelled if those are compacted.
   */
  onStateReplaced(): void {
    endChunked(this.#behind);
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
    if (this.#unsyncedCount > 0) this.#onWork();
  }

  /** Replays a batch of history to each lane. Returns whether more work remains. */
  catchUp(): boolean {
    this.#separateCompacted();
    this.#checks.step((watcher, verdict) => this.#onVerdict(watcher, verdict));
    this.#stepDisplaced();
    this.#stepBehind();
    return this.#unsyncedCount > 0;
  }

  #stepDisplaced(): void {
    const lane = this.#displaced;
    if (lane.chunked !== undefined) this.#replayChunked(lane, lane.chunked);
    else if (lane.watchers.size > 0) {
      const from = lowestRevisionOf(lane.watchers);
      this.#pinDisplaced(from - 1);
      this.#replaySome(lane, [...lane.watchers], from);
    }
  }

  /**
   * Takes turns between three starting points. The lowest revision lets replays merge, so that they share their reads.
   * The highest serves a client that has just listed or resumed, however long the other replays are. The watcher that
   * has waited longest keeps those in between from starving.
   */
  #stepBehind(): void {
    const lane = this.#behind;
    const { chunked } = lane;
    if (chunked !== undefined) this.#replayChunked(lane, chunked);
    const isWaiting = (watcher: Watcher): boolean => lane.chunked?.watchers.has(watcher) !== true;
    const watchers = lane.watchers.size === lane.chunked?.watchers.size ? [] : [...lane.watchers].filter(isWaiting);
    // When a chunked replay ends, continue with the next starting point, so that each gets to begin one.
    if (chunked !== undefined && lane.chunked === undefined) this.#turn = this.#chunkedTurn;
    const [longestWaiting] = watchers;
    if (longestWaiting === undefined) return;
    const turn = this.#turn++ % 3;
    let from = longestWaiting.nextRevision;
    if (turn === 0) from = lowestRevisionOf(watchers);
    else if (turn === 1) from = watchers.reduce((highest, { nextRevision }) => Math.max(highest, nextRevision), from);
    if (lane.chunked === undefined) this.#chunkedTurn = this.#turn;
    const reached = watchers.filter(({ nextRevision }) => nextRevision >= from);
    this.#replaySome(lane, reached, from);
  }

  /** @param watchers Watchers of `lane` whose next revision is at least `from`. */
  #replaySome(lane: Lane, watchers: readonly Watcher[], from: number): void {
    const { maxCatchUpRevisions, maxCatchUpBytes, maxCatchUpMatches } = this.#limits;
    const batches: WatchedBatch[] = [];
    let matchesPerWatcher = 1;
    for (const { revision, events } of this.#source.readEvents(from, maxCatchUpRevisions, maxCatchUpBytes)) {
      // The store can be ahead of the hub. Later revisions arrive through notify(), so no event is newer than its header.
      if (revision > this.#notifiedRevision) break;
      if (events === undefined) {
        const due = watchers.filter(({ nextRevision }) => nextRevision <= revision);
        lane.chunked ??= new ChunkedReplay(this.#source, revision, due, this.#floor, this.#limits);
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
    for (const watcher of watchers) {
      if (watcher.nextRevision > readTo && !isAtEnd) continue;
      this.#replay(watcher, batches, readTo);
      markServed(lane, watcher);
      // The remaining watchers have now waited longest, so a later call starts with them.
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

  #replayChunked(lane: Lane, chunked: ChunkedReplay): void {
    // All of its watchers may have been cancelled, or it may have lost its pin.
    const isAbandoned = chunked.watchers.size === 0;
    if (!isAbandoned && !chunked.step()) return;
    endChunked(lane);
    if (isAbandoned) return;
    for (const group of chunked.groups) {
      for (const watcher of group.watchers) {
        if (watcher.state !== "unsynced") continue;
        watcher.nextRevision = chunked.revision;
        const offered = this.#offerGroup(watcher, group);
        if (offered !== undefined) markServed(lane, watcher);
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
    return Math.min(this.#source.compactRevision, this.#pin?.floor ?? Number.POSITIVE_INFINITY);
  }

  /** Takes the watchers whose next revision is compacted out of the replay, and cancels or checks them. */
  #separateCompacted(): void {
    const { compactRevision, compactedDeletes } = this.#source;
    for (const watcher of this.#behind.watchers) {
      if (watcher.nextRevision >= compactRevision) continue;
      this.#leaveUnsynced(watcher);
      if (watcher.nextRevision < compactedDeletes.floor) this.#onVerdict(watcher, "lost");
      else this.#checks.add(watcher);
    }
  }

  /** Cancels a watcher whose next revision is compacted, or lets it replay from the first revision that is not. */
  #onVerdict(watcher: Watcher, verdict: Verdict): void {
    const { id: watchId, stream, nextRevision } = watcher;
    const { compactRevision } = this.#source;
    this.#checks.delete(watcher);
    if (verdict === "lost") {
      watcher.state = "compacted";
      stream.push({ kind: "canceled", watchId, isCreation: false, revision: 0, reason: "", compactRevision });
      return;
    }
    const batch = new WatchedBatch(this.#source, nextRevision, verdict);
    const offered =
      verdict.length > 0 ? stream.offer(watcher, batch, [...verdict.keys()], this.#notifiedRevision) : "queued";
    if (offered !== "queued") {
      this.#stopAt(watcher, nextRevision, offered);
      return;
    }
    watcher.nextRevision = compactRevision + 1;
    this.#behind.watchers.add(watcher);
  }

  /** Cancels all unsynced watchers. Called when history cannot be read. */
  cancelUnsynced(reason: string): void {
    this.#endDisplacement();
    for (const watcher of [...this.#behind.watchers, ...this.#checks.watchers])
      this.cancel(watcher.stream, watcher.id, reason);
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
    const hadWork = this.#unsyncedCount > 0;
    this.#behind.watchers.add(watcher);
    if (!hadWork) this.#onWork();
  }

  #leaveUnsynced(watcher: Watcher): void {
    const lane = this.#displaced.watchers.has(watcher) ? this.#displaced : this.#behind;
    lane.watchers.delete(watcher);
    this.#checks.delete(watcher);
    lane.chunked?.watchers.delete(watcher);
    if (lane.chunked?.watchers.size === 0) endChunked(lane);
    if (lane === this.#displaced && lane.watchers.size === 0) this.#endDisplacement();
  }

  #drop(watcher: Watcher): void {
    if (watcher.state === "synced") this.#synced.remove(watcher);
    else if (watcher.state === "unsynced") this.#leaveUnsynced(watcher);
    else if (watcher.state === "blocked") this.#blockedCount--;
    watcher.state = "closed";
    watcher.stream.forget(watcher);
    this.#watcherCount--;
    this.#watcherBytes -= sizeOfWatcher(watcher.options);
    watcher.share?.release(sizeOfWatcher(watcher.options));
  }
}

function endChunked(lane: Lane): void {
  lane.chunked?.close();
  lane.chunked = undefined;
}

/** Moves a watcher to the end of its lane, unless it has left the lane. */
function markServed({ watchers }: Lane, watcher: Watcher): void {
  if (watchers.delete(watcher)) watchers.add(watcher);
}

function lowestRevisionOf(watchers: Iterable<Watcher>): number {
  let lowest = Number.POSITIVE_INFINITY;
  for (const { nextRevision } of watchers) lowest = Math.min(lowest, nextRevision);
  return lowest;
}

function matchingEvents(watcher: Watcher, batch: WatchedBatch): number[] {
  const { range, wantsPuts, wantsDeletes } = watcher.options;
  const indexes: number[] = [];
  for (const [index, event] of batch.events.entries()) {
    if ((event.kind === "put" ? wantsPuts : wantsDeletes) && rangeIncludes(range, event.key)) indexes.push(index);
  }
  return indexes;
}
