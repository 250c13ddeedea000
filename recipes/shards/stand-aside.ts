// Decides when a member gives up its share because it cannot run any task, as with a bad credential.

import { backoffMs, noJitter } from "../../lib/time/backoff.ts";
import { QuorateError } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { maxRestartDelayMs } from "../jobs/singleton.ts";

const failureThreshold = 3;
const backoff = { initialMs: 60_000, maxMs: 15 * 60_000 };

/** A shard of the member. */
export interface ShardHealth {
  /** How many of its tasks have failed in a row. */
  readonly failures: number;
  /** How long the slowest of them ran, apart from the first, which may have worked until it failed. */
  readonly slowestFailureMs: number;
  /** When its task started, until its signal aborts. */
  readonly startMs: number | undefined;
}

interface StandAsideOptions {
  readonly name: string;
  /** The longest time for which other members keep the rest of this member's share. */
  readonly maxRebalanceDelayMs: number;
  readonly nowMs: () => number;
  /** Returns whether a time has come. If not, `update` is called again then. */
  readonly isDue: (atMs: number) => boolean;
  readonly warn: Warn;
}

export class StandAside {
  readonly #options: StandAsideOptions;
  #attempt = 0;
  /** The end of the current period. */
  #untilMs = Number.NEGATIVE_INFINITY;
  /** Since when some shard has been failing, and no task has been healthy. */
  #failingSinceMs: number | undefined;
  /** Losing its shards does not show that a member works, so it counts as failing until this time. */
  #failingUntilMs = Number.NEGATIVE_INFINITY;
  /** The longest run of a failed task. It outlasts the shards during a period. */
  #slowestFailureMs = 0;

  constructor(options: StandAsideOptions) {
    this.#options = options;
  }

  /** @param hasSubstitute Whether another member works. Without one, standing aside would only keep this one idle. */
  update(share: readonly ShardHealth[], quota: number, hasSubstitute: boolean) {
    const { maxRebalanceDelayMs, nowMs, isDue } = this.#options;
    const failing = share.filter(({ failures }) => failures >= failureThreshold).length;
    const isHealthy = (failing > 0 || !isDue(this.#failingUntilMs)) && this.#hasHealthyTask(share);
    if (isHealthy) this.#untilMs = this.#failingUntilMs = Number.NEGATIVE_INFINITY;
    this.#failingSinceMs = failing > 0 && !isHealthy ? (this.#failingSinceMs ?? nowMs()) : undefined;
    if (this.#failingSinceMs !== undefined && hasSubstitute && isDue(this.#untilMs)) {
      // Failing shards move first, so a part of the share proves little. But the rest may never come, or keep changing.
      const hasFailedAll = failing >= Math.max(share.length, quota);
      if (hasFailedAll || isDue(this.#failingSinceMs + maxRebalanceDelayMs + maxRestartDelayMs)) this.#beginPeriod();
    }
    if (this.#failingSinceMs !== undefined) this.#failingUntilMs = Math.max(this.#untilMs, nowMs() + maxRestartDelayMs);
    return { isAside: hasSubstitute && !isDue(this.#untilMs), isFailing: !isDue(this.#failingUntilMs) };
  }

  /** Called when a task has run for longer than the longest restart delay, so that the next period is the shortest again. */
  resetBackoff(): void {
    this.#attempt = 0;
  }

  /** A task is healthy once it has clearly outlasted the failed tasks of its shard or, if it has too few, those of all shards. */
  #hasHealthyTask(share: readonly ShardHealth[]): boolean {
    if (this.#options.isDue(this.#untilMs)) this.#slowestFailureMs = 0;
    for (const shard of share) this.#slowestFailureMs = Math.max(this.#slowestFailureMs, shard.slowestFailureMs);
    return share.some(({ failures, slowestFailureMs, startMs }) => {
      const failsWithinMs = failures > 1 ? slowestFailureMs : this.#slowestFailureMs;
      const healthyAfterMs = Math.min(1000 + 2 * failsWithinMs, maxRestartDelayMs);
      return startMs !== undefined && this.#options.isDue(startMs + healthyAfterMs);
    });
  }

  #beginPeriod(): void {
    const { name, nowMs, warn } = this.#options;
    const durationMs = backoffMs(backoff, ++this.#attempt, noJitter);
    this.#untilMs = nowMs() + durationMs;
    const text = `every task of ${name} keeps failing here, so this member stands aside for ${durationMs / 1000} s and others take its shards`;
    warn(text, new QuorateError("FAILED_PRECONDITION", text));
  }
}
