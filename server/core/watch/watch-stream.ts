// The server side of one Watch stream: its watchers and a bounded queue of responses.
//
// When a slow client fills the queue, its watchers stop receiving new events and replay them from history later. Only
// each watcher's next revision is kept meanwhile.
import { assert } from "../../../lib/assert.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Share, WaitableShare } from "../../../lib/share.ts";
import type { KeyRange } from "../state/key-range.ts";
import { EventsCharge, type Holder } from "./events-charge.ts";
import { type EncodedEvents, encodeFields, memoryOf, type WatchedBatch } from "./watched-batch.ts";

export interface WatchLimits {
  /**
   * Maximum size of the events queued on one stream. A single revision may exceed it, since revisions are not split.
   */
  readonly maxQueueBytes: number;
  /** Once the events queued on all streams reach this size, each stream is limited to `maxReducedQueueBytes`. */
  readonly maxAllQueuesBytes: number;
  readonly maxReducedQueueBytes: number;
  /** Maximum memory for the events of one revision. A watcher whose events alone exceed it is cancelled. */
  readonly maxRevisionBytes: number;
  /** Maximum memory for all watchers. Create requests beyond it are rejected. */
  readonly maxWatchersBytes: number;
  /**
   * Maximum number of queued control responses per stream. Beyond it, the server stops reading the client's requests.
   */
  readonly maxQueueMessages: number;
  /** Consecutive revisions for one watcher are coalesced into one response up to this size. */
  readonly maxJoinBytes: number;
  /** Maximum revisions and bytes to read from history per step. */
  readonly maxCatchUpRevisions: number;
  readonly maxCatchUpBytes: number;
  /** Maximum number of event-to-watcher matches per step. */
  readonly maxCatchUpMatches: number;
}

export const watchLimitsDefault: WatchLimits = {
  maxQueueBytes: 4 * 1024 * 1024,
  maxAllQueuesBytes: 256 * 1024 * 1024,
  maxReducedQueueBytes: 64 * 1024,
  maxRevisionBytes: 1024 * 1024 * 1024,
  maxWatchersBytes: 128 * 1024 * 1024,
  maxQueueMessages: 10_000,
  maxJoinBytes: 256 * 1024,
  maxCatchUpRevisions: 1000,
  maxCatchUpBytes: 1024 * 1024,
  maxCatchUpMatches: 100_000,
};

export type WatchMessage =
  | { readonly kind: "created"; readonly watchId: bigint; readonly revision: number }
  /** The watcher was cancelled, or its create request was rejected, in which case `watchId` is -1. */
  | {
      readonly kind: "canceled";
      readonly watchId: bigint;
      readonly isCreation: boolean;
      readonly revision: number;
      readonly reason: string;
      readonly compactRevision: number;
    }
  /** All events up to `revision` were sent, for one watcher or, with ID -1, for the whole stream. */
  | { readonly kind: "progress"; readonly watchId: bigint; readonly revision: number }
  | EventsMessage;

export interface EventsMessage {
  readonly kind: "events";
  readonly watchId: bigint;
  /** The watcher may have been cancelled since the events were queued. */
  readonly watcher: Watcher;
  /** The store's revision when the latest of these events was queued. */
  readonly revision: number;
  /** Encoded mvccpb.Event messages of complete revisions, in ascending order. */
  readonly events: readonly Uint8Array[];
  /** The total size of `events`. */
  readonly bytes: number;
  readonly allowsFragments: boolean;
}

export interface WatcherOptions {
  readonly range: KeyRange;
  readonly wantsPuts: boolean;
  readonly wantsDeletes: boolean;
  readonly wantsPrevious: boolean;
  /** Whether a large revision may be split across several responses (`fragment`). */
  readonly allowsFragments: boolean;
  /** Whether to send periodic progress notifications while there are no events (`progress_notify`). */
  readonly wantsProgress: boolean;
}

/**
 * - `synced`: up to date; receives new revisions directly.
 * - `unsynced`: replays history until it has caught up.
 * - `blocked`: its stream's queue is full; it becomes unsynced when the queue drains.
 * - `compacted`: its next revision is compacted and the client was notified. Its ID stays in use until the client
 *   cancels it.
 * - `closed`: cancelled.
 */
