// Consul-style blocking queries. Each ends on a change, a timeout, a client disconnect or shutdown.
import type { Clock } from "../../../lib/clock.ts";
import { createDeferred } from "../../../lib/deferred.ts";
import type { Gauge, Metrics } from "../../../lib/metrics/metrics.ts";
import { HttpError, unavailable } from "./response.ts";

export interface BlockingQueriesOptions {
  readonly maxCount: number;
  readonly clock: Clock;
  readonly metrics: Metrics;
}

export class BlockingQueries<Subject> {
  readonly #clock: Clock;
  readonly #maxCount: number;
  readonly #gauge: Gauge;
  readonly #releases = new Map<Subject, Set<() => void>>();
  #count = 0;
  #isClosed = false;

  constructor({ maxCount, clock, metrics }: BlockingQueriesOptions) {
    this.#clock = clock;
    this.#maxCount = maxCount;
    this.#gauge = metrics.gauge("quorate_registry_http_blocking_queries");
    this.#gauge.set(0);
  }

  /**
   * Resolves when the subject changes, or after `waitMs`.
   *
   * @throws {HttpError} if too many queries are blocked, the client disconnects, or the server is shutting down.
   */
  async hold(subject: Subject, waitMs: number, client: AbortSignal): Promise<void> {
    if (this.#count >= this.#maxCount)
      throw unavailable(`too many blocking queries (limit ${this.#maxCount}); retry later`);
    const { promise: released, resolve } = createDeferred<void>();
    const release = (): void => resolve();
    const others = this.#releases.get(subject) ?? new Set();
    this.#releases.set(subject, others.add(release));
    const timer = this.#clock.setTimer(waitMs, release);
    client.addEventListener("abort", release);
    this.#gauge.set(++this.#count);
    if (!client.aborted && !this.#isClosed) await released;
    this.#gauge.set(--this.#count);
    client.removeEventListener("abort", release);
    timer.cancel();
    others.delete(release);
    if (others.size === 0 && this.#releases.get(subject) === others) this.#releases.delete(subject);
    if (this.#isClosed) throw unavailable("server is shutting down");
    if (client.aborted) throw new HttpError(499, "client closed the request");
  }

  onChanged(subjects: Iterable<Subject>): void {
    for (const subject of subjects) {
      const releases = this.#releases.get(subject);
      // Remove the set first, so that a query that blocks again waits for the next change.
      this.#releases.delete(subject);
      for (const release of releases ?? []) release();
    }
  }

  close(): void {
    this.#isClosed = true;
    this.onChanged([...this.#releases.keys()]);
  }
}
