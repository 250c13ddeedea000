// One client's stream of watchers: the messages that wait to be sent to it, in order, within a limit.
//
// Events do not wait without bound for a slow client. When the queue is full, a watcher stops being offered new ones
// and reads them from history later; nothing is kept for it meanwhile but its revision.
import { assert } from "../lib/assert.ts";
import type { MemoryBudget } from "../lib/memory-budget.ts";
import type { KeyRange } from "../state/key-range.ts";
import { type EncodedEvents, memoryOf, type WatchedBatch } from "./watched-batch.ts";

export interface WatchLimits {
  /** Bytes of events that may wait on one stream. A single revision may exceed it, since it is not divided. */
  readonly queueBytesMax: number;
  /** Bytes of events that may wait on all streams together before each has only this much room. */
  readonly allQueuesBytesMax: number;
  readonly reducedQueueBytesMax: number;
  /** Memory for the events of one revision. A watcher whose events alone exceed it is cancelled. */
  readonly revisionBytesMax: number;
  /** What all watchers together may take. One more is refused. */
  readonly watchersBytesMax: number;
  /** Messages other than events that may wait on one stream before its client's requests are left unread. */
  readonly queueMessagesMax: number;
  /** Consecutive revisions for one watcher are joined into one message up to this size. */
  readonly joinBytesMax: number;
  /** Revisions and bytes that are read from history at a time. */
  readonly catchUpRevisionsMax: number;
  readonly catchUpBytesMax: number;
  /** Events that are compared with watchers' ranges at a time. */
  readonly catchUpMatchesMax: number;
}

export const watchLimitsDefault: WatchLimits = {
  queueBytesMax: 4 * 1024 * 1024,
  allQueuesBytesMax: 256 * 1024 * 1024,
  reducedQueueBytesMax: 64 * 1024,
  revisionBytesMax: 1024 * 1024 * 1024,
  watchersBytesMax: 128 * 1024 * 1024,
  queueMessagesMax: 10_000,
  joinBytesMax: 256 * 1024,
  catchUpRevisionsMax: 1000,
  catchUpBytesMax: 1024 * 1024,
  catchUpMatchesMax: 100_000,
};

export type WatchMessage =
  | { readonly kind: "created"; readonly watchId: bigint; readonly revision: number }
  /** The watcher was never made, or is over. `watchId` is -1 when it was never made. */
  | {
      readonly kind: "canceled";
      readonly watchId: bigint;
      readonly isCreation: boolean;
      readonly revision: number;
      readonly reason: string;
      readonly compactRevision: number;
    }
  /** Nothing up to `revision` is outstanding, for one watcher or, with id -1, for all of the stream. */
  | { readonly kind: "progress"; readonly watchId: bigint; readonly revision: number }
  | EventsMessage;

export interface EventsMessage {
  readonly kind: "events";
  readonly watchId: bigint;
  /** It may have been cancelled since the events were queued. */
  readonly watcher: Watcher;
  /** Revision of the store when the newest of these events was handed over. */
  readonly revision: number;
  /** mvccpb.Event each, in wire form. Whole revisions, ascending. */
  readonly events: readonly Uint8Array[];
  /** Sum of the events' lengths. */
  readonly bytes: number;
  readonly allowsFragments: boolean;
}

export interface WatcherOptions {
  readonly range: KeyRange;
  readonly wantsPuts: boolean;
  readonly wantsDeletes: boolean;
  readonly wantsPrevious: boolean;
  /** Responses may be split inside a revision when they get large. */
  readonly allowsFragments: boolean;
  /** Wants to hear how far it is when nothing happens. */
  readonly wantsProgress: boolean;
}

/**
 * - `synced`: has everything up to the current revision, and gets new batches as they come.
 * - `unsynced`: reads history until it has caught up.
 * - `blocked`: its stream has no room; it goes on reading history when there is some again.
 * - `compacted`: what it needs next is gone. It was told so, and hears no more; its id stays taken until it is cancelled.
 * - `closed`: cancelled.
 */
export type WatcherState = "synced" | "unsynced" | "blocked" | "compacted" | "closed";

/**
 * One watcher: what it wants, and how far it is. `nextRevision` is the only truth about its progress: everything
 * before it was handed over or did not concern it, everything from it on was not.
 */
export class Watcher {
  readonly id: bigint;
  readonly options: WatcherOptions;
  readonly stream: WatchStream;
  state: WatcherState;
  nextRevision: number;
  /** Whether anything was sent since the last regular progress notice. */
  hasSentEvents = false;
  /** The message in its stream's queue that its next events may still be joined to. */
  open: QueuedEvents | undefined = undefined;

  constructor(id: bigint, options: WatcherOptions, stream: WatchStream, nextRevision: number, state: WatcherState) {
    this.id = id;
    this.options = options;
    this.stream = stream;
    this.nextRevision = nextRevision;
    this.state = state;
  }
}

