// Buffers the batches that a watch has received but not yet delivered. watch.ts handles overflow.

import type { Instant } from "../../lib/time/instant.ts";
import { type Event, Event_EventType } from "../../proto/gen/mvccpb/kv.ts";
import type { Header } from "../keys/key-value.ts";
import { keyIdentity } from "../keys/keys.ts";

/** The kind of a {@link WatchBatch}. */
export type BatchKind = "snapshot" | "delta" | "resync" | "progress";

/** A batch whose values are not yet decoded. */
export interface RawBatch {
  readonly kind: BatchKind;
  readonly revision: bigint;
  readonly events: readonly Event[];
  readonly isFullState: boolean;
  /** Header of the response with the newest event; undefined if the batch came from a range read. */
  readonly header: Header | undefined;
  /** A reader that has this batch has every change that was made before this time. */
  currentAt?: Instant | undefined;
}

/** A limit in bytes in addition to the limit in events, because values may be large. */
const maxBytes = 16 * 1024 * 1024;

export class WatchBuffer {
  readonly #maxEvents: number;
  #batches: RawBatch[] = [];
  #events = 0;
  #bytes = 0;

  constructor(maxEvents: number) {
    this.#maxEvents = maxEvents;
  }

  /** True when receiving should pause. A batch is always accepted whole, even if it exceeds the limits. */
  get isFull(): boolean {
    return this.#events >= this.#maxEvents || this.#bytes >= maxBytes;
  }

  /** True when the buffer is at most half full, so receiving may resume. */
  get isLow(): boolean {
    return this.#events <= this.#maxEvents / 2 && this.#bytes <= maxBytes / 2;
  }

  get events(): number {
    return this.#events;
  }

  get last(): RawBatch | undefined {
    return this.#batches.at(-1);
  }

  push(batch: RawBatch): void {
    this.#batches.push(batch);
    this.#count(batch, 1);
  }

  shift(): RawBatch | undefined {
    const batch = this.#batches.shift();
    if (batch !== undefined) this.#count(batch, -1);
    return batch;
  }

  /** Merges the batches into one with only the newest event of each key. A snapshot or resync keeps its kind. */
  coalesce(): void {
    if (this.#batches.length < 2) return;
    const newest = new Map<string, Event>();
    let kind: BatchKind = "progress";
    let isFullState = false;
    let currentAt: Instant | undefined;
    for (const batch of this.#batches) {
      currentAt = batch.currentAt ?? currentAt;
      if (batch.kind === "resync" || kind === "progress") kind = batch.kind;
      if (batch.isFullState) {
        isFullState = true;
        newest.clear();
      }
      for (const event of batch.events) {
        const id = keyIdentity(event.kv!.key);
        newest.delete(id); // Keeps the map in the order of the newest events.
        newest.set(id, event);
      }
    }
    const { revision, header } = this.#batches.at(-1)!;
    // A full state has no deletes: a key that is absent does not exist.
    const events = [...newest.values()].filter((event) => !isFullState || event.type === Event_EventType.PUT);
    this.#batches = [];
    this.#events = 0;
    this.#bytes = 0;
    this.push({ kind, revision, events, isFullState, header, currentAt });
  }

  #count(batch: RawBatch, sign: 1 | -1): void {
    this.#events += sign * Math.max(1, batch.events.length);
    for (const { kv } of batch.events) this.#bytes += sign * (kv!.key.length + kv!.value.length);
  }
}
