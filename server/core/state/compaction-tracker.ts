// Tells automatic compactions from those of clients. It is not replicated state: it covers the entries that this process
// has applied, and has no effect on the outcome of a command.
import type { CompactCommand } from "./command.ts";

export class CompactionTracker {
  #clientRequests = 0;
  #lastReason: CompactCommand["reason"];
  /** The revision up to which clients have compacted, or that was compacted before this process started. */
  #clientRevision: number;
  #automaticRevision = 0;

  constructor(compactRevision: number) {
    this.#clientRevision = compactRevision;
  }

  /** The number of compactions that clients have requested, including rejected ones. */
  get clientRequests(): number {
    return this.#clientRequests;
  }

  /** Why a member proposed the last successful compaction; undefined if a client requested it. */
  get lastReason(): CompactCommand["reason"] {
    return this.#lastReason;
  }

  /** Runs `compact`, which applies the command or throws, and records the outcome. */
  track({ revision, reason }: CompactCommand, compact: () => void): void {
    // An explicit schedule counts as a client, so members with the default retention treat it as an external compactor.
    const isClient = reason === undefined || reason === "schedule";
    if (isClient) this.#clientRequests++;
    compact();
    this.#lastReason = reason;
    if (isClient) this.#clientRevision = revision;
    else this.#automaticRevision = revision;
  }

  /**
   * Call for a client's compaction that was rejected as already compacted. Returns true, once per revision, if it would
   * have succeeded without automatic compaction. Scripts written for etcd do not expect that error.
   */
  acceptPreempted(revision: number): boolean {
    if (revision <= this.#clientRevision || revision > this.#automaticRevision) return false;
    this.#clientRevision = revision;
    return true;
  }
}
