// A revision of more changes than a turn of the event loop has time for, on its way to the watchers that need it next. It
// is read from history in pieces; each watcher gets what concerns it in one piece at the end, since a revision is handed
// over whole.
//
// Memory is bounded: watchers with the same range and options share one list of events, nothing is collected for streams
// that are full, and when the lists exceed the limit some are discarded and left to a later pass.

import type { Event } from "../state/mvcc/events.ts";
import type { Watcher, WatchLimits } from "./watch-stream.ts";
import { type EncodedEvents, encodeEvent, eventOverheadBytes, memoryOf, type WatchSource } from "./watched-batch.ts";
import { WatcherIndex } from "./watcher-index.ts";

/** An entry in an array that grows, with the garbage that growing leaves. */
const referenceBytes = 32;
/** Encoding this many bytes takes as long as offering an event to a watcher. */
const bytesPerMatch = 64;

/** Watchers that receive the same events. */
export class WatcherGroup implements EncodedEvents {
  readonly watchers: [Watcher, ...Watcher[]];
  /**
   * - `complete`: `events` holds all of the revision that concerns them, once the replay is over.
   * - `blocked`: the revision concerns them, but none of their streams had room.
   * - `deferred`: they need another pass.
   * - `too-large`: their events alone exceed the limit.
   */
  outcome: "complete" | "blocked" | "deferred" | "too-large" = "complete";
  events: Uint8Array[] = [];
  bytes = 0;
  holders = 0;

  constructor(first: Watcher) {
    this.watchers = [first];
  }
}

export class ChunkedReplay {
  readonly revision: number;
  readonly #source: WatchSource;
  readonly #floor: number;
  readonly #limits: WatchLimits;
  readonly #release: () => void;
  /** Holds the first watcher of each group that is still `complete`. */
  readonly #index = new WatcherIndex();
  readonly #groups = new Map<Watcher, WatcherGroup>();
  /** Groups that hold events. */
  readonly #collecting: WatcherGroup[] = [];
  /** Upper bound of the memory of the encoded events, which groups share. */
  #eventBytes = 0;
  #references = 0;
  #sub = 0;
  #matches = 0;
  #stepEvents: number;

  /**
   * Holds what it still has to read until it is closed.
   * @param floor Versions that were valid at this revision can still be read, whatever was compacted.
   */
  constructor(source: WatchSource, revision: number, watchers: Iterable<Watcher>, floor: number, limits: WatchLimits) {
    this.#source = source;
    this.revision = revision;
    this.#floor = floor;
    this.#limits = limits;
    this.#release = source.pin(revision - 1);
    for (const watcher of watchers) {
      const first = this.#index.findEquivalent(watcher);
      if (first !== undefined) this.#groups.get(first)?.watchers.push(watcher);
      else {
        this.#index.add(watcher);
        this.#groups.set(watcher, new WatcherGroup(watcher));
      }
    }
    this.#stepEvents = Math.min(64, limits.catchUpMatchesMax / this.#groups.size);
  }

  get groups(): Iterable<WatcherGroup> {
    return this.#groups.values();
  }

  /** Reads some more events. Returns whether the replay is over. */
  step(): boolean {
    const { catchUpRevisionsMax, catchUpMatchesMax } = this.#limits;
    const eventsMax = Math.min(catchUpRevisionsMax, Math.ceil(this.#stepEvents));
    const { events, nextSub } = this.#source.readEventsOf(this.revision, this.#sub, eventsMax);
    this.#matches = 1;
    for (const event of events) {
      this.#collect(event);
      this.#enforceLimit();
    }
    this.#stepEvents = eventsMax * Math.min(4, catchUpMatchesMax / this.#matches);
    this.#sub = nextSub ?? 0;
    return nextSub === undefined || this.#index.isEmpty;
  }

  #collect(event: Event): void {
    let plain: Uint8Array | undefined;
    let withPrevious: Uint8Array | undefined;
    const blocked: WatcherGroup[] = [];
    this.#index.visitMatching(event, (first) => {
      const group = this.#groups.get(first) as WatcherGroup;
      this.#matches++;
      if (group.events.length === 0) {
        if (!group.watchers.some(({ stream }) => stream.requestSpace())) {
          blocked.push(group);
          return;
        }
        this.#collecting.push(group);
      }
      const encoded = first.options.wantsPrevious
        ? (withPrevious ??= this.#encode(event, this.#source.previousKeyValueOf(event, this.revision, this.#floor)))
        : (plain ??= this.#encode(event, undefined));
      group.events.push(encoded);
      group.bytes += encoded.length;
      this.#references++;
    });
    for (const group of blocked) this.#discard(group, "blocked");
  }

  #encode(event: Event, previous: Uint8Array | undefined): Uint8Array {
    const encoded = encodeEvent(event, previous);
    this.#eventBytes += encoded.length + eventOverheadBytes;
    this.#matches += encoded.length / bytesPerMatch;
    return encoded;
  }

  /** The first group is never deferred, so every pass makes progress. */
  #enforceLimit(): void {
    const { revisionBytesMax } = this.#limits;
    while (this.#eventBytes + this.#references * referenceBytes > revisionBytesMax) {
      const kept = Math.floor(this.#collecting.length / 2);
      for (const group of this.#collecting.splice(kept)) this.#discard(group, kept === 0 ? "too-large" : "deferred");
      const separateBytes = this.#collecting.reduce((sum, group) => sum + memoryOf(group), 0);
      this.#eventBytes = Math.min(this.#eventBytes, separateBytes);
    }
  }

  #discard(group: WatcherGroup, outcome: WatcherGroup["outcome"]): void {
    this.#index.remove(group.watchers[0]);
    this.#references -= group.events.length;
    group.outcome = outcome;
    group.events = [];
  }

  /** Lets compaction take what it has read. */
  close(): void {
    this.#release();
  }
}
