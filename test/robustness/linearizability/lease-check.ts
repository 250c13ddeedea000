// Checks the lease guarantees against a client's clock. A lease never expires early, even with clock drift. It expires
// soon after its TTL if there is a leader. No renewal succeeds after it has expired.

/** One lease, with times in milliseconds on its client's clock. */
export interface LeaseRecord {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** When the grant request was sent and its response received. */
  readonly grantedAt: { readonly asked: number; readonly answered: number };
  /** `ttlSeconds` is from the response: 0 if the lease no longer exists, and absent if there was no response. */
  readonly renewals: readonly {
    readonly asked: number;
    readonly answered: number | undefined;
    readonly ttlSeconds: number | undefined;
  }[];
  /** When the first member applied its expiry or revocation. Undefined while the lease exists. */
  readonly end: { readonly at: number; readonly kind: "expired" | "revoked" } | undefined;
}

export interface LeaseBounds {
  /** The end of the observation period. */
  readonly now: number;
  /** The start of the final period with a stable leader and no faults, if any. */
  readonly stableSince: number | undefined;
  readonly electionTimeoutMs: number;
}

/** The tolerated clock drift, which the server adds to the TTL. */
const driftMax = 0.1;
const slackMs = 1000;

export function checkLease(lease: LeaseRecord, bounds: LeaseBounds): readonly string[] {
  const violations: string[] = [];
  const fail = (what: string): number => violations.push(`lease ${lease.id} of ${lease.ttlSeconds} s ${what}`);
  const ttlMs = lease.ttlSeconds * 1000;
  const answered = lease.renewals.filter(({ ttlSeconds }) => (ttlSeconds ?? 0) > 0);
  const { end } = lease;
  // The TTL counts from when the request was sent; the response may arrive after the expiry.
  for (const { asked } of [lease.grantedAt, ...answered]) {
    if (end?.kind === "expired" && asked <= end.at && end.at < asked + ttlMs)
      fail(`ended ${end.at - asked} ms after it was asked for what was granted`);
  }
  for (const { asked, ttlSeconds } of answered) {
    if (end !== undefined && asked > end.at) fail(`was said to live ${asked - end.at} ms after its end`);
    if (ttlSeconds !== lease.ttlSeconds) fail(`was renewed for ${ttlSeconds} s`);
  }
  if (bounds.stableSince === undefined) return violations;
  // A member retries a renewal for five seconds plus two election timeouts, even if the client has given up.
  const triedMs = 5000 + 2 * bounds.electionTimeoutMs;
  const touched = lease.renewals.map(({ asked, answered: told }) => told ?? asked + triedMs);
  const latest = Math.max(lease.grantedAt.answered, ...touched, bounds.stableSince);
  const lifeMs = ttlMs * (1 + driftMax) * (1 + driftMax) + 2 * bounds.electionTimeoutMs + slackMs;
  const due = latest + lifeMs;
  if ((end?.at ?? bounds.now) > due) fail(`lives ${(end?.at ?? bounds.now) - due} ms too long`);
  return violations;
}
