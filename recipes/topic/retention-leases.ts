// The leases that expire topic messages and the IDs of finished queue items. They are never renewed. Each lease is reused for a quarter of the retention
// period, across topics, so messages are retained up to 25% longer than requested.

import { raceAbort } from "../../lib/async/abort.ts";
import { isDenied } from "../../sdk/for-recipes.ts";
import type { Client, DurationString } from "../../sdk/index.ts";
import { InvalidArgumentError, QuorateError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { ttlToMs } from "../../sdk/internal/ttl.ts";
import { isLeaseDenied } from "../internal/denied-lease.ts";
import { retryRead, type WaitDeadline } from "../internal/waiting.ts";

interface Opened {
  readonly leaseId: bigint;
  /** Monotonic time until which new messages may use this lease. */
  readonly untilMs: number;
}

const minRetentionMs = 10_000;

/** Converts and validates the retention period in the option `name`. */
export function toRetentionMs(retention: DurationString, name: string): number {
  const ms = ttlToMs(retention, name);
  if (ms >= minRetentionMs && Number.isFinite(ms)) return ms;
  throw new InvalidArgumentError(
    `invalid ${name}: expected a finite duration of at least ${minRetentionMs} ms, got ${ms} ms`,
  );
}

export class RetentionLeases {
  readonly #client: Client;
  readonly #retentionMs: number;
  #latest: Promise<Opened | undefined> | undefined;

  private constructor(client: Client, retentionMs: number) {
    this.#client = client;
    this.#retentionMs = retentionMs;
  }

  /** Returns the instance shared by all topics of a client with the same retention. */
  static of(client: Client, retentionMs: number): RetentionLeases {
    const ofClient = sharedState(client, "retention-leases", () => new Map<number, RetentionLeases>());
    return ofClient.getOrInsertComputed(retentionMs, () => new RetentionLeases(client, retentionMs));
  }

  /** Returns the lease for a new message, granting one if necessary. */
  async current(deadline: WaitDeadline): Promise<bigint> {
    for (;;) {
      const latest = this.#latest;
      const known = latest === undefined ? undefined : await raceAbort(latest, deadline.signal);
      if (this.#latest !== latest) continue;
      if (known !== undefined && this.#client.clock.nowMs() < known.untilMs) return known.leaseId;
      // The first caller grants the next lease for all callers.
      const opening = this.#open(deadline);
      // Concurrent callers wait for this grant. If it fails, one of them tries next.
      this.#latest = opening.catch(() => undefined);
      return (await opening).leaseId;
    }
  }

  /**
   * Returns whether the lease caused `error` in a put of `key`: it is gone, or the role has lost its permission on another
   * key of the lease, in which case the server denies every put with that lease.
   */
  async isCauseOf(error: unknown, leaseId: bigint, key: string, deadline: WaitDeadline): Promise<boolean> {
    if (isDenied(error)) return isLeaseDenied(this.#client, leaseId, key, deadline);
    return error instanceof QuorateError && error.code === "LEASE_NOT_FOUND";
  }

  /** Drops a lease that can no longer be used. */
  forget(leaseId: bigint): void {
    const latest = this.#latest;
    void latest?.then((known) => {
      if (known?.leaseId === leaseId && this.#latest === latest) this.#latest = undefined;
    });
  }

  async #open(deadline: WaitDeadline): Promise<Opened> {
    const untilMs = this.#client.clock.nowMs() + this.#retentionMs / 4;
    const seconds = Math.ceil((this.#retentionMs * 1.25) / 1000);
    try {
      const { id } = await retryRead(deadline, (signal) => this.#client.lease.grant({ ttl: `${seconds}s`, signal }));
      return { leaseId: id, untilMs };
    } catch (error) {
      // An unconfirmed lease expires unused, and the caller's own write has not been sent.
      throw deadline.signal.aborted ? deadline.error : error;
    }
  }
}
