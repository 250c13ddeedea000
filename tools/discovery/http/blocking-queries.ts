// Consul-style blocking queries. Each ends on a change, a timeout, a client disconnect or shutdown, and early
// while the registry is stale, so that its client can move to a current server.

import type { Gauge, Metrics } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import type { RegistryView } from "../registry-view.ts";
import { HttpError, unavailable } from "./response.ts";

export interface BlockingQueriesOptions {
  readonly maxCount: number;
  readonly view: Pick<RegistryView, "isStale" | "onStaleChange">;
  readonly clock: Clock;
  readonly metrics: Metrics;
}

/** How long a query blocks while the registry is stale. Without any wait, clients would repeat it in a tight loop. */
const staleWaitMs = 5_000;

export class BlockingQueries<Subject> {
  readonly #view: BlockingQueriesOptions["view"];
  readonly #unsubscribe: () => void;
  readonly #clock: Clock;
  readonly #maxCount: number;
  readonly #gauge: Gauge;
  readonly #releases = new Map<Subject, Set<() => void>>();
  #count = 0;
  #isClosed = false;

  constructor({ maxCount, view, clock, metrics }: BlockingQueriesOptions) {
    this.#view = view;
    this.#unsubscribe = view.onStaleChange((isStale) => {
      if (isStale) this.#releaseAll();
    });
    this.#clock = clock;
    this.#maxCount = maxCount;
    this.#gauge = metrics.gauge("quorate_registry_http_blocking_queries");
    this.#gauge.set(0);
  }

  /**
   * Resolves when the subject changes, or after `waitMs`.
   *
   * @returns Whether the query may block again. It must not while the registry is stale.
   * @throws {HttpError} if too many queries are blocked, the client disconnects, or the server is shutting down.
   */
  async hold(subject: Subject, waitMs: number, client: AbortSignal): Promise<boolean> {
    if (this.#count >= this.#maxCount)
      throw unavailable(`too many blocking queries (limit ${this.#maxCount}); retry later`);
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    const others = this.#releases.get(subject) ?? new Set();
    this.#releases.set(subject, others.add(release));
    const timeoutMs = this.#view.isStale ? Math.min(waitMs, staleWaitMs) : waitMs;
    this.#gauge.set(++this.#count);
    if (!client.aborted && !this.#isClosed) await waitAtMost(this.#clock, released, timeoutMs, client);
    this.#gauge.set(--this.#count);
    others.delete(release);
    if (others.size === 0 && this.#releases.get(subject) === others) this.#releases.delete(subject);
    if (this.#isClosed) throw unavailable("server is shutting down");
    if (client.aborted) throw new HttpError(499, "client closed the request");
    return !this.#view.isStale;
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
    this.#unsubscribe();
    this.#releaseAll();
  }

  #releaseAll(): void {
    this.onChanged([...this.#releases.keys()]);
  }
}
