// Tracks saves that are in progress, and what each of them makes durable when it is acknowledged.
import { assert } from "../../../lib/assert.ts";
import type { HardState } from "./types.ts";

/** The state that an acknowledgement made durable. */
export type SavedState = {
  /** The current log is durable up to this index. -1 if the saves say nothing about the current log. */
  readonly lastIndex: number;
  /** Index of the newest snapshot in the acknowledged saves, if any. */
  readonly snapshotIndex: number | undefined;
  readonly hardState: HardState;
};

type PendingSave = {
  readonly id: number;
  lastIndex: number;
  readonly snapshotIndex: number | undefined;
  readonly hardState: HardState;
};

/**
 * Assigns IDs to saves and tracks them until they are acknowledged.
 *
 * An acknowledgement must not cover entries that were overwritten while the save was in progress, even if an identical
 * entry has been appended since (the ABA problem):
 * 1. Entry 5 of term 2 is being saved, slowly.
 * 2. The leader of term 3 replaces it with its own entry 5: a second save.
 * 3. The leader of term 4, which has entry 5 of term 2, restores it: a third save.
 * 4. The first save is acknowledged. Entry 5 looks the same, but the second save will still overwrite it on disk.
 *
 * Truncating the log therefore lowers the last index of every pending save, and only the third save covers entry 5.
 */
export class PendingSaves {
  /** Oldest first. Elements before `#head` are acknowledged and are removed in batches. */
  readonly #pending: PendingSave[] = [];
  #head = 0;
  #idLast = 0;

  /** Whether no save is in progress. */
  get settled(): boolean {
    return this.#pending.length === this.#head;
  }

  /** Registers a save that makes the log durable up to `lastIndex`, and returns its ID. */
  issue(lastIndex: number, snapshotIndex: number | undefined, hardState: HardState): number {
    const id = ++this.#idLast;
    this.#pending.push({ id, lastIndex, snapshotIndex, hardState });
    return id;
  }

  /** Records that entries from `index` on were replaced or dropped, so pending saves no longer cover them. */
  truncatedFrom(index: number): void {
    for (const save of this.#pending) save.lastIndex = Math.min(save.lastIndex, index - 1);
  }

  /** Acknowledges save `id` and all earlier ones. Returns undefined if they were already acknowledged. */
  acknowledge(id: number): SavedState | undefined {
    assert(id <= this.#idLast, () => `acknowledged save ${id}, but the last issued save is ${this.#idLast}`);
    let newest: PendingSave | undefined;
    let snapshotIndex: number | undefined;
    for (
      let save = this.#pending[this.#head];
      save !== undefined && save.id <= id;
      save = this.#pending[++this.#head]
    ) {
      newest = save;
      snapshotIndex = save.snapshotIndex ?? snapshotIndex;
    }
    if (newest === undefined) return undefined;
    if (this.#head * 2 > this.#pending.length) {
      this.#pending.splice(0, this.#head);
      this.#head = 0;
    }
    return { lastIndex: newest.lastIndex, snapshotIndex, hardState: newest.hardState };
  }
}
