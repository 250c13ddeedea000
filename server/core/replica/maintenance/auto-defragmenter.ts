// Defragments this member's store when much of its file has stayed unused, one member at a time and never on a leader
// that has followers. See "Automatic defragmentation" in DESIGN.md.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import type { Backend } from "../../storage/backend.ts";
import { ReplicaError } from "../errors.ts";

export interface AutoDefragmenterOptions {
  readonly backend: Pick<Backend, "sizeBytes">;
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly logger: StructuredLogger;
  /** Returns the free bytes on the data volume. */
  readonly freeBytes: () => number;
  /** Whether this member is the leader and there are other voters. */
  readonly hasFollowers: () => boolean;
  /** Runs `work` while this member's health probe reports a problem, which keeps the others from starting. */
  readonly whileUnavailable: (work: () => Promise<void>) => Promise<void>;
  /** Whether every other member responds to a health probe and reports no problem. */
  readonly areOthersHealthy: () => Promise<boolean>;
  readonly transferLeadership: () => Promise<void>;
  /** Whether writes would soon have to wait for a flush, which a defragmentation blocks. */
  readonly needsFlush: () => boolean;
  /** @throws ReplicaError */
  readonly defragment: (signal: AbortSignal) => Promise<void>;
  readonly onFailed: (error: unknown) => void;
}

const mebibyte = 2 ** 20;
/** Defragmentation pays if it frees this much, and at least half of the file. */
const minUnusedBytes = 32 * mebibyte;
/**
 * The store reuses free pages, so they must stay unused for this long. It is longer than the hour between two
 * compactions, and is also the delay after a failure.
 */
const unusedForMs = 90 * 60_000;
/** The leader waits longer, so that leadership usually moves only once. */
const leaderDelayMs = 15 * 60_000;
const checkIntervalMs = 60_000;
const abortCheckIntervalMs = 50;
/** Free disk space that must remain besides the copy, so that the copy never makes the disk count as full. */
const spareBytes = 256 * mebibyte;

export class AutoDefragmenter {
  readonly #options: AutoDefragmenterOptions;
  readonly #closed = new AbortController();
  #unusedSinceMs: number | undefined;
  #lastError = "";

  /** Starts the timer. */
  constructor(options: AutoDefragmenterOptions) {
    this.#options = options;
    this.#run().catch(options.onFailed);
  }

  async #run(): Promise<void> {
    const { clock, random, whileUnavailable } = this.#options;
    const { signal } = this.#closed;
    for (;;) {
      // Two members that probe each other at the same time both back off, so the interval is randomized.
      await sleepUnref(clock, checkIntervalMs / 2 + random.below(checkIntervalMs), signal);
      if (signal.aborted) return;
      // Announcing before probing ensures that of two concurrent members, at least one sees the other.
      if (this.#isDue()) await whileUnavailable(() => this.#attempt());
    }
  }

  #isDue(): boolean {
    const { backend, clock, hasFollowers, freeBytes } = this.#options;
    const { total, inUse } = backend.sizeBytes();
    const isWorthwhile = total - inUse >= Math.max(minUnusedBytes, total / 2);
    this.#unusedSinceMs = isWorthwhile ? (this.#unusedSinceMs ?? clock.nowMs()) : undefined;
    if (this.#unusedSinceMs === undefined) return false;
    if (clock.nowMs() < this.#unusedSinceMs + unusedForMs + (hasFollowers() ? leaderDelayMs : 0)) return false;
    if (freeBytes() >= inUse + spareBytes) return true;
    this.#postpone("not enough free disk space for the copy");
    return false;
  }

  #postpone(reason: string): void {
    if (reason !== this.#lastError && !this.#closed.signal.aborted)
      this.#options.logger.log("info", "postponed automatic defragmentation", { reason });
    this.#lastError = reason;
  }

  async #attempt(): Promise<void> {
    const { clock, areOthersHealthy, hasFollowers, transferLeadership, needsFlush, defragment } = this.#options;
    if (!(await areOthersHealthy())) return this.#postpone("another member is unreachable, unhealthy or defragmenting");
    if (this.#closed.signal.aborted) return;
    this.#unusedSinceMs = undefined;
    this.#lastError = "";
    if (hasFollowers()) await transferLeadership();
    if (hasFollowers()) return this.#postpone("failed to transfer leadership");
    if (this.#closed.signal.aborted) return;

    const abort = new AbortController();
    const watch = async (): Promise<void> => {
      while (!abort.signal.aborted && !needsFlush() && !hasFollowers())
        await sleepUnref(clock, abortCheckIntervalMs, abort.signal);
      abort.abort();
    };
    try {
      await Promise.all([defragment(abort.signal).finally(() => abort.abort()), watch()]);
      this.#options.logger.log("debug", "completed automatic defragmentation", { audit: "storage.defragment" });
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error;
      this.#postpone(error.message);
    }
  }

  /** Idempotent. A running defragmentation is aborted when the replica closes. */
  close(): void {
    this.#closed.abort();
  }
}