/** Events that wait in a stream's queue. */
class QueuedEvents implements EventsMessage {
  readonly kind = "events";
  readonly watcher: Watcher;
  /** Progress notices that were queued before it. */
  readonly noticesBefore: number;
  revision: number;
  bytes: number;
  /** What it was made with, whose events it shares with other watchers' messages. */
  readonly #first: EncodedEvents;
  /** What was joined to the first. */
  #others: EncodedEvents[] | undefined = undefined;
  /** The events of all of them, once there is more than the first. */
  #joinedEvents: Uint8Array[] | undefined = undefined;

  constructor(watcher: Watcher, encoded: EncodedEvents, revision: number, noticesBefore: number) {
    this.watcher = watcher;
    this.noticesBefore = noticesBefore;
    this.revision = revision;
    this.bytes = encoded.bytes;
    this.#first = encoded;
  }

  get watchId(): bigint {
    return this.watcher.id;
  }

  get allowsFragments(): boolean {
    return this.watcher.options.allowsFragments;
  }

  get events(): readonly Uint8Array[] {
    return this.#joinedEvents ?? this.#first.events;
  }

  join(encoded: EncodedEvents, revision: number): void {
    this.#others ??= [];
    this.#others.push(encoded);
    this.#joinedEvents ??= [...this.#first.events];
    for (const event of encoded.events) this.#joinedEvents.push(event);
    this.bytes += encoded.bytes;
    this.revision = revision;
  }

