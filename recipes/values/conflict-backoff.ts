// Paces the attempts of one compare-and-swap. One writer wins each round, so N writers that all keep retrying send
// N²/2 writes. They must instead spread out over about N rounds, without knowing N or how long a round takes.
// They do so by taking turns where they can, and otherwise by pausing at random.

import type { CancelSignal } from "../../lib/async/abort.ts";
import { sleep } from "../../lib/time/timers.ts";
import { retryBackoff, type Timing } from "../internal/waiting.ts";
import type { WriterTurn } from "./writer-turn.ts";

/** The longest pause, in attempts. Without a limit, a writer would get ever fewer turns while newer ones keep winning. */
const maxPauseAttempts = 32;

export class ConflictBackoff {
  readonly #timing: Timing;
  readonly #turn: WriterTurn;
  #conflicts = 0;
  #attemptStartMs: number;

  constructor(timing: Timing, turn: WriterTurn) {
    this.#turn = turn;
    this.#timing = timing;
    this.#attemptStartMs = timing.clock.nowMs();
  }

  /**
   * Call this after each conflict. It pauses after every other one, because only an immediate retry with the value from
   * the conflict can beat a writer that is always busy. The first pause lasts until the writer's turn. Any other is
   * random, and its bound doubles. Its unit is the duration of the last attempt, which reflects both the
   * distance to the cluster and its load.
   *
   * @returns Whether it paused. The value from the conflict is then probably outdated.
   */
  async afterConflict(signal: CancelSignal): Promise<boolean> {
    const { clock, random } = this.#timing;
    const isPausing = ++this.#conflicts % 2 === 0;
    // The wait for a turn is no part of the attempt.
    const attemptMs = clock.nowMs() - this.#attemptStartMs;
    if (isPausing && !(await this.#turn.wait())) {
      const attempts = Math.min(2 ** (this.#conflicts / 2), maxPauseAttempts);
      const boundMs = Math.min(attempts * attemptMs, retryBackoff.maxMs);
      await sleep(clock, boundMs * random.next(), signal);
    }
    this.#attemptStartMs = clock.nowMs();
    return isPausing;
  }
}
