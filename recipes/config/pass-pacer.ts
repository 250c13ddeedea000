// A pass costs work in proportion to all keys, so an import that writes one key at a time would keep every reader busy.
// Pauses in proportion to the measured work limit the passes to a share of the time, and the import stays linear.

import type { Clock } from "../../lib/time/clock.ts";

/** Each millisecond of work uses up this many milliseconds of time. */
const costFactor = 5;
/** Unused time accumulates up to this, so that a few changes in a row cause no pause. */
const maxSavedMs = 200;
const maxPauseMs = 2000;

export class PassPacer {
  readonly #clock: Clock;
  #pausedUntilMs = Number.NEGATIVE_INFINITY;

  /** Work takes no time on a virtual clock, so a simulation does not depend on the speed of its machine. */
  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** How long the next pass must wait. */
  get delayMs(): number {
    return Math.max(0, this.#pausedUntilMs - this.#clock.nowMs());
  }

  /** Runs `work`, and charges the time until it returns. Waiting for a promise leaves the process free, so it is not charged. */
  measure<R>(work: () => R): R {
    const startMs = this.#clock.nowMs();
    const result = work();
    const endMs = this.#clock.nowMs();
    const untilMs = Math.max(this.#pausedUntilMs, startMs - maxSavedMs) + costFactor * (endMs - startMs);
    this.#pausedUntilMs = Math.min(untilMs, endMs + maxPauseMs);
    return result;
  }

  /** Runs `steps` to their end, and measures all but their waits. Returns a promise only if they have to wait. */
  run<R>(steps: Steps<R>, resume: () => IteratorResult<PromiseLike<unknown>, R> = () => steps.next()): R | Promise<R> {
    const step = this.measure(resume);
    if (step.done) return step.value;
    return Promise.resolve(step.value).then(
      (value) => this.run(steps, () => steps.next(value)),
      (error: unknown) => this.run(steps, () => steps.throw(error)),
    );
  }

  /** Forgets the work so far. */
  reset(): void {
    this.#pausedUntilMs = Number.NEGATIVE_INFINITY;
  }
}

/** Work that is synchronous unless it has to wait. */
export type Steps<R> = Generator<PromiseLike<unknown>, R, unknown>;

/** Like `await`, within {@link Steps}. */
export function* wait<R>(promise: PromiseLike<R>): Steps<R> {
  return (yield promise) as R;
}
