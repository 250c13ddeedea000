// Caches lock scans and compares consecutive ones to derive acquisition times and previous holders.

import type { Clock } from "../../../lib/time/clock.ts";
import type { Client } from "../../../sdk/index.ts";
import { type JobScan, scanJobs } from "./job-scan.ts";
import { type Contender, type LockScan, type LockState, scanLocks, scanName } from "./lock-scan.ts";
import { type QueueScan, scanQueues } from "./queue-scan.ts";
import { ThrottledQuery } from "./throttled-query.ts";
import { type PooledView, ViewPool } from "./view-pool.ts";

/** Observed state of a holder or waiter. */
interface Observation {
  readonly contender: Contender;
  readonly firstMs: number;
  isHolder: boolean;
  /**
   * When it was first seen holding the lock; `undefined` if it is waiting, or if no scan shortly before showed it without the lock.
   */
  heldSinceMs: number | undefined;
}

export interface SeenHolder {
  readonly contender: Contender;
  readonly goneAtMs: number;
}

interface Known {
  readonly atMs: number;
  readonly observations: Map<string, Observation>;
  readonly earlier: SeenHolder[];
  /** The number of previous holders that were dropped from `earlier`. */
  readonly omitted: number;
}

const maxEarlier = 20;
const maxNames = 5_000;
/** Scans run only while a page is open. After a longer gap, the time of an acquisition is unknown. */
const maxScanGapMs = 10_000;

export class LockView implements PooledView {
  readonly sinceMs: number;
  /** Throttled scan of all locks. */
  readonly all: ThrottledQuery<LockScan>;
  readonly queues: ThrottledQuery<QueueScan>;
  readonly jobs: ThrottledQuery<JobScan>;
  readonly #client: Client;
  readonly #user: string;
  readonly #clock: Clock;
  readonly #known = new Map<string, Known>();
  readonly #abort = new AbortController();
  #seenAllAtMs = Number.NEGATIVE_INFINITY;

  /** @param user The client's user name; empty if auth is disabled. */
  constructor(client: Client, user: string, clock: Clock) {
    this.#client = client;
    this.#user = user;
    this.#clock = clock;
    this.sinceMs = clock.nowMs();
    this.all = new ThrottledQuery(clock, () => this.#scanAll());
    this.queues = new ThrottledQuery(clock, () => scanQueues(client, user, this.#abort.signal));
    this.jobs = new ThrottledQuery(clock, () => scanJobs(client, user, this.#abort.signal));
  }

  /** Scans one name, bypassing the cache. */
  async scan(name: string, signal: AbortSignal): Promise<readonly LockState[]> {
    const locks = await scanName(this.#client, name, signal);
    this.#observe(name, locks);
    return locks;
  }

  observationOf(name: string, contender: Contender): Omit<Observation, "contender"> | undefined {
    return this.#known.get(name)?.observations.get(idOf(contender));
  }

  /** Returns the previous holders of a name, most recent first. */
  previousHoldersOf(name: string): Pick<Known, "earlier" | "omitted"> {
    return this.#known.get(name) ?? { earlier: [], omitted: 0 };
  }

  async close(): Promise<void> {
    this.#abort.abort();
    this.#known.clear();
  }

  async #scanAll(): Promise<LockScan> {
    const scan = await scanLocks(this.#client, this.#user, this.#abort.signal);
    const byName = Map.groupBy(scan.locks, ({ name }) => name);
    // A name that is missing from a truncated scan has not necessarily been released.
    const gone = scan.isTruncated ? [] : [...this.#known.keys()].filter((name) => !byName.has(name));
    for (const name of gone) this.#observe(name, []);
    for (const [name, locks] of byName) this.#observe(name, locks);
    if (!scan.isTruncated) this.#seenAllAtMs = this.#clock.nowMs();
    return scan;
  }

  #observe(name: string, locks: readonly LockState[]): void {
    const before = this.#known.get(name);
    const nowMs = this.#clock.nowMs();
    const isRecent = nowMs - (before?.atMs ?? this.#seenAllAtMs) <= maxScanGapMs;
    const observations = new Map<string, Observation>();
    const add = (contender: Contender, isHolder: boolean): void => {
      const id = idOf(contender);
      const earlier = before?.observations.get(id);
      // A holder that the previous scan did not see as a holder acquired the lock in between.
      const hasAcquired = isHolder && earlier?.isHolder !== true && isRecent;
      const heldSinceMs = hasAcquired ? nowMs : earlier?.heldSinceMs;
      observations.set(id, { contender, firstMs: earlier?.firstMs ?? nowMs, isHolder, heldSinceMs });
    };
    for (const { holders, waiters } of locks) {
      for (const contender of holders) add(contender, true);
      for (const contender of waiters) add(contender, false);
    }
    const gone = [...(before?.observations ?? [])].filter(([id, { isHolder }]) => isHolder && !observations.has(id));
    const left = gone.map(([, { contender }]): SeenHolder => ({ contender, goneAtMs: nowMs }));
    const earlier = [...left.reverse(), ...(before?.earlier ?? [])];
    const omitted = (before?.omitted ?? 0) + earlier.splice(maxEarlier).length;
    // Reinsert the name so that the map stays in LRU order.
    this.#known.delete(name);
    if (observations.size + earlier.length > 0) this.#known.set(name, { atMs: nowMs, observations, earlier, omitted });
    if (this.#known.size > maxNames) this.#known.delete(this.#known.keys().next().value!);
  }
}

const idOf = ({ key, token }: Contender): string => `${token} ${key}`;

const views = new ViewPool(async (client, user, clock) => new LockView(client, user, clock));

export const acquireLockView = (client: Client, user: string | undefined, clock: Clock) =>
  views.acquire(client, user ?? "", clock);
