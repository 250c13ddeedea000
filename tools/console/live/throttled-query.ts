// Shares the result of an expensive query between callers. The result is cached for at least ten times the query's
// duration, which bounds the load that the console puts on the cluster.
import type { Clock } from "../../../lib/time/clock.ts";

const cacheFactor = 10;

export class ThrottledQuery<T> {
  readonly #clock: Clock;
  readonly #work: () => Promise<T>;
  readonly #freshMs: number;
  #last: { readonly result: Promise<T>; freshUntilMs: number } | undefined;
  #lastTookMs: number | undefined;

  /** @param freshMs The shortest time for which a result is cached. */
  constructor(clock: Clock, work: () => Promise<T>, freshMs = 1_500) {
    this.#freshMs = freshMs;
    this.#clock = clock;
    this.#work = work;
  }

  /** Returns the cached result or runs the query. Failures are not cached. */
  get(): Promise<T> {
    const startMs = this.#clock.nowMs();
    if (this.#last !== undefined && startMs < this.#last.freshUntilMs) return this.#last.result;
    const last = { result: this.#work(), freshUntilMs: Number.POSITIVE_INFINITY };
    this.#last = last;
    last.result.then(
      () => {
        const nowMs = this.#clock.nowMs();
        const tookMs = nowMs - startMs;
        // One slow query may have waited for an election. Only two in a row are expensive.
        last.freshUntilMs = nowMs + Math.max(this.#freshMs, cacheFactor * Math.min(tookMs, this.#lastTookMs ?? tookMs));
        this.#lastTookMs = tookMs;
      },
      () => {
        this.#last = undefined;
      },
    );
    return last.result;
  }
}
