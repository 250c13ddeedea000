// An answer that costs the cluster something. All who ask share it, and it is not asked for again before it is a little old, or ten
// times as old as it took: looking must not become the cluster's work.
import type { Clock } from "../../lib/clock.ts";

const freshMs = 1_500;
const restFactor = 10;

export class Paced<T> {
  readonly #clock: Clock;
  readonly #work: () => Promise<T>;
  #last: { readonly answer: Promise<T>; freshUntilMs: number } | undefined;

  constructor(clock: Clock, work: () => Promise<T>) {
    this.#clock = clock;
    this.#work = work;
  }

  /** As of a moment ago. What has failed is tried anew the next time. */
  get(): Promise<T> {
    const startMs = this.#clock.nowMs();
    if (this.#last !== undefined && startMs < this.#last.freshUntilMs) return this.#last.answer;
    const last = { answer: this.#work(), freshUntilMs: Number.POSITIVE_INFINITY };
    this.#last = last;
    last.answer.then(
      () => {
        const nowMs = this.#clock.nowMs();
        last.freshUntilMs = nowMs + Math.max(freshMs, restFactor * (nowMs - startMs));
      },
      () => {
        this.#last = undefined;
      },
    );
    return last.answer;
  }
}