  /** It has left the queue. */
  release(memory: QueueMemory): void {
    memory.release(this.#first);
    if (this.#others !== undefined) for (const other of this.#others) memory.release(other);
  }
}

/** Memory of a queue's reference to events. */
const holderBytes = 32;

/** What the queues of all streams hold together. Events that wait in many of them count once. */
export class QueueMemory {
  /** Also counts the objects around the events. */
  readonly pool: MemoryBudget;
  #bytes = 0;

  constructor(pool: MemoryBudget) {
    this.pool = pool;
  }

  get bytes(): number {
    return this.#bytes;
  }

  hold(encoded: EncodedEvents): void {
    const isFirst = encoded.holders++ === 0;
    if (isFirst) this.#bytes += encoded.bytes;
    this.pool.reserve(holderBytes + (isFirst ? memoryOf(encoded) : 0));
  }

  release(encoded: EncodedEvents): void {
    const isLast = --encoded.holders === 0;
    if (isLast) this.#bytes -= encoded.bytes;
    this.pool.release(holderBytes + (isLast ? memoryOf(encoded) : 0));
  }
}

/** `full`: `onDrain` is called when to try again. `too-large`: the events exceed `revisionBytesMax`. */
export type Offer = "queued" | "full" | "too-large";

type QueuedMessage = Exclude<WatchMessage, EventsMessage> | QueuedEvents;

/** A queue that had more places than this gives them back once it is empty. */
const queueSlotsKept = 1024;

export class WatchStream {
  readonly watchers = new Map<bigint, Watcher>();
  readonly #onReadable: () => void;
  readonly #onDrain: (stream: WatchStream) => void;
  readonly #limits: WatchLimits;
  readonly #memory: QueueMemory;
  /** What waits stands from #head to before #tail. */
  #queue: (QueuedMessage | undefined)[] = [];
  #head = 0;
  #tail = 0;
  #queuedBytes = 0;
  /** Messages in the queue that are not events. */
  #queuedControls = 0;
  /** Progress notices that were ever queued. */
  #notices = 0;
  #nextId = 0n;
  #isDrainAwaited = false;
  #isPoolAwaited = false;
  /** The events queued last, while they are certain to be in the queue. */
  #lastQueued: EncodedEvents | undefined;
  #isClosed = false;

  /**
   * @param onReadable Called when a message waits and none did before.
   * @param onDrain Called when the queue was full, and is no more.
   * @param memory Shared by all streams.
   */
  constructor(
    onReadable: () => void,
    onDrain: (stream: WatchStream) => void,
    limits: WatchLimits,
    memory: QueueMemory,
  ) {
    this.#onReadable = onReadable;
    this.#onDrain = onDrain;
    this.#limits = limits;
    this.#memory = memory;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The client sends requests and does not read the answers; no more should be read of it until it does. */
  get isOverrun(): boolean {
    return this.#queuedControls > this.#limits.queueMessagesMax;
  }

  /** Bytes of events in the message that {@link take} returns next. */
  get nextBytes(): number {
    const message = this.#queue[this.#head];
    return message?.kind === "events" ? message.bytes : 0;
  }

  /** An id for a watcher whose client left the choice to us. Never one that was given before. */
  nextFreeId(): bigint {
    while (this.watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  /** Adds a message other than events. These are always taken. */
  push(message: Exclude<WatchMessage, EventsMessage>): void {
    if (!this.#isClosed) this.#queuedControls++;
    if (message.kind === "progress") this.#notices++;
    this.#add(message);
  }

  /** Whether the queue takes more events. If not, `onDrain` is called when it does. */
  requestSpace(): boolean {
    if (this.#queuedBytes < this.#capacityBytes) return true;
    this.#isDrainAwaited = true;
    return false;
  }

  /**
   * Offers the events of one revision to a watcher of this stream. Unless they are `queued`, the watcher has nothing of
   * this revision.
   * @param headerRevision Revision of the store now.
   */
  offer(watcher: Watcher, batch: WatchedBatch, eventIndexes: readonly number[], headerRevision: number): Offer {
    if (!this.requestSpace()) return "full";
    // All of them before any is queued: one that cannot be read must not leave half a revision behind.
    const encoded = batch.encode(eventIndexes, watcher.options.wantsPrevious, this.#limits.revisionBytesMax);
    return encoded === undefined ? "too-large" : this.offerEncoded(watcher, encoded, headerRevision);
  }

  /** The same for events that are in wire form already. */
  offerEncoded(watcher: Watcher, encoded: EncodedEvents, headerRevision: number): Offer {
    if (this.#queuedBytes >= this.#capacityBytes && encoded === this.#lastQueued) {
      // The events are in this queue already, so they cost nothing unless they are copied into a joined message.
      watcher.open = undefined;
    } else if (!this.requestSpace() || !this.#requestMemory(encoded)) return "full";
    this.#join(watcher, encoded, headerRevision);
    this.#lastQueued = encoded;
    watcher.hasSentEvents = true;
    return "queued";
  }

  /** An empty queue takes a revision of any size, so large ones must also wait while the shared pool is full. */
  #requestMemory({ bytes, holders }: EncodedEvents): boolean {
    const { pool } = this.#memory;
    if (!pool.isFull || holders > 0 || bytes <= this.#limits.reducedQueueBytesMax) return true;
    if (this.#isPoolAwaited) return false;
    this.#isPoolAwaited = true;
    pool.onPressureRelieved(() => {
      this.#isPoolAwaited = false;
      this.#onDrain(this);
    });
    return false;
  }

  /** What may wait now. Never nothing: whoever waits for room hears of it when this stream's own queue gets shorter. */
  get #capacityBytes(): number {
    const { queueBytesMax, allQueuesBytesMax, reducedQueueBytesMax } = this.#limits;
    return this.#memory.bytes < allQueuesBytesMax && this.#memory.pool.spareBytes > 0
      ? queueBytesMax
      : reducedQueueBytesMax;
  }

  #join(watcher: Watcher, encoded: EncodedEvents, revision: number): void {
    this.#queuedBytes += encoded.bytes;
    this.#memory.hold(encoded);
    const { open } = watcher;
    // What came behind a progress notice must not be heard before it.
    if (open !== undefined && open.bytes < this.#limits.joinBytesMax && open.noticesBefore === this.#notices) {
      open.join(encoded, revision);
      return;
    }
    watcher.open = new QueuedEvents(watcher, encoded, revision, this.#notices);
    this.#add(watcher.open);
  }

  /** The next message to send, which is then the caller's. */
  take(): WatchMessage | undefined {
    const message = this.#queue[this.#head];
    if (message === undefined) return undefined;
    this.#queue[this.#head++] = undefined;
    if (this.#head === this.#tail) {
      this.#head = 0;
      this.#tail = 0;
      if (this.#queue.length > queueSlotsKept) this.#queue = [];
    } else if (this.#head > queueSlotsKept) {
      // A queue that never runs empty must not grow with all that ever went through it.
      this.#queue = this.#queue.slice(this.#head, this.#tail);
      this.#tail -= this.#head;
      this.#head = 0;
    }
    if (message.kind === "events") this.#release(message);
    else this.#queuedControls--;
    return message;
  }

  #release(message: QueuedEvents): void {
    const { watcher } = message;
    if (watcher.open === message) watcher.open = undefined;
    this.#queuedBytes -= message.bytes;
    this.#lastQueued = undefined;
    message.release(this.#memory);
    assert(this.#queuedBytes >= 0, "a watch stream gave out more than it took");
    // Half empty, so that a slow reader causes few large reads of history instead of many small ones.
    if (!this.#isDrainAwaited || this.#queuedBytes > this.#capacityBytes / 2) return;
    this.#isDrainAwaited = false;
    this.#onDrain(this);
  }

  #add(message: QueuedMessage): void {
    if (this.#isClosed) return;
    this.#queue[this.#tail++] = message;
    if (this.#tail === this.#head + 1) this.#onReadable();
  }

  /** A watcher ended: events already queued for it are still sent, but nothing is joined to them. */
  forget(watcher: Watcher): void {
    this.watchers.delete(watcher.id);
    watcher.open = undefined;
  }

  close(): void {
    this.#isClosed = true;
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
    this.watchers.clear();
  }
}
