// The only code that applies watch batches to a map. It is pure, and a delta costs time in proportion to its events.

import type { KeyValue } from "../keys/key-value.ts";
import type { WatchBatch, WatchEvent } from "./watch-event.ts";

/** What one event did to a key. `undefined` means that the key is not in the mirror. */
export interface KeyChange<T, V> {
  readonly key: string;
  readonly before: V | undefined;
  /** The same as `before` after an `invalid` event: the last valid value is kept. */
  readonly after: V | undefined;
  /** `undefined` for a key that a full state lacks, which may have been deleted in any way or lost by the store. */
  readonly event: WatchEvent<T> | undefined;
}

/** The keys of a watched range. `T` is the type of the decoded values, and `V` that of the entries. */
export class RangeMirror<T, V> {
  readonly entries = new Map<string, V>();
  readonly #toEntry: (kv: KeyValue<T>) => V | undefined;

  /** A put for which `toEntry` returns `undefined`, such as a tombstone or unrelated data, removes its key. */
  constructor(toEntry: (kv: KeyValue<T>) => V | undefined) {
    this.#toEntry = toEntry;
  }

  /** Applies a whole batch, and returns its changes in order. */
  apply(batch: WatchBatch<T>): readonly KeyChange<T, V>[] {
    const removed: KeyChange<T, V>[] = [];
    if (batch.isFullState && this.entries.size > 0) {
      const present = new Set(batch.events.map(({ key }) => key));
      for (const key of this.entries.keys()) if (!present.has(key)) removed.push(this.#change(key, undefined));
    }
    return removed.concat(batch.events.map((event) => this.#change(event.key, event)));
  }

  /**
   * Applies a batch one revision at a time, and yields each revision when {@link entries} is the state of the range at
   * that revision. A snapshot or resync is one state. The caller must iterate to the end before the next batch.
   */
  *applyByRevision(batch: WatchBatch<T>): Generator<bigint> {
    if (batch.kind !== "delta") {
      this.apply(batch);
      yield batch.revision;
      return;
    }
    for (const [index, event] of batch.events.entries()) {
      this.#change(event.key, event);
      if (batch.events[index + 1]?.modRevision !== event.modRevision) yield event.modRevision;
    }
  }

  #change(key: string, event: WatchEvent<T> | undefined): KeyChange<T, V> {
    const before = this.entries.get(key);
    if (event?.type === "invalid") return { key, before, after: before, event };
    const after = event?.type === "put" ? this.#toEntry(event.kv) : undefined;
    if (after === undefined) this.entries.delete(key);
    else this.entries.set(key, after);
    return { key, before, after, event };
  }
}
