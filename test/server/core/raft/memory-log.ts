// An in-memory `LogReader` for tests and the simulator. It follows the rules of `Save`. Not for production use.

import { assert } from "../../../../lib/assert.ts";
import type { LogGap, LogReader } from "../../../../server/core/raft/log-reader.ts";
import type { Save } from "../../../../server/core/raft/ready.ts";
import {
  type Entry,
  type EntryId,
  emptyHardState,
  entrySizeBytes,
  type HardState,
  noEntryId,
  type SnapshotMeta,
} from "../../../../server/core/raft/types.ts";

export class MemoryLog implements LogReader {
  // `#entries[i]` has index `#compacted.index + 1 + i`.
  #entries: Entry[] = [];
  #compacted: EntryId = noEntryId;
  #snapshot: SnapshotMeta | undefined;
  hardState: HardState = emptyHardState;

  firstIndex(): number {
    return this.#compacted.index + 1;
  }

  lastIndex(): number {
    return this.#compacted.index + this.#entries.length;
  }

  term(index: number): number | LogGap {
    if (index === this.#compacted.index) return this.#compacted.term;
    if (index < this.#compacted.index) return "compacted";
    return this.#entries[index - this.firstIndex()]?.term ?? "unavailable";
  }

  entries(low: number, high: number, maxBytes: number): readonly Entry[] | LogGap {
    if (low < this.firstIndex()) return "compacted";
    if (low > this.lastIndex()) return "unavailable";
    const from = low - this.firstIndex();
    const end = Math.min(high - this.firstIndex(), this.#entries.length);
    let to = from;
    let bytes = 0;
    while (to < end && (to === from || bytes + entrySizeBytes(this.#entries[to] as Entry) <= maxBytes))
      bytes += entrySizeBytes(this.#entries[to++] as Entry);
    return this.#entries.slice(from, to);
  }

  snapshot(): SnapshotMeta | undefined {
    return this.#snapshot;
  }

  /** Applies a complete save. */
  save(save: Save): void {
    this.hardState = save.hardState;
    if (save.snapshot !== undefined) this.install(save.snapshot);
    this.append(save.entries);
  }

  /** Appends entries, first truncating any that they replace. */
  append(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    assert(
      first.index > this.#compacted.index && first.index <= this.lastIndex() + 1,
      () => `cannot append entry ${first.index} to log [${this.firstIndex()}, ${this.lastIndex()}]`,
    );
    this.#entries.length = first.index - this.firstIndex();
    for (const entry of entries) this.#entries.push(entry);
  }

  /** Replaces the whole log with a snapshot. */
  install(snapshot: SnapshotMeta): void {
    this.#entries = [];
    this.#compacted = { index: snapshot.index, term: snapshot.term };
    this.#snapshot = snapshot;
  }

  /** Sets the snapshot that `snapshot()` returns. */
  offerSnapshot(snapshot: SnapshotMeta): void {
    assert(snapshot.index >= this.#compacted.index, () => `snapshot at ${snapshot.index} precedes the compacted index`);
    this.#snapshot = snapshot;
  }

  /** Discards entries up to `index`, which the current snapshot must cover. */
  compactTo(index: number): void {
    assert(
      index <= (this.#snapshot?.index ?? 0) && index <= this.lastIndex(),
      () => `compact index ${index} exceeds snapshot index ${this.#snapshot?.index} or last index ${this.lastIndex()}`,
    );
    if (index <= this.#compacted.index) return;
    const term = this.term(index);
    assert(typeof term === "number", () => `no term at ${index}`);
    this.#entries = this.#entries.slice(index - this.#compacted.index);
    this.#compacted = { index, term };
  }

  /** Returns an independent copy. */
  copy(): MemoryLog {
    const copy = new MemoryLog();
    copy.#entries = this.#entries.slice();
    copy.#compacted = this.#compacted;
    copy.#snapshot = this.#snapshot;
    copy.hardState = this.hardState;
    return copy;
  }
}