export type WatcherState = "synced" | "unsynced" | "blocked" | "compacted" | "closed";

/**
 * A watcher's options and progress. `nextRevision` alone defines the progress: all matching events before it have been
 * queued, and none from it on.
 */
export class Watcher {
  readonly id: bigint;
  readonly options: WatcherOptions;
  readonly stream: WatchStream;
  state: WatcherState;
  nextRevision: number;
  /** Whether events were queued since the last periodic progress check. */
  hasSentEvents = false;
  /** The queued response that later events may still be appended to. */
  open: QueuedEvents | undefined = undefined;
  /** The share of the user who created the watcher, to which its memory is charged. */
  share: Share | undefined = undefined;

  constructor(id: bigint, options: WatcherOptions, stream: WatchStream, nextRevision: number, state: WatcherState) {
    this.id = id;
    this.options = options;
    this.stream = stream;
    this.nextRevision = nextRevision;
    this.state = state;
  }
}

/** A queued events response. */
class QueuedEvents implements EventsMessage {
  readonly kind = "events";
  readonly watcher: Watcher;
  /** The number of progress notifications that were queued on the stream before this response. */
  readonly noticesBefore: number;
  revision: number;
  bytes: number;
  /** The events of each revision, which may be shared with other watchers' responses. */
  readonly parts: EncodedEvents[];
  /** What {@link QueueMemory.hold} returned for each part. */
  holders: (Holder | undefined)[];
  /** The concatenation of several parts. It is built when the response is sent, so that queues hold less. */
  #joinedEvents: Uint8Array[] | undefined = undefined;

  constructor(
    watcher: Watcher,
    encoded: EncodedEvents,
    holder: Holder | undefined,
    revision: number,
    noticesBefore: number,
  ) {
    this.watcher = watcher;
    this.noticesBefore = noticesBefore;
    this.revision = revision;
    this.bytes = encoded.bytes;
    this.parts = [encoded];
    this.holders = [holder];
  }

  get watchId(): bigint {
    return this.watcher.id;
  }

  get allowsFragments(): boolean {
    return this.watcher.options.allowsFragments;
  }

  get events(): readonly Uint8Array[] {
    if (this.parts.length === 1) return this.parts[0]!.events;
    if (this.#joinedEvents === undefined) {
      this.#joinedEvents = [];
      for (const { events } of this.parts) for (const event of events) this.#joinedEvents.push(event);
    }
    return this.#joinedEvents;
  }

  join(encoded: EncodedEvents, holder: Holder | undefined, revision: number): void {
    this.parts.push(encoded);
    this.holders.push(holder);
    this.bytes += encoded.bytes;
    this.revision = revision;
  }

  /** Releases the events' memory when the response leaves the queue. */
  release(memory: QueueMemory): void {
    for (let i = 0; i < this.parts.length; i++) memory.release(this.parts[i]!, this.holders[i]);
  }
}

/** Estimated memory of one queue's reference to shared events. */
const holderBytes = 32;

/** Tracks the memory of all streams' queues. Events that are shared between queues count once. */
export class QueueMemory {
  /** Unlike `bytes`, the pool also accounts for object overhead. */
  readonly pool: MemoryBudget;
  #bytes = 0;

  constructor(pool: MemoryBudget) {
    this.pool = pool;
  }

  get bytes(): number {
    return this.#bytes;
  }

  hold(encoded: EncodedEvents, share: Share | undefined): Holder | undefined {
    const isFirst = encoded.holders++ === 0;
    if (isFirst) this.#bytes += encoded.bytes;
    this.pool.reserve(holderBytes + (isFirst ? memoryOf(encoded) : 0));
    if (share === undefined) return undefined;
    return (encoded.charge ??= new EventsCharge(memoryOf(encoded), this.pool)).hold(share);
  }

