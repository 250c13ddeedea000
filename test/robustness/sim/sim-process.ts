// A simulated process, through which all of a member's callbacks run. It has its own drifting clock and can be paused.
// After it is killed, none of its pending callbacks run.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { Scheduler } from "./scheduler.ts";

export interface SimProcessOptions {
  readonly scheduler: Scheduler;
  /** The clock rate relative to simulation time. */
  readonly rate: number;
  /** The initial reading of its clock. */
  readonly startMs: number;
  readonly random: SeededRandom;
  /** Called on an uncaught exception, which would terminate a real process. */
  readonly onUncaught: (error: unknown) => void;
  /** Whether each callback ends the event loop turn; see {@link Scheduler.endsTurn}. This is slower. */
  readonly endsTurns?: boolean;
}

/** The source of a callback: a timer or I/O. */
type Kind = "timer" | "input";

/**
 * A shorter delay can be lost to floating-point rounding. Code that sleeps for the rest of a deadline would then loop
 * at one instant, which cannot happen on a real clock.
 */
const minDelayMs = 1e-6;

export class SimProcess {
  readonly clock: Clock;
  readonly #options: SimProcessOptions;
  readonly #bornMs: number;
  /** Callbacks that became due during a pause. Undefined while the process is running. */
  #missed: { readonly kind: Kind; readonly run: () => void }[] | undefined;
  #isDead = false;
  /** Added to the wall clock. Changing it makes that clock jump. */
  wallOffsetMs = 0;

  constructor(options: SimProcessOptions) {
    const { scheduler, rate, startMs } = options;
    this.#options = options;
    this.#bornMs = scheduler.nowMs;
    this.clock = {
      nowMs: () => startMs + (scheduler.nowMs - this.#bornMs) * rate,
      wallMs: () => 1_700_000_000_000 + Math.floor(this.wallOffsetMs + this.clock.nowMs()),
      setTimer: (delayMs, callback): Timer =>
        this.#enqueue("timer", delayMs > 0 ? Math.max(minDelayMs, delayMs) / rate : 0, callback),
      nextTurn: (callback) => {
        this.#enqueue("timer", 0, callback);
      },
    };
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  get isPaused(): boolean {
    return this.#missed !== undefined;
  }

  /** Delivers an I/O event, such as a message or disk completion, after `delayMs` of simulation time. */
  input(delayMs: number, run: () => void): void {
    this.#enqueue("input", delayMs, run);
  }

  #enqueue(kind: Kind, delayMs: number, run: () => void): Timer {
    let isCancelled = false;
    const event = this.#options.scheduler.after(delayMs, () => {
      if (this.#isDead || isCancelled) return;
      if (this.#missed !== undefined) this.#missed.push({ kind, run: () => (isCancelled ? undefined : run()) });
      else this.#run(run);
    });
    return {
      cancel: () => {
        isCancelled = true;
        event.cancel();
      },
    };
  }

  #run(run: () => void): void {
    this.#options.scheduler.endsTurn = this.#options.endsTurns === true;
    try {
      run();
    } catch (error) {
      this.#options.onUncaught(error);
    }
  }

  /** Stops the process as SIGSTOP does. */
  pause(): void {
    this.#missed ??= [];
  }

  /** Resumes the process. Overdue timers and pending I/O may run in either order. */
  resume(): void {
    const missed = this.#missed;
    this.#missed = undefined;
    if (missed === undefined || this.#isDead) return;
    const first: Kind = this.#options.random.below(3) === 0 ? "input" : "timer";
    const ordered = [...missed.filter(({ kind }) => kind === first), ...missed.filter(({ kind }) => kind !== first)];
    for (const { kind, run } of ordered) this.#enqueue(kind, 0, run);
  }

  kill(): void {
    this.#isDead = true;
    this.#missed = undefined;
  }
}
