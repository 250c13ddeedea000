// Detects that this member's WAL or apply has stalled.
//
// The WAL is compared with the other members rather than with a deadline: it has stalled if entries that a quorum
// committed without this member remain unsynced here. Equally slow disks therefore never count as stalled.
//
// Time is counted in checks, so that a process pause is not mistaken for a disk stall.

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
  /** A commit index that the WAL has yet to reach, and the number of checks since it was recorded. */
  #awaitedIndex = 0;
  #walChecks = 0;
  #applied = 0;
  #applyChecks = 0;

  /** @param maxChecks Number of consecutive checks without progress that count as a stall. */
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