  release(encoded: EncodedEvents, holder: Holder | undefined): void {
    const isLast = --encoded.holders === 0;
    if (isLast) this.#bytes -= encoded.bytes;
    const freedBytes = isLast ? memoryOf(encoded) + (encoded.fields?.copiedBytes ?? 0) : 0;
    if (isLast) encoded.fields = undefined;
    if (holder !== undefined) encoded.charge!.release(holder);
    this.pool.release(holderBytes + freedBytes);
  }

  /** Returns held events as fields of a WatchResponse. All holders share the result. */
  fieldsOf(encoded: EncodedEvents): readonly Uint8Array[] {
    if (encoded.fields === undefined) {
      encoded.fields = encodeFields(encoded.events);
      this.pool.reserve(encoded.fields.copiedBytes);
    }
    return encoded.fields.chunks;
  }
}

/** `full`: retry after `onDrain` is called. `too-large`: the events exceed `maxRevisionBytes`. */
export type Offer = "queued" | "full" | "too-large";

type QueuedMessage = Exclude<WatchMessage, EventsMessage> | QueuedEvents;

/** The queue's array is shrunk when it has more unused slots than this. */
const queueSlotsKept = 1024;

/** A stream may queue this much while its user's share is full, so that a client that keeps up still gets small events. */
const guaranteedQueueBytes = 2048;

export class WatchStream {
  readonly watchers = new Map<bigint, Watcher>();
  readonly #onReadable: () => void;
  readonly #onDrain: (stream: WatchStream) => void;
  readonly #limits: WatchLimits;
  readonly #memory: QueueMemory;
  readonly #share: WaitableShare | undefined;
  /** Queued responses occupy the slots in [#head, #tail). */
  #queue: (QueuedMessage | undefined)[] = [];
  #head = 0;
  #tail = 0;
  #queuedBytes = 0;
  /** The number of queued responses that carry no events. */
  #queuedControls = 0;
  /** The number of queued responses that confirm a new watcher. */
  #queuedConfirmations = 0;
  /** The total number of progress notifications queued so far. */
  #notices = 0;
  #nextId = 0n;
  #isDrainAwaited = false;
  #isPoolAwaited = false;
  #isShareAwaited = false;
  /** The most recently queued events. Cleared when any events leave the queue. */
  #lastQueued: EncodedEvents | undefined;
  /** The dequeued response that is still being sent; see {@link retain}. */
  #retained: QueuedEvents | undefined;
  #isClosed = false;

