// Tracks leases across restarts of a member. Some are renewed and the rest are left to expire.

import { sleep } from "../../support/wait.ts";
import { checkLease, type LeaseRecord } from "../linearizability/lease-check.ts";

interface Book {
  readonly id: bigint;
  readonly ttlSeconds: number;
  readonly isKept: boolean;
  readonly grantedAt: LeaseRecord["grantedAt"];
  readonly renewals: { asked: number; answered: number | undefined; ttlSeconds: number | undefined }[];
  end: LeaseRecord["end"];
}

const keyPrefix = "lease/";

export function isLeaseKey(key: string): boolean {
  return key.startsWith(keyPrefix);
}

export function leaseKeyOf(id: bigint): string {
  return `${keyPrefix}${id}`;
}

export class LeaseTracker {
  readonly #books = new Map<string, Book>();
  /** The deletion of a key may be seen before the response to its put. */
  readonly #ends = new Map<string, LeaseRecord["end"]>();
  #lastId = 1000n;

  nextId(): bigint {
    this.#lastId++;
    return this.#lastId;
  }

  get size(): number {
    return this.#books.size;
  }

  noteGrant(id: bigint, ttlSeconds: number, isKept: boolean, asked: number): void {
    const grantedAt = { asked, answered: performance.now() };
    const key = leaseKeyOf(id);
    this.#books.set(key, { id, ttlSeconds, isKept, grantedAt, renewals: [], end: this.#ends.get(key) });
  }

  /** Records the deletion of a lease's key. */
  noteEnd(key: string): void {
    const book = this.#books.get(key);
    const end = { at: performance.now(), kind: "expired" } as const;
    if (book === undefined) this.#ends.set(key, end);
    else book.end ??= end;
  }

  /**
   * Renews each kept lease once.
   * @param renew Resolves with the TTL from the response.
   */
  async renewAll(renew: (id: bigint) => Promise<number>): Promise<void> {
    for (const { id, isKept, renewals, end } of this.#books.values()) {
      if (!isKept || end !== undefined) continue;
      const renewal: (typeof renewals)[number] = {
        asked: performance.now(),
        answered: undefined,
        ttlSeconds: undefined,
      };
      renewals.push(renewal);
      renewal.ttlSeconds = await renew(id);
      renewal.answered = performance.now();
    }
  }

  /** Waits up to `withinMs` for all leases to expire. */
  async untilEnded(withinMs: number): Promise<void> {
    const endMs = performance.now() + withinMs;
    const live = (): boolean => [...this.#books.values()].some(({ end }) => end === undefined);
    while (live() && performance.now() < endMs) await sleep(20);
  }

  /** @param stableSince When the member became ready after its last restart. */
  violations(stableSince: number, electionTimeoutMs: number): readonly string[] {
    const bounds = { now: performance.now(), stableSince, electionTimeoutMs };
    return [...this.#books.values()].flatMap((book) => checkLease(book, bounds));
  }
}
