// The tail of the log that is not yet known to be durable: entries and possibly a snapshot. They are returned for
// saving and dropped once the save is acknowledged.
import { assert } from "../../../lib/assert.ts";
import { type Entry, entrySizeBytes, type SnapshotMeta } from "./types.ts";

/**
 * Layout:
 *
 *     log:  ... 7 8 | 9 10 11     | 12 13
 *           durable | in progress | new        `offset` is 9, `inProgressTo` is 11
 *
 * A snapshot, if present, replaces everything before `offset`, which is its index plus one.
 */
export class Unstable {
  // `#entries[#start]` has index `offset`. Elements before `#start` were dropped and are removed in batches, which
  // makes dropping O(1) amortized.
  #entries: Entry[] = [];
  #start = 0;
  #offset: number;
  #inProgressTo: number;
  #snapshot: SnapshotMeta | undefined;
  #snapshotInProgress = false;

  /** `lastDurable` is the index of the last durable entry. */
  constructor(lastDurable: number) {
    this.#offset = lastDurable + 1;
    this.#inProgressTo = lastDurable;
  }

  /** The first index that is not known to be durable. */
  get offset(): number {
    return this.#offset;
  }

  get lastIndex(): number {
    return this.#offset + this.#entries.length - this.#start - 1;
  }

  get snapshot(): SnapshotMeta | undefined {
    return this.#snapshot;
  }

  /** Whether there are entries or a snapshot that have not been returned for saving. */
  get hasNew(): boolean {
    return this.#inProgressTo < this.lastIndex || (this.#snapshot !== undefined && !this.#snapshotInProgress);
  }

  entry(index: number): Entry {
    const entry = this.#entries[index - this.#offset + this.#start];
    assert(
      entry !== undefined,
      () => `entry ${index} is outside the unstable range [${this.#offset}, ${this.lastIndex}]`,
    );
    return entry;
  }

  /** Returns the entries in [low, high), limited to `maxBytes`, but always at least one. */
  slice(low: number, high: number, maxBytes: number): Entry[] {
    assert(low >= this.#offset && high <= this.lastIndex + 1, () => `[${low}, ${high}) is outside the unstable range`);
    const from = low - this.#offset + this.#start;
    const end = high - this.#offset + this.#start;
    if (maxBytes === Number.POSITIVE_INFINITY) return this.#entries.slice(from, end);
    let to = Math.min(from + 1, end);
    let bytes = to > from ? entrySizeBytes(this.#entries[from] as Entry) : 0;
    while (to < end && (bytes += entrySizeBytes(this.#entries[to] as Entry)) <= maxBytes) to++;
    return this.#entries.slice(from, to);
  }

  push(entry: Entry): void {
    this.#entries.push(entry);
  }

  /**
   * Truncates the log so that `index` is the next entry. If `index` is in the durable part, that will be overwritten.
   */
  truncateFrom(index: number): void {
    assert(
      this.#snapshot === undefined || index > this.#snapshot.index,
      () => `cannot truncate at ${index}, which is within snapshot ${this.#snapshot?.index}`,
    );
    if (index <= this.#offset) {
      this.#entries = [];
      this.#start = 0;
      this.#offset = index;
    } else this.#entries.length = index - this.#offset + this.#start;
    this.#inProgressTo = Math.min(this.#inProgressTo, index - 1);
  }

  /** Replaces the whole log with a snapshot. */
  restore(snapshot: SnapshotMeta): void {
    this.#entries = [];
    this.#start = 0;
    this.#offset = snapshot.index + 1;
    this.#inProgressTo = snapshot.index;
    this.#snapshot = snapshot;
    this.#snapshotInProgress = false;
  }

  /** Returns what has to be saved next, either the snapshot or entries, and marks it as in progress. */
  takeNew(): { readonly snapshot: SnapshotMeta | undefined; readonly entries: readonly Entry[] } {
    if (this.#snapshot !== undefined && !this.#snapshotInProgress) {
      this.#snapshotInProgress = true;
      return { snapshot: this.#snapshot, entries: [] };
    }
    const entries = this.slice(this.#inProgressTo + 1, this.lastIndex + 1, Number.POSITIVE_INFINITY);
    this.#inProgressTo = this.lastIndex;
    return { snapshot: undefined, entries };
  }

  /** Drops and returns the snapshot at `index`, which has been saved. */
  snapshotSaved(index: number): SnapshotMeta {
    const snapshot = this.#snapshot;
    assert(snapshot?.index === index, () => `saved snapshot ${index}, but the pending snapshot is ${snapshot?.index}`);
    this.#snapshot = undefined;
    return snapshot;
  }

  /** Drops the entries up to `index`, which are durable. */
  savedTo(index: number): void {
    if (index < this.#offset) return;
    assert(index <= this.#inProgressTo, () => `saved index ${index} exceeds in-progress index ${this.#inProgressTo}`);
    this.#start += index + 1 - this.#offset;
    this.#offset = index + 1;
    if (this.#start === this.#entries.length) {
      this.#entries = [];
      this.#start = 0;
    } else if (this.#start > 1024 && this.#start * 2 > this.#entries.length) {
      this.#entries = this.#entries.slice(this.#start);
      this.#start = 0;
    }
  }
}
