// Requests whose answer is to come when something changes. Each ends by that, by its time, with its asker or with the server.
import type { Clock } from "../../lib/clock.ts";
import { createDeferred } from "../../lib/deferred.ts";
import type { Gauge, Metrics } from "../../lib/metrics.ts";
import { notNow, Refusal } from "./response.ts";

export interface HeldQueriesOptions {
  readonly countMax: number;
  readonly clock: Clock;
  readonly metrics: Metrics;
}

export class HeldQueries<Subject> {
  readonly #clock: Clock;
  readonly #countMax: number;
  readonly #gauge: Gauge;
  readonly #releases = new Map<Subject, Set<() => void>>();
  #count = 0;
  #isClosed = false;

  constructor({ countMax, clock, metrics }: HeldQueriesOptions) {
    this.#clock = clock;
    this.#countMax = countMax;
    this.#gauge = metrics.gauge("quorate_discovery_http_blocking_queries");
    this.#gauge.set(0);
  }

  /**
   * Resolves when the subject has changed, and after `waitMs`.
   *
   * @throws {Refusal} when too many are held, when the asker leaves, and when the server ends.
   */
  async hold(subject: Subject, waitMs: number, asker: AbortSignal): Promise<void> {
    if (this.#count >= this.#countMax) throw notNow(`${this.#countMax} queries wait already: ask again later`);
    const { promise: released, resolve } = createDeferred<void>();
    const release = (): void => resolve();
    const others = this.#releases.get(subject) ?? new Set();
    this.#releases.set(subject, others.add(release));
    const timer = this.#clock.setTimer(waitMs, release);
    asker.addEventListener("abort", release);
    this.#gauge.set(++this.#count);
    if (!asker.aborted && !this.#isClosed) await released;
    this.#gauge.set(--this.#count);
    asker.removeEventListener("abort", release);
    timer.cancel();
    others.delete(release);
    if (others.size === 0 && this.#releases.get(subject) === others) this.#releases.delete(subject);
    if (this.#isClosed) throw notNow("the server ends");
    if (asker.aborted) throw new Refusal(499, "the asker has gone");
  }

  onChanged(subjects: Iterable<Subject>): void {
    for (const subject of subjects) {
      const releases = this.#releases.get(subject);
      // Who asks again at once waits for the next change.
      this.#releases.delete(subject);
      for (const release of releases ?? []) release();
    }
  }

  close(): void {
    this.#isClosed = true;
    this.onChanged([...this.#releases.keys()]);
  }
}
