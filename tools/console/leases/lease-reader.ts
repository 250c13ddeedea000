// Reads leases for pages that poll. Each lease costs an RPC, so responses are cached briefly, shared between requests
// of the same client, and fetched with bounded concurrency.

import type { Clock } from "../../../lib/time/clock.ts";
import { readLease, type VisibleLease } from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { bytesCodec, type Client } from "../../../sdk/index.ts";
import type { LeasedKey, LeaseView } from "../shared/leases.ts";
import { useOf } from "./key-use.ts";

const freshMs = 2_500;
const maxConcurrentRequests = 16;
/** Capacity of the cache of classified keys. */
const maxUses = 5_000;
/** A key's classification can change, for example when a leader proclaims a new value. */
const useFreshMs = 15_000;
/** Larger values are not parsed: recipe metadata is always small. */
const maxValueBytes = 16 * 1024;

interface CacheEntry<T> {
  readonly atMs: number;
  readonly value: Promise<T>;
}

export class LeaseReader {
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #inFlight = 0;
  #ids: CacheEntry<readonly bigint[]> | undefined;
  readonly #leases = new Map<bigint, CacheEntry<VisibleLease | undefined>>();
  readonly #uses = new Map<string, { readonly atMs: number; readonly use: LeasedKey }>();

  constructor(client: Client, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Returns all lease IDs in ascending order, which keeps pagination stable. */
  ids(): Promise<readonly bigint[]> {
    if (this.#ids === undefined || !this.#isFresh(this.#ids)) {
      this.#ids = this.#fetch(async () => [...(await this.#client.lease.list())].sort((a, b) => (a < b ? -1 : 1)));
    }
    return this.#ids.value;
  }

  /** Returns `undefined` if the lease does not exist. */
  async read(id: bigint, maxKeys: number): Promise<LeaseView | undefined> {
    const { atMs, value } = this.#lease(id);
    const found = await value;
    if (found === undefined) return undefined;
    const { areKeysHidden, remainingMs, grantedTtlMs: ttlMs, keys, outsideKeyCount } = found;
    const ageMs = this.#clock.nowMs() - atMs;
    return {
      id: formatLeaseId(id),
      ttlMs,
      remainingMs: Math.max(0, Math.round(remainingMs - ageMs)),
      keyCount: areKeysHidden ? undefined : keys.length + outsideKeyCount,
      keys: await Promise.all(keys.slice(0, maxKeys).map((key) => this.#use(key, id))),
    };
  }

  /** Bypasses the cache, because users decide from the attached keys whether to revoke the lease. */
  readUncached(id: bigint, maxKeys: number): Promise<LeaseView | undefined> {
    this.#leases.delete(id);
    return this.read(id, maxKeys);
  }

  /** Invalidates the cache after the lease was modified. */
  forget(id: bigint): void {
    this.#leases.delete(id);
    this.#ids = undefined;
  }

  #lease(id: bigint): CacheEntry<VisibleLease | undefined> {
    const known = this.#leases.get(id);
    if (known !== undefined && this.#isFresh(known)) return known;
    for (const [other, entry] of this.#leases) {
      // Entries are in insertion order, so all later ones are fresh too.
      if (this.#isFresh(entry)) break;
      this.#leases.delete(other);
    }
    const entry = this.#fetch(() => readLease(this.#client, id));
    this.#leases.delete(id);
    this.#leases.set(id, entry);
    return entry;
  }

  async #use(key: string, id: bigint): Promise<LeasedKey> {
    const cacheKey = `${id} ${key}`;
    const known = this.#uses.get(cacheKey);
    const atMs = this.#clock.nowMs();
    if (known !== undefined && atMs - known.atMs < useFreshMs) return known.use;
    const use = useOf(this.#client, key, id, await this.#limit(() => readText(this.#client, key)));
    this.#uses.delete(cacheKey);
    const oldest = this.#uses.size >= maxUses ? this.#uses.keys().next().value : undefined;
    if (oldest !== undefined) this.#uses.delete(oldest);
    this.#uses.set(cacheKey, { atMs, use });
    return use;
  }

  #isFresh({ atMs }: CacheEntry<unknown>): boolean {
    return this.#clock.nowMs() - atMs < freshMs;
  }

  #fetch<T>(request: () => Promise<T>): CacheEntry<T> {
    const value = this.#limit(request);
    // Avoid an unhandled rejection if no caller awaits the cached promise.
    value.catch(() => undefined);
    return { atMs: this.#clock.nowMs(), value };
  }

  /** Runs `request` once a concurrency slot is free. */
  async #limit<T>(request: () => Promise<T>): Promise<T> {
    if (this.#inFlight >= maxConcurrentRequests) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    else this.#inFlight += 1;
    try {
      return await request();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#inFlight -= 1;
      else next();
    }
  }
}

/** Reads a value for classification. Returns an empty string if the key is missing or the value is too large. */
async function readText(client: Client, key: string): Promise<string> {
  const found = await client.kv.get(key, { codec: bytesCodec });
  return found === undefined || found.value.length > maxValueBytes ? "" : new TextDecoder().decode(found.value);
}
