// Replays one revision that has too many events to process in one event loop iteration. The events are read from
// history in chunks. Each watcher receives its matching events together at the end, because revisions are delivered
// atomically.
//
// Memory is bounded: watchers with the same range and options share one list of events, nothing is collected for
// streams that are full, and when the lists exceed the limit some are discarded and left to a later pass.

import type { Event } from "../state/mvcc/events.ts";
import type { Watcher, WatchLimits } from "./watch-stream.ts";
import { type EncodedEvents, encodeEvent, eventOverheadBytes, memoryOf, type WatchSource } from "./watched-batch.ts";
import { WatcherIndex } from "./watcher-index.ts";

/** Estimated memory per array element, including the garbage left by growing the array. */
const referenceBytes = 32;
/** Encoding this many bytes costs about as much as matching one event against one watcher. */
const bytesPerMatch = 64;

/** Watchers that receive the same events. */
export class WatcherGroup implements EncodedEvents {
  readonly watchers: [Watcher, ...Watcher[]];
  /**
   * - `complete`: once the replay has finished, `events` holds all of their matching events.
   * - `blocked`: the revision has matching events, but all of their streams were full.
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
  /** The watchers that wait for this replay. The hub removes those that are cancelled. */
  readonly watchers: Set<Watcher>;
  readonly #source: WatchSource;
  readonly #floor: number;
  readonly #limits: WatchLimits;
  readonly #release: () => void;
  /** Contains the first watcher of each group that is still `complete`. */
  readonly #index = new WatcherIndex();
  readonly #groups = new Map<Watcher, WatcherGroup>();
  /** Groups that have collected at least one event. */
  readonly #collecting: WatcherGroup[] = [];
  /** An upper bound on the memory of the encoded events, which are shared between groups. */
  #eventBytes = 0;
  #references = 0;
  #sub = 0;
  #matches = 0;
  #stepEvents: number;

  /**
   * Pins the preceding revision until {@link close} is called.
   * @param floor The compact revision to assume when reading previous values.
   */
  constructor(source: WatchSource, revision: number, watchers: Iterable<Watcher>, floor: number, limits: WatchLimits) {
    this.#source = source;
    this.revision = revision;
    this.watchers = new Set(watchers);
    this.#floor = floor;
    this.#limits = limits;
    this.#release = source.pin(revision - 1, (isForced) => {
      if (isForced) this.close();
    });
    for (const watcher of this.watchers) {
      const first = this.#index.findEquivalent(watcher);
      if (first !== undefined) this.#groups.get(first)?.watchers.push(watcher);
      else {
        this.#index.add(watcher);
        this.#groups.set(watcher, new WatcherGroup(watcher));
      }
    }
    this.#stepEvents = Math.min(64, limits.maxCatchUpMatches / this.#groups.size);
  }

  get groups(): Iterable<WatcherGroup> {
    return this.#groups.values();
  }

  /** Approximate memory of the events collected so far. */
  get bytes(): number {
    return this.#eventBytes + this.#references * referenceBytes;
  }

  /** Processes the next chunk of events. Returns whether the replay has finished. */
  step(): boolean {
    const { maxCatchUpRevisions, maxCatchUpMatches } = this.#limits;
    const maxEvents = Math.min(maxCatchUpRevisions, Math.ceil(this.#stepEvents));
    const { events, nextSub } = this.#source.readEventsOf(this.revision, this.#sub, maxEvents);
    this.#matches = 1;
    for (const event of events) {
      this.#collect(event);
      this.#enforceLimit();
    }
    this.#stepEvents = maxEvents * Math.min(4, maxCatchUpMatches / this.#matches);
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
    const { maxRevisionBytes } = this.#limits;
    while (this.bytes > maxRevisionBytes) {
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

  /** Unpins the revision, and leaves the watchers where they were. A replay without watchers must not be stepped. */
  close(): void {
    this.watchers.clear();
    this.#release();
  }
}