  /**
   * @param onReadable Called when a response is added to a queue that is empty or has only confirmations.
   * @param onDrain Called when a full queue can take events again.
   * @param memory Shared by all streams.
   * @param share The client's share of that memory. Default: it may take all.
   */
  constructor(
    onReadable: () => void,
    onDrain: (stream: WatchStream) => void,
    limits: WatchLimits,
    memory: QueueMemory,
    share?: WaitableShare,
  ) {
    this.#share = share;
    this.#onReadable = onReadable;
    this.#onDrain = onDrain;
    this.#limits = limits;
    this.#memory = memory;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Whether the client sends requests without reading the responses. The caller should stop reading requests while this
   * is true.
   */
  get isOverrun(): boolean {
    return this.#queuedControls > this.#limits.maxQueueMessages;
  }

  /** Whether the queue is not empty, and every response in it confirms a new watcher. */
  get hasOnlyConfirmations(): boolean {
    return this.#queuedConfirmations > 0 && this.#queuedConfirmations === this.#tail - this.#head;
  }

  /** The size of the events in the response that {@link take} returns next. */
  get nextBytes(): number {
    const message = this.#queue[this.#head];
    return message?.kind === "events" ? message.bytes : 0;
  }

  /** The number of queued responses, on all streams, that share the latest events of that response. */
  get nextHolders(): number {
    const message = this.#queue[this.#head];
    return message?.kind === "events" ? message.parts.at(-1)!.holders : 0;
  }

  /** Whether the stream holds more than its reduced share of a pool that other streams wait for. */
  get holdsContendedMemory(): boolean {
    const heldBytes = this.#queuedBytes + (this.#retained?.bytes ?? 0);
    if (heldBytes > guaranteedQueueBytes && this.#share?.isAwaited === true) return true;
    return heldBytes > this.#limits.maxReducedQueueBytes && this.#memory.pool.isAwaited;
  }

  /** Keeps the events of the response that {@link take} has just returned charged, until {@link releaseRetained}. */
  retain(message: EventsMessage): void {
    assert(message instanceof QueuedEvents && this.#retained === undefined, "watch stream retained two responses");
    this.#retained = message;
    message.holders = message.parts.map((part) => this.#memory.hold(part, this.#share));
  }

  /** Returns the retained events as fields of a WatchResponse, in memory that all streams share. */
  retainedFields(): Uint8Array[] {
    return this.#retained?.parts.flatMap((part) => this.#memory.fieldsOf(part)) ?? [];
  }

  releaseRetained(): void {
    const retained = this.#retained;
    this.#retained = undefined;
    retained?.release(this.#memory);
  }

  /** Returns an unused watch ID. Automatically assigned IDs are never repeated on a stream. */
  nextFreeId(): bigint {
    while (this.watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  /** Queues a control response. These are accepted even if the queue is full. */
  push(message: Exclude<WatchMessage, EventsMessage>): void {
    if (!this.#isClosed) this.#queuedControls++;
    if (message.kind === "progress") this.#notices++;
    this.#add(message);
  }

  /** Whether the queue can take more events. If not, `onDrain` is called once it can. */
  requestSpace(): boolean {
    if (!this.#isFull) return true;
    this.#isDrainAwaited = true;
    return false;
  }

  /**
   * Tries to queue the events of one revision for a watcher. Either all of them are queued or none.
   * @param headerRevision The store's current revision.
   */
  offer(watcher: Watcher, batch: WatchedBatch, eventIndexes: readonly number[], headerRevision: number): Offer {
    if (!this.requestSpace()) return "full";
    // Encode all events before queueing any, so that a read error cannot leave a partial revision in the queue.
    const encoded = batch.encode(eventIndexes, watcher.options.wantsPrevious, this.#limits.maxRevisionBytes);
    return encoded === undefined ? "too-large" : this.offerEncoded(watcher, encoded, headerRevision);
  }

  /** Like {@link offer}, for events that are already encoded. */
  offerEncoded(watcher: Watcher, encoded: EncodedEvents, headerRevision: number): Offer {
    if (encoded === this.#lastQueued && this.#isFull) {
      // The events are already in this queue, so they need no extra memory unless they are copied into a coalesced
      // response.
      watcher.open = undefined;
    } else if (!this.requestSpace() || !this.#requestShare(encoded) || !this.#requestMemory(watcher, encoded))
      return "full";
    this.#join(watcher, encoded, headerRevision);
    this.#lastQueued = encoded;
    watcher.hasSentEvents = true;
    return "queued";
  }

  /** Events that no other stream holds wait while the client's share is full. Otherwise each of its streams could fill a queue. */
  #requestShare({ bytes, holders }: EncodedEvents): boolean {
    const share = this.#share;
    if (share === undefined || holders > 0 || this.#queuedBytes + bytes <= guaranteedQueueBytes || !share.isFull)
      return true;
    if (this.#isShareAwaited) return false;
    this.#isShareAwaited = true;
    share.onPressureRelieved(() => {
      this.#isShareAwaited = false;
      this.#onDrain(this);
    });
    return false;
  }

  /**
   * An empty queue accepts a revision of any size, so large ones must also wait for the shared pool. Replays get only half of
   * it: each step reads and encodes its own copy, so stalled ones would otherwise leave nothing for new revisions.
   */
  #requestMemory({ state }: Watcher, { bytes, holders }: EncodedEvents): boolean {
    const { pool } = this.#memory;
    if (holders > 0 || bytes <= this.#limits.maxReducedQueueBytes) return true;
    if (!(state === "synced" ? pool.isFull : pool.isUnderPressure)) return true;
    if (this.#isPoolAwaited) return false;
    this.#isPoolAwaited = true;
    pool.isAwaited = true;
    pool.onPressureRelieved(() => {
      pool.isAwaited = false;
      this.#isPoolAwaited = false;
      this.#onDrain(this);
    });
    return false;
  }

  get #isFull(): boolean {
    const { maxQueueBytes, maxReducedQueueBytes } = this.#limits;
    // The first test spares the usual, short queue a walk through the memory budgets.
    return (
      this.#queuedBytes >= Math.min(maxQueueBytes, maxReducedQueueBytes) && this.#queuedBytes >= this.#capacityBytes
    );
  }

  /**
   * The current queue limit. It is never zero, so that a blocked stream always has queued events whose removal triggers
   * `onDrain`.
   */
  get #capacityBytes(): number {
    const { maxQueueBytes, maxAllQueuesBytes, maxReducedQueueBytes } = this.#limits;
    return this.#memory.bytes < maxAllQueuesBytes && this.#memory.pool.spareBytes > 0
      ? maxQueueBytes
      : maxReducedQueueBytes;
  }

  #join(watcher: Watcher, encoded: EncodedEvents, revision: number): void {
    this.#queuedBytes += encoded.bytes;
    const holder = this.#memory.hold(encoded, this.#share);
    const { open } = watcher;
    // Do not coalesce across a progress notification, which would deliver later events before it.
    if (open !== undefined && open.bytes < this.#limits.maxJoinBytes && open.noticesBefore === this.#notices) {
      open.join(encoded, holder, revision);
      return;
    }
    watcher.open = new QueuedEvents(watcher, encoded, holder, revision, this.#notices);
    this.#add(watcher.open);
  }

  /** Dequeues the next response to send. */
  take(): WatchMessage | undefined {
    const message = this.#queue[this.#head];
    if (message === undefined) return undefined;
    this.#queue[this.#head++] = undefined;
    if (this.#head === this.#tail) {
      this.#head = 0;
      this.#tail = 0;
      if (this.#queue.length > queueSlotsKept) this.#queue = [];
    } else if (this.#head > queueSlotsKept) {
      // Drop consumed slots, so that a queue that never empties does not grow without bound.
      this.#queue = this.#queue.slice(this.#head, this.#tail);
      this.#tail -= this.#head;
      this.#head = 0;
    }
    if (message.kind === "events") this.#release(message);
    else this.#queuedControls--;
    if (message.kind === "created") this.#queuedConfirmations--;
    return message;
  }

  #release(message: QueuedEvents): void {
    const { watcher } = message;
    if (watcher.open === message) watcher.open = undefined;
    this.#queuedBytes -= message.bytes;
    this.#lastQueued = undefined;
    message.release(this.#memory);
    assert(this.#queuedBytes >= 0, "watch stream has a negative queue size");
    // Wait until the queue is half empty, so that a slow client causes a few large history reads instead of many small
    // ones.
    if (!this.#isDrainAwaited || this.#queuedBytes > this.#capacityBytes / 2) return;
    this.#isDrainAwaited = false;
    this.#onDrain(this);
  }

  #add(message: QueuedMessage): void {
    if (this.#isClosed) return;
    // The reader may be postponing the confirmations, which it must not do once another response waits behind them.
    const mustWake = this.#tail === this.#head || this.hasOnlyConfirmations;
    this.#queue[this.#tail++] = message;
    if (message.kind === "created") this.#queuedConfirmations++;
    if (mustWake) this.#onReadable();
  }

  /** Removes a watcher. Its queued events are still sent, but nothing is appended to them. */
  forget(watcher: Watcher): void {
    this.watchers.delete(watcher.id);
    watcher.open = undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.releaseRetained();
    this.#lastQueued = undefined;
    for (let i = this.#head; i < this.#tail; i++) {
      const message = this.#queue[i];
      if (message?.kind === "events") message.release(this.#memory);
    }
    this.#queue = [];
    this.#head = 0;
    this.#tail = 0;
    this.#queuedBytes = 0;
    this.#queuedControls = 0;
    this.#queuedConfirmations = 0;
    this.watchers.clear();
  }
}
