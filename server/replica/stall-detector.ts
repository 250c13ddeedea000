// Detects that this member's WAL or apply has stalled.
//
// The WAL is judged against the other members, not against a deadline: it has stalled when entries stay unsynced here that a
// quorum has committed without this member. Disks that are all equally slow never look like that.
//
// Time is counted in checks, so a process that was paused does not blame its disk.

export type Stall = "wal" | "apply";

export interface StorageProgress {
  readonly commit: number;
  /** The last index that is synced to this member's WAL. */
  readonly durable: number;
  /** Whether committed entries wait because the store's flush is too far behind. A long command is not a stall. */
  readonly isApplyPaused: boolean;
  readonly applied: number;
}

export class StallDetector {
  readonly #maxChecks: number;
  /** A commit index that the WAL has yet to reach, and for how many checks it has not. */
  #awaitedIndex = 0;
  #walChecks = 0;
  #applied = 0;
  #applyChecks = 0;

  /** @param maxChecks How many checks in a row make a stall. */
  constructor(maxChecks: number) {
    this.#maxChecks = maxChecks;
  }

  check({ commit, durable, applied, isApplyPaused }: StorageProgress): Stall | undefined {
    if (durable >= this.#awaitedIndex) {
      this.#awaitedIndex = commit;
      this.#walChecks = 0;
    } else this.#walChecks++;
    this.#applyChecks = isApplyPaused && applied === this.#applied ? this.#applyChecks + 1 : 0;
    this.#applied = applied;
    if (this.#walChecks >= this.#maxChecks) return "wal";
    return this.#applyChecks >= this.#maxChecks ? "apply" : undefined;
  }
}
