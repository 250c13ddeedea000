// Encodes the events of one revision for watchers. Each event is encoded at most twice, with and without `prev_kv`,
// regardless of the number of watchers.
import { WireWriter } from "../../../lib/bytes/wire-writer.ts";
import type { Event } from "../state/mvcc/events.ts";
import type { MvccStore } from "../state/mvcc/mvcc-store.ts";
import type { EventsCharge } from "./events-charge.ts";

/** The part of the MVCC store that watchers use. */
export type WatchSource = Pick<
  MvccStore,
  | "currentRevision"
  | "compactRevision"
  | "readEvents"
  | "readEventsOf"
  | "previousKeyValueOf"
  | "pin"
  | "versionAt"
  | "scan"
  | "generation"
  | "compactedDeletes"
  | "summarizeCompacted"
>;

/** Encoded mvccpb.Event messages of one revision. */
export interface EncodedEvents {
  readonly events: readonly Uint8Array[];
  /** The total size of `events`. */
  readonly bytes: number;
  /** Reference count: the number of queued responses that share these events. */
  holders: number;
  /** Set once a stream that has a share has held the events. */
  charge?: EventsCharge | undefined;
  /** The events as fields of a WatchResponse, once a response that is sent by reference has needed them. */
  fields?: EventFields | undefined;
}

export interface EventFields {
  readonly chunks: readonly Uint8Array[];
  /** The memory that the chunks take in addition to the events. */
  readonly copiedBytes: number;
}

/** The field number of `events` in WatchResponse. */
const eventsField = 11;
/** Larger events are referenced by their fields instead of being copied. */
const maxCopiedEventBytes = 4095;
const maxFieldHeadBytes = 6;

/** Encodes events as fields of a WatchResponse. */
export function encodeFields(events: readonly Uint8Array[]): EventFields {
  let copiedBytes = events.length * maxFieldHeadBytes;
  for (const { length } of events) if (length <= maxCopiedEventBytes) copiedBytes += length;
  const writer = new WireWriter(copiedBytes);
  for (const event of events.toReversed()) {
    if (event.length <= maxCopiedEventBytes) writer.raw(event);
    else writer.reference(event);
    writer.header(eventsField, event.length);
  }
  return { chunks: writer.finishChunks(), copiedBytes };
}

/** Estimated object overhead per encoded event. */
export const eventOverheadBytes = 128;

/** Approximate memory of encoded events. */
export function memoryOf({ events, bytes }: EncodedEvents): number {
  return bytes + events.length * eventOverheadBytes;
}

/**
 * Once this much of a revision is encoded, the rest is measured first. Encoding is synchronous, so no garbage is collected
 * meanwhile, and no pool is charged for events that turn out not to fit.
 */
const maxUnmeasuredBytes = 1024 * 1024;

export class WatchedBatch {
  readonly revision: number;
  readonly events: readonly Event[];
  readonly #source: WatchSource;
  readonly #floor: number | undefined;
  readonly #encoded: (Uint8Array | undefined)[] = [];
  readonly #encodedWithPrevious: (Uint8Array | undefined)[] = [];
  /** The measured sizes of previous values, so that further watchers do not read them again. */
  readonly #previousBytes: (number | undefined)[] = [];
  /**
   * The last results of `encode`, without and with `prev_kv`, because watchers of the same range request the same events.
   */
  readonly #last: ({ readonly indexes: readonly number[]; readonly encoded: EncodedEvents } | undefined)[] = [];

  /** @param floor The compact revision to assume when reading previous values. */
  constructor(source: WatchSource, revision: number, events: readonly Event[], floor?: number) {
    this.#source = source;
    this.revision = revision;
    this.events = events;
    this.#floor = floor;
  }

  /**
   * Encodes the events at `indexes`, or returns undefined if they exceed `maxBytes`. The result may be shared between
   * watchers and must not be modified.
   */
  encode(indexes: readonly number[], wantsPrevious: boolean, maxBytes: number): EncodedEvents | undefined {
    const last = this.#last[Number(wantsPrevious)];
    if (last !== undefined && areEqual(last.indexes, indexes)) return last.encoded;
    const events = new Array<Uint8Array>(indexes.length);
    let bytes = 0;
    for (let i = 0; i < indexes.length; i++) {
      const event = this.#encodeOne(indexes[i] as number, wantsPrevious);
      events[i] = event;
      const mustMeasure = bytes <= maxUnmeasuredBytes && bytes + event.length > maxUnmeasuredBytes;
      bytes += event.length;
      if (bytes > maxBytes) return undefined;
      if (mustMeasure && this.#exceeds(indexes.slice(i + 1), wantsPrevious, maxBytes - bytes)) return undefined;
    }
    const encoded = { events, bytes, holders: 0, charge: undefined, fields: undefined };
    this.#last[Number(wantsPrevious)] = { indexes, encoded };
    return encoded;
  }

  /** Whether the events' KeyValues alone exceed `maxBytes`. It copies nothing. */
  #exceeds(indexes: readonly number[], wantsPrevious: boolean, maxBytes: number): boolean {
    let bytes = 0;
    return indexes.some((index) => {
      const event = this.events[index] as Event;
      bytes += event.keyValue.length;
      if (wantsPrevious) bytes += this.#previousBytes[index] ??= this.#previousOf(event)?.length ?? 0;
      return bytes > maxBytes;
    });
  }

  #previousOf(event: Event): Uint8Array | undefined {
    return this.#source.previousKeyValueOf(event, this.revision, this.#floor);
  }

  #encodeOne(index: number, wantsPrevious: boolean): Uint8Array {
    const cache = wantsPrevious ? this.#encodedWithPrevious : this.#encoded;
    const cached = cache[index];
    if (cached !== undefined) return cached;
    const event = this.events[index] as Event;
    const encoded = encodeEvent(event, wantsPrevious ? this.#previousOf(event) : undefined);
    cache[index] = encoded;
    return encoded;
  }
}

function areEqual(left: readonly number[], right: readonly number[]): boolean {
  return left === right || (left.length === right.length && left.every((index, at) => index === right[at]));
}

/** Encodes an mvccpb.Event. */
export function encodeEvent(event: Event, previous: Uint8Array | undefined): Uint8Array {
  const writer = new WireWriter(event.keyValue.length + (previous?.length ?? 0) + 16);
  if (previous !== undefined) writer.bytesField(3, previous);
  writer.bytesField(2, event.keyValue);
  if (event.kind === "delete") writer.uintField(1, 1);
  return writer.finish();
}
