// Caches lock scans and compares consecutive ones to derive acquisition times and previous holders.
import type { Client } from "../../../sdk/index.ts";
import type { Clock } from "../../lib/clock.ts";
import { readablePrefixes } from "../accounts/readable-prefixes.ts";
import { isDenied } from "./denied.ts";
import { type Contender, lookAtLeases, lookAtName, lookBelow, type Owned, type OwnedLook } from "./lock-scan.ts";
import { lookAtQueues, type QueuesLook } from "./queues-look.ts";
import { type Shareable, Shared } from "./shared.ts";
import { Paced } from "./throttled-query.ts";

/** Observed state of a holder or waiter. */
interface Sighting {
  readonly contender: Contender;
  readonly firstMs: number;
  isHolder: boolean;
  /**
   * When it was first seen holding the lock; `undefined` if it is waiting or already held the lock at the first scan.
   */
  heldSinceMs: number | undefined;
}

export interface SeenHolder {
  readonly contender: Contender;
  readonly goneAtMs: number;
}

interface Known {
  readonly sightings: Map<string, Sighting>;
  readonly earlier: SeenHolder[];
}

const earlierMax = 20;
const namesMax = 5_000;

export class OwnedView implements Shareable {
  readonly sinceMs: number;
  /** Throttled scan of all locks. */
  readonly all: Paced<OwnedLook>;
  readonly queues: Paced<QueuesLook>;
  readonly #client: Client;
  readonly #user: string;
  readonly #clock: Clock;
  readonly #known = new Map<string, Known>();
  readonly #ending = new AbortController();
  #hasSeenAll = false;

  /** @param user The client's user name; empty if auth is disabled. */
  constructor(client: Client, user: string, clock: Clock) {
    this.#client = client;
    this.#user = user;
    this.#clock = clock;
    this.sinceMs = clock.nowMs();
    this.all = new Paced(clock, () => this.#lookAtAll());
    this.queues = new Paced(clock, () => lookAtQueues(client, this.#ending.signal));
  }

  /** Scans one name, bypassing the cache. */
  async lookAt(name: string, signal: AbortSignal): Promise<readonly Owned[]> {
    const owned = await lookAtName(this.#client, name, signal);
    this.#see(name, owned);
    return owned;
  }

  sightingOf(name: string, contender: Contender): Omit<Sighting, "contender"> | undefined {
    return this.#known.get(name)?.sightings.get(idOf(contender));
  }

  /** Returns the previous holders of a name, most recent first. */
  earlierOf(name: string): readonly SeenHolder[] {
    return this.#known.get(name)?.earlier ?? [];
  }

  async close(): Promise<void> {
    this.#ending.abort();
    this.#known.clear();
  }

  async #lookAtAll(): Promise<OwnedLook> {
    const look = await this.#lookAsAllowed();
    const byName = new Map<string, Owned[]>();
    for (const owned of look.owned) byName.set(owned.name, [...(byName.get(owned.name) ?? []), owned]);
    // A name that is missing from a truncated scan has not necessarily been released.
    const gone = look.isCut ? [] : [...this.#known.keys()].filter((name) => !byName.has(name));
    for (const name of gone) this.#see(name, []);
    for (const [name, owned] of byName) this.#see(name, owned);
    this.#hasSeenAll = !look.isCut;
    return look;
  }

  async #lookAsAllowed(): Promise<OwnedLook> {
    try {
      return await lookAtLeases(this.#client, this.#ending.signal);
    } catch (error) {
      if (!isDenied(error) || this.#user === "") throw error;
      const { signal } = this.#ending;
      return lookBelow(this.#client, await readablePrefixes(this.#client, this.#user, signal), signal);
    }
  }

  #see(name: string, owned: readonly Owned[]): void {
    const before = this.#known.get(name);
    const nowMs = this.#clock.nowMs();
    const sightings = new Map<string, Sighting>();
    const add = (contender: Contender, isHolder: boolean): void => {
      const id = idOf(contender);
      const earlier = before?.sightings.get(id);
      // A holder that the previous scan did not see as a holder acquired the lock in between.
      const hasCome = isHolder && earlier?.isHolder !== true && (before !== undefined || this.#hasSeenAll);
      const heldSinceMs = hasCome ? nowMs : earlier?.heldSinceMs;
      sightings.set(id, { contender, firstMs: earlier?.firstMs ?? nowMs, isHolder, heldSinceMs });
    };
    for (const { holders, waiters } of owned) {
      for (const contender of holders) add(contender, true);
      for (const contender of waiters) add(contender, false);
    }
    const gone = [...(before?.sightings ?? [])].filter(([id, { isHolder }]) => isHolder && !sightings.has(id));
    const left = gone.map(([, { contender }]): SeenHolder => ({ contender, goneAtMs: nowMs }));
    const earlier = [...left.reverse(), ...(before?.earlier ?? [])].slice(0, earlierMax);
    // Reinsert the name so that the map stays in LRU order.
    this.#known.delete(name);
    if (sightings.size + earlier.length > 0) this.#known.set(name, { sightings, earlier });
    for (const oldest of this.#known.keys()) {
      if (this.#known.size <= namesMax) break;
      this.#known.delete(oldest);
    }
  }
}

const idOf = ({ key, token }: Contender): string => `${token} ${key}`;

const views = new Shared(async (client, user, clock) => new OwnedView(client, user, clock));

export const takeOwnedView = (client: Client, user: string | undefined, clock: Clock) =>
  views.take(client, user ?? "", clock);
