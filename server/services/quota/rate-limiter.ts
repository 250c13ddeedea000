// Per-user rate limits. The limits are cluster settings, and each member enforces them with its own token buckets.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nameOfText, textOfName } from "../../core/state/auth/user-role-codec.ts";
import type { SettingsTable } from "../../core/state/cluster/settings-table.ts";

/** A limit is stored as JSON in the setting `rate-limit/<user>`. The default has an empty user name. */
export const rateLimitPrefix = "rate-limit/";

/** 0 means no limit. */
export interface Rates {
  readonly requestsPerSecond: number;
  readonly writeBytesPerSecond: number;
}

/**
 * How a request is limited:
 * - `read`: by the request rate.
 * - `write`: by the request rate and the write rate.
 * - `release`: by the request rate, but it may borrow, so that a user at its limit can still release locks.
 * - `exempt`: not at all, because leases or reconnecting clients depend on it.
 */
export type RequestKind = "read" | "write" | "release" | "exempt";

/** The request was rejected before it had any effect. */
export class RateLimitError extends Error {
  override readonly name = "RateLimitError";
  readonly user: string;

  constructor(user: string, limit: string, waitMs: number) {
    super(`rate limit exceeded: user ${JSON.stringify(user)} is limited to ${limit}; retry in ${Math.ceil(waitMs)}ms`);
    this.user = user;
  }
}

/** Holds at most one second's worth of tokens. The balance may be negative. */
class TokenBucket {
  readonly perSecond: number;
  #tokens: number;
  #updatedMs: number;

  constructor(perSecond: number, nowMs: number) {
    this.perSecond = perSecond;
    this.#tokens = perSecond;
    this.#updatedMs = nowMs;
  }

  /** Refills the bucket, and returns the time until its balance is at least `minTokens`. */
  waitMs(minTokens: number, nowMs: number): number {
    if (this.perSecond === 0) return 0;
    this.#tokens = Math.min(this.perSecond, this.#tokens + ((nowMs - this.#updatedMs) * this.perSecond) / 1000);
    this.#updatedMs = nowMs;
    return Math.max(0, ((minTokens - this.#tokens) * 1000) / this.perSecond);
  }

  take(tokens: number): void {
    this.#tokens -= tokens;
  }
}

interface UserBuckets {
  readonly requests: TokenBucket;
  readonly writeBytes: TokenBucket;
}

export function listRateLimits(settings: SettingsTable): (Rates & { readonly user: string })[] {
  return settings
    .list(rateLimitPrefix)
    .map(([name, value]) => ({ ...(JSON.parse(value) as Rates), user: name.slice(rateLimitPrefix.length) }));
}

/** The buckets of deleted users remain until this many exist. All buckets then start over. */
const maxUsers = 100_000;

export class RateLimiter {
  readonly #settings: SettingsTable;
  readonly #clock: Clock;
  #changeCount = -1;
  #limits: ReadonlyMap<ByteString, Rates> = new Map();
  readonly #buckets = new Map<ByteString, UserBuckets>();

  constructor(settings: SettingsTable, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
  }

  /** Whether any limit is set. */
  get isActive(): boolean {
    if (this.#changeCount !== this.#settings.changeCount) {
      this.#changeCount = this.#settings.changeCount;
      this.#limits = new Map(listRateLimits(this.#settings).map((limit) => [nameOfText(limit.user), limit]));
    }
    return this.#limits.size > 0;
  }

  /**
   * Charges a request, or returns the error to reject it with. A rejected request costs nothing. A write passes while the
   * balance is positive, whatever its size, and later writes wait until the debt is paid.
   */
  admit(user: ByteString, kind: Exclude<RequestKind, "exempt">, writeBytes: number): RateLimitError | undefined {
    const nowMs = this.#clock.nowMs();
    const buckets = this.#bucketsOf(user, nowMs);
    if (buckets === undefined) return undefined;
    const { perSecond } = buckets.requests;
    const requestWaitMs = buckets.requests.waitMs(kind === "release" ? 1 - perSecond : 1, nowMs);
    const writeWaitMs = kind === "write" ? buckets.writeBytes.waitMs(1, nowMs) : 0;
    if (writeWaitMs > requestWaitMs)
      return new RateLimitError(textOfName(user), `${buckets.writeBytes.perSecond} bytes per second`, writeWaitMs);
    if (requestWaitMs > 0)
      return new RateLimitError(textOfName(user), `${perSecond} requests per second`, requestWaitMs);
    buckets.requests.take(1);
    if (kind === "write") buckets.writeBytes.take(writeBytes);
    return undefined;
  }

  /** Charges the bytes of a further write of a request that was already admitted. */
  chargeBytes(user: ByteString, writeBytes: number): void {
    this.#bucketsOf(user, this.#clock.nowMs())?.writeBytes.take(writeBytes);
  }

  #bucketsOf(user: ByteString, nowMs: number): UserBuckets | undefined {
    const rates = this.isActive ? (this.#limits.get(user) ?? this.#limits.get("")) : undefined;
    if (rates === undefined) return undefined;
    const { requestsPerSecond, writeBytesPerSecond } = rates;
    const known = this.#buckets.get(user);
    if (known?.requests.perSecond === requestsPerSecond && known.writeBytes.perSecond === writeBytesPerSecond)
      return known;
    if (this.#buckets.size >= maxUsers) this.#buckets.clear();
    const requests = new TokenBucket(requestsPerSecond, nowMs);
    const buckets = { requests, writeBytes: new TokenBucket(writeBytesPerSecond, nowMs) };
    this.#buckets.set(user, buckets);
    return buckets;
  }
}
