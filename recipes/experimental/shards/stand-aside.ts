// Decides when a member gives up its share because it cannot run any task, as with a bad credential.

import type { Client } from "../../../sdk/index.ts";
import { backoffMs, noJitter } from "../../../sdk/internal/backoff.ts";
import type { Warn } from "../../../sdk/internal/warn.ts";

/** How many times in a row the task of every shard must have failed. */
const failureThreshold = 3;
const backoff = { initialMs: 60_000, maxMs: 15 * 60_000 };

export class StandAside {
  /** The member takes no share before this time. */
  untilMs = Number.NEGATIVE_INFINITY;
  readonly #client: Client;
  readonly #name: string;
  readonly #warn: Warn;
  #attempt = 0;
  /** The tasks that were running when all shards had reached the threshold. Each may be the one that has recovered. */
  #undecided: readonly object[] | undefined;

  constructor(client: Client, name: string, warn: Warn) {
    this.#client = client;
    this.#name = name;
    this.#warn = warn;
  }

  /**
   * @param failures The consecutive failures of each shard of the member.
   * @param runs Its running tasks.
   * @param hasSubstitute Whether another member takes a share. The last member never stands aside.
   */
  update(failures: readonly number[], runs: ReadonlySet<object>, hasSubstitute: boolean): void {
    const nowMs = this.#client.clock.nowMs();
    if (!hasSubstitute) this.untilMs = Number.NEGATIVE_INFINITY;
    const isFailing = failures.length > 0 && failures.every((count) => count >= failureThreshold);
    this.#undecided = isFailing && hasSubstitute && nowMs >= this.untilMs ? (this.#undecided ?? [...runs]) : undefined;
    if (this.#undecided === undefined || this.#undecided.some((run) => runs.has(run))) return;
    const durationMs = backoffMs(backoff, ++this.#attempt, noJitter);
    this.untilMs = nowMs + durationMs;
    this.#warn(
      `every task of ${this.#name} in this process has failed ${failureThreshold} times in a row, ` +
        `so it stands aside for ${durationMs / 1000} s and other members take its shards`,
    );
  }

  /** Called when a task has proved healthy, so that the next period is the shortest again. */
  resetBackoff(): void {
    this.#attempt = 0;
  }
}
