// The changes of one revision on their way to watchers: each is brought into wire form once, and once more with the
// previous version if a watcher wants it, however many watchers there are.
import { WireWriter } from "../lib/wire-writer.ts";
import type { Event } from "../state/mvcc/events.ts";
import type { MvccStore } from "../state/mvcc/mvcc-store.ts";

/** What watching needs of the store. */
export type WatchSource = Pick<
  MvccStore,
  "currentRevision" | "compactRevision" | "readEvents" | "readEventsOf" | "previousKeyValueOf" | "pin"
>;

/** Some events of one revision, mvccpb.Event each, in wire form. */
export interface EncodedEvents {
  readonly events: readonly Uint8Array[];
  /** Sum of their lengths. */
  readonly bytes: number;
  /** Messages in queues that they are in: in memory they are once. */
  holders: number;
}

/** Memory of an encoded event beyond its bytes. */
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
  /** What was asked for last, and the answer: watchers of one range ask for the same. */
  #lastIndexes: readonly number[] | undefined;
  #lastWantsPrevious = false;
  #last: EncodedEvents | undefined;

  /** @param floor Versions that were valid at this revision can still be read, whatever was compacted. */
  constructor(source: WatchSource, revision: number, events: readonly Event[], floor?: number) {
    this.#source = source;
    this.revision = revision;
    this.events = events;
    this.#floor = floor;
  }

  /**
   * The events at `indexes`, or undefined if they exceed `bytesMax`. The answer may be given to several watchers, and must
   * not be changed.
   */
  encode(indexes: readonly number[], wantsPrevious: boolean, bytesMax: number): EncodedEvents | undefined {
    if (this.#last !== undefined && this.#lastIndexes === indexes && this.#lastWantsPrevious === wantsPrevious) {
      return this.#last;
    }
    const events = new Array<Uint8Array>(indexes.length);
    let bytes = 0;
    for (let i = 0; i < indexes.length; i++) {
      const event = this.#encodeOne(indexes[i] as number, wantsPrevious);
      events[i] = event;
      bytes += event.length;
      if (bytes > bytesMax) return undefined;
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

/** mvccpb.Event in wire form. */
export function encodeEvent(event: Event, previous: Uint8Array | undefined): Uint8Array {
  const writer = new WireWriter(event.keyValue.length + (previous?.length ?? 0) + 16);
  if (previous !== undefined) writer.bytesField(3, previous);
  writer.bytesField(2, event.keyValue);
  if (event.kind === "delete") writer.uintField(1, 1);
  return writer.finish();
}
