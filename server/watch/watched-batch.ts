// Encodes the events of one revision for watchers. Each event is encoded at most twice, with and without `prev_kv`,
// regardless of the number of watchers.
import { WireWriter } from "../lib/wire-writer.ts";
import type { Event } from "../state/mvcc/events.ts";
import type { MvccStore } from "../state/mvcc/mvcc-store.ts";

/** The part of the MVCC store that watchers use. */
export type WatchSource = Pick<
  MvccStore,
  "currentRevision" | "compactRevision" | "readEvents" | "readEventsOf" | "previousKeyValueOf" | "pin"
>;

/** Encoded mvccpb.Event messages of one revision. */
export interface EncodedEvents {
  readonly events: readonly Uint8Array[];
  /** The total size of `events`. */
  readonly bytes: number;
  /** Reference count: the number of queued responses that share these events. */
  holders: number;
}

/** Estimated object overhead per encoded event. */
export const eventOverheadBytes = 128;

/** Approximate memory of encoded events. */
export function memoryOf({ events, bytes }: EncodedEvents): number {
  return bytes + events.length * eventOverheadBytes;
}

export class WatchedBatch {
  readonly revision: number;
  readonly events: readonly Event[];
  readonly #source: WatchSource;
  readonly #floor: number | undefined;
  readonly #encoded: (Uint8Array | undefined)[] = [];
  readonly #encodedWithPrevious: (Uint8Array | undefined)[] = [];
  /** Caches the last call to `encode`, because watchers of the same range request the same events. */
  #lastIndexes: readonly number[] | undefined;
  #lastWantsPrevious = false;
  #last: EncodedEvents | undefined;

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
    if (this.#last !== undefined && this.#lastIndexes === indexes && this.#lastWantsPrevious === wantsPrevious) {
      return this.#last;
    }
    const events = new Array<Uint8Array>(indexes.length);
    let bytes = 0;
    for (let i = 0; i < indexes.length; i++) {
      const event = this.#encodeOne(indexes[i] as number, wantsPrevious);
      events[i] = event;
      bytes += event.length;
      if (bytes > maxBytes) return undefined;
    }
    this.#lastIndexes = indexes;
    this.#lastWantsPrevious = wantsPrevious;
    this.#last = { events, bytes, holders: 0 };
    return this.#last;
  }

  #encodeOne(index: number, wantsPrevious: boolean): Uint8Array {
    const cache = wantsPrevious ? this.#encodedWithPrevious : this.#encoded;
    const cached = cache[index];
    if (cached !== undefined) return cached;
    const event = this.events[index] as Event;
    const previous = wantsPrevious ? this.#source.previousKeyValueOf(event, this.revision, this.#floor) : undefined;
    const encoded = encodeEvent(event, previous);
    cache[index] = encoded;
    return encoded;
  }
}

/** Encodes an mvccpb.Event. */
export function encodeEvent(event: Event, previous: Uint8Array | undefined): Uint8Array {
  const writer = new WireWriter(event.keyValue.length + (previous?.length ?? 0) + 16);
  if (previous !== undefined) writer.bytesField(3, previous);
  writer.bytesField(2, event.keyValue);
  if (event.kind === "delete") writer.uintField(1, 1);
  return writer.finish();
}
