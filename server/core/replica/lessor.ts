// Lease expiry on the leader. The lessor tracks deadlines and proposes a revoke when a lease expires; every member
// applies that like any other command. Deadlines are not replicated, so a new leader extends all leases: a lease may
// outlive its TTL, but never expires early.
//
// Lease time is the process's monotonic time minus the periods in which the process was paused. Keepalives sent during
// a pause are still unread in the sockets, and a lease must not expire because of that.

import { Heap } from "../../../lib/collections/heap.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Counter, Metrics } from "../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { RoleState } from "../raft/types.ts";
import type { LeaseCheckpoint } from "../state/command.ts";
import type { Lease, LeaseStore } from "../state/lease/lease-store.ts";
import { type CommandResult, endedLeasesOf } from "../state/outcome.ts";
import { ReplicaError } from "./errors.ts";

export interface LessorOptions {
  readonly leases: LeaseStore;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly electionTimeoutMs: number;
  /** Fraction of its TTL by which a lease is extended to allow for clock drift. Default: 0.1. */
  readonly slack?: number | undefined;
  /** Proposes revoking an expired lease, as leader of `term`. Rejects if the proposal fails. */
  readonly revoke: (id: bigint, term: number) => Promise<unknown>;
  /** Proposes a checkpoint of the leases' remaining TTLs. */
  readonly checkpoint: (checkpoints: readonly LeaseCheckpoint[]) => Promise<unknown>;
}

/** Tolerated difference between the clock rates of the leader and a client. */
const slackDefault = 0.1;
const checkMs = 500;
/** A check that fires this late indicates that the process was paused. */
const stallMs = 200;
/** Rate limits for revokes, per check and in flight, so that a mass expiry does not starve client writes. */
const maxRevokesPerCheck = 500;
const maxRevokesPending = 64;
/** Delay before retrying a failed revoke. */
const revokeRetryMs = 1000;
/** Delay before the next check while the limit of in-flight revokes is reached. */
const revokesFullMs = 20;
const checkpointIntervalMs = 5 * 60 * 1000;
export const maxCheckpointsPerCommand = 1000;

/** Maximum heap operations per check. Each costs about a microsecond. */
const maxHeapOpsPerCheck = 5000;

/** The deadline of a lease, in lease time. */
interface LeaseEnd {
  readonly id: bigint;
  /** The deadline reported to clients and used for checkpoints. */
  reportedDeadlineMs: number;
  /** `reportedDeadlineMs` plus the slack. The lease is not revoked before this. */
  endMs: number;
  /** The key in the heap: `endMs` or earlier, because renewals update the heap lazily. */
  rankMs: number;
}

export interface LeaseTime {
  readonly grantedTtlSeconds: number;
  /** Remaining TTL, rounded down. 0 if the lease is about to be revoked. */
  readonly remainingSeconds: number;
}

export class Lessor {
  readonly #options: LessorOptions;
  readonly #renewed: Counter;
  readonly #expired: Counter;
  /** The deadline of each lease. Empty except on the leader. */
  readonly #ends = new Map<bigint, LeaseEnd>();
  /** The same deadlines, ordered by `rankMs`. */
  readonly #order = new Heap<LeaseEnd>();
  /** Leases with a proposed revoke that may still be applied. They cannot be renewed. */
  readonly #revoking = new Set<bigint>();
  /**
   * Leases with a proposed checkpoint below their full TTL, mapped to a sequence number of that checkpoint. Whether or
   * not it has been applied yet, the next leader may use it until the full TTL is checkpointed again.
   */
  readonly #shortened = new Map<bigint, number>();
  #shortenedLast = 0;
  /** The number of renewals in progress, by lease ID. */
  readonly #renewals = new Map<bigint, number>();
  /** The term in which this member was elected, and the term in which it is the primary lessor. */
  #electedTerm: number | undefined;
  #leaderTerm: number | undefined;
  #stalledMs = 0;
  #timer: Timer | undefined;
  /** Time at which the timer fires, on the injected monotonic clock. */
  #dueMs = Number.POSITIVE_INFINITY;
  #nextCheckpointMs = 0;
  #isClosed = false;

  constructor(options: LessorOptions) {
    this.#options = options;
    this.#renewed = options.metrics.counter("etcd_debugging_lease_renewed_total");
    this.#expired = options.metrics.counter("etcd_debugging_server_lease_expired_total");
  }

  get #nowMs(): number {
    return this.#options.clock.nowMs() - this.#stalledMs;
  }

  onRoleState(state: RoleState): void {
    const term = state.role === "leader" ? state.term : undefined;
    if (term === this.#electedTerm) return;
    this.#demote();
    this.#electedTerm = term;
  }

  /**
   * Called with the term of the last applied entry. A leader becomes primary only after applying an entry of its own
   * term. Until then its lease state may be incomplete, so it must neither renew nor expire leases.
   */
  onApplied(term: number): void {
    if (this.#leaderTerm === undefined && term === this.#electedTerm) this.#promote(term);
  }

  /** Restarts every lease with the remaining TTL of its last checkpoint, plus one election timeout. */
  #promote(term: number): void {
    this.#leaderTerm = term;
    for (const { id, remainingTtlSeconds } of this.#options.leases.list()) {
      this.#extend(id, remainingTtlSeconds, this.#options.electionTimeoutMs);
    }
    this.#nextCheckpointMs = this.#nowMs + checkpointIntervalMs;
    this.#schedule();
  }

  /** Sets a lease's deadline to `ttlSeconds` plus `extraMs` from now, plus the slack. */
  #extend(id: bigint, ttlSeconds: number, extraMs = 0): void {
    // A renewal may be the first event after a pause. If the pause were detected later, it would be added to this
    // deadline.
    this.#detectStall();
    const reportedDeadlineMs = this.#nowMs + extraMs + ttlSeconds * 1000;
    const endMs = reportedDeadlineMs + ttlSeconds * 1000 * (this.#options.slack ?? slackDefault);
    const known = this.#ends.get(id);
    if (known === undefined) {
      const end = { id, reportedDeadlineMs, endMs, rankMs: endMs };
      this.#ends.set(id, end);
      this.#order.set(end, endMs);
      return;
    }
    known.reportedDeadlineMs = reportedDeadlineMs;
    known.endMs = endMs;
    // When a deadline is extended, the heap entry is updated only once its old deadline is reached. This skips the
    // updates for all renewals in between.
    if (endMs < known.rankMs) this.#rank(known);
  }

  #rank(end: LeaseEnd): void {
    end.rankMs = end.endMs;
    this.#order.set(end, end.rankMs);
  }

  #forget(end: LeaseEnd): void {
    this.#ends.delete(end.id);
    this.#order.delete(end);
  }

  #demote(): void {
    this.#electedTerm = undefined;
    this.#leaderTerm = undefined;
    this.#ends.clear();
    this.#order.clear();
    this.#revoking.clear();
    this.#shortened.clear();
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#dueMs = Number.POSITIVE_INFINITY;
  }

  /** Tracks applied grants and revokes. */
  onResult(result: CommandResult): void {
    if (this.#leaderTerm === undefined) return;
    if (result.kind === "lease-grant") {
      this.#extend(result.id, result.ttlSeconds);
      this.#schedule();
    }
    for (const id of endedLeasesOf(result)) {
      const end = this.#ends.get(id);
      if (end !== undefined) this.#forget(end);
      this.#revoking.delete(id);
      this.#shortened.delete(id);
    }
  }

  /** Allows another attempt, even if the proposal has timed out. The CORRUPT alarm rejects expiries until it is disarmed. */
  onExpiryRejected(id: bigint, term: number): void {
    if (this.#leaderTerm === term) this.#revoking.delete(id);
  }

  /** Whether this member is responsible for renewing and expiring leases. */
  get isPrimary(): boolean {
    return this.#leaderTerm !== undefined;
  }

  /**
   * Keeps a lease from expiring while `renewal` runs, and restarts its TTL afterwards even if the renewal failed,
   * because the client was alive and waiting for this member. Extending a lease is always safe; only confirming the
   * extension to the client requires a quorum.
   */
  async whileRenewing<T>(id: bigint, renewal: () => Promise<T>): Promise<T> {
    this.#renewals.set(id, (this.#renewals.get(id) ?? 0) + 1);
    try {
      return await renewal();
    } catch (error) {
      const lease = this.#renewable(id);
      if (lease !== undefined) this.#extend(id, lease.ttlSeconds);
      throw error;
    } finally {
      const others = (this.#renewals.get(id) as number) - 1;
      if (others === 0) this.#renewals.delete(id);
      else this.#renewals.set(id, others);
    }
  }

  /**
   * Resets a lease to its full TTL. The caller must have confirmed leadership after receiving the request. Returns
   * undefined if the lease does not exist or is being revoked.
   *
   * @throws ReplicaError `not-leader` if leadership was lost meanwhile, or any error from proposing a checkpoint.
   */
  async renew(id: bigint): Promise<{ readonly ttlSeconds: number } | undefined> {
    const term = this.#leaderTerm;
    const lease = this.#renewable(id);
    if (lease === undefined) return undefined;
    const { ttlSeconds } = lease;
    this.#extend(id, ttlSeconds);
    if (this.#isShort(lease)) {
      const shortened = this.#shortened.get(id);
      // The next leader resumes from the last checkpoint, so checkpoint the full TTL before confirming it.
      await this.#options.checkpoint([{ id, remainingTtlSeconds: ttlSeconds }]);
      if (this.#leaderTerm !== term) throw new ReplicaError("not-leader");
      if (this.#renewable(id) === undefined) return undefined;
      // Only checkpoints proposed before this one are superseded by it.
      if (this.#shortened.get(id) === shortened) this.#shortened.delete(id);
      this.#extend(id, ttlSeconds);
    }
    this.#renewed.add(1);
    return { ttlSeconds };
  }

  /**
   * Synchronous variant of {@link Lessor.renew}. Returns the TTL, or 0 if the lease does not exist or is being revoked.
   * Returns undefined, without any effect, if the renewal requires a checkpoint.
   */
  tryRenewSync(id: bigint): number | undefined {
    const lease = this.#renewable(id);
    if (lease === undefined) return 0;
    if (this.#isShort(lease)) return undefined;
    this.#extend(id, lease.ttlSeconds);
    this.#renewed.add(1);
    return lease.ttlSeconds;
  }

  /** Whether the next leader may find a checkpoint below the full TTL. */
  #isShort({ id, ttlSeconds, remainingTtlSeconds }: Lease): boolean {
    return remainingTtlSeconds !== ttlSeconds || (this.#shortened.size > 0 && this.#shortened.has(id));
  }

  #renewable(id: bigint): Lease | undefined {
    const isRevoking = this.#revoking.size > 0 && this.#revoking.has(id);
    if (this.#leaderTerm === undefined || isRevoking) return undefined;
    return this.#options.leases.get(id);
  }

  /** Whether any lease may have expired without having been revoked yet. */
  get hasEnded(): boolean {
    return this.#revoking.size > 0 || (this.#order.peek()?.rank ?? Number.POSITIVE_INFINITY) <= this.#nowMs;
  }

  /** Returns the IDs of all leases, earliest deadline first. */
  listByEnd(): bigint[] {
    const endOf = (id: bigint): number => this.#ends.get(id)?.endMs ?? 0;
    return [...this.#options.leases.list()].map(({ id }) => id).sort((a, b) => endOf(a) - endOf(b));
  }

  timeToLive(id: bigint): LeaseTime | undefined {
    const lease = this.#options.leases.get(id);
    if (lease === undefined) return undefined;
    return { grantedTtlSeconds: lease.ttlSeconds, remainingSeconds: Math.floor(this.#remainingMs(lease) / 1000) };
  }

  #remainingMs({ id, ttlSeconds }: Lease): number {
    const remainingMs = (this.#ends.get(id)?.reportedDeadlineMs ?? 0) - this.#nowMs;
    return Math.max(0, Math.min(remainingMs, ttlSeconds * 1000));
  }

  /** Sets the timer to the next deadline, but at most `checkMs` ahead, so that process pauses are detected. */
  #schedule(): void {
    this.#detectStall();
    const next = this.#order.peek();
    if (this.#isClosed || this.#leaderTerm === undefined || next === undefined) return;
    const isFull = this.#revoking.size >= maxRevokesPending;
    const delayMs = Math.max(isFull ? revokesFullMs : 1, Math.min(checkMs, next.rank - this.#nowMs));
    this.#timer?.cancel();
    this.#dueMs = this.#options.clock.nowMs() + delayMs;
    this.#timer = this.#options.clock.setTimer(delayMs, () => this.#check());
  }

  /**
   * Detects a process pause. Call before reading lease time or setting the timer, since any event may run first after a
   * pause.
   */
  #detectStall(): void {
    const nowMs = this.#options.clock.nowMs();
    const lateMs = nowMs - this.#dueMs;
    if (lateMs <= stallMs) return;
    this.#dueMs = nowMs;
    this.#stalledMs += lateMs;
    this.#options.logger.log("warn", "process was paused; extending leases by the pause duration", { lateMs });
  }

  #check(): void {
    this.#timer = undefined;
    this.#detectStall();
    this.#dueMs = Number.POSITIVE_INFINITY;
    this.#revokeEnded();
    this.#checkpointLong();
    this.#schedule();
  }

  #revokeEnded(): void {
    const nowMs = this.#nowMs;
    let revokes = 0;
    for (let samples = 0; samples < maxHeapOpsPerCheck && this.#revoking.size < maxRevokesPending; samples++) {
      const next = this.#order.peek();
      if (next === undefined || next.rank > nowMs) return;
      const end = next.item;
      if (end.endMs > nowMs) {
        this.#rank(end);
        continue;
      }
      if (this.#renewals.has(end.id)) {
        end.endMs = nowMs + checkMs;
        this.#rank(end);
        continue;
      }
      if (revokes++ === maxRevokesPerCheck) return;
      // Schedule the retry in case the revoke fails.
      end.endMs = nowMs + revokeRetryMs;
      this.#rank(end);
      if (!this.#revoking.has(end.id)) this.#revoke(end.id, this.#leaderTerm as number);
    }
  }

  /**
   * A revoke that timed out is still in this leader's log and will eventually be applied. Until then the lease must be
   * neither renewed nor revoked again. Only a definite rejection is retried.
   */
  #revoke(id: bigint, term: number): void {
    this.#revoking.add(id);
    this.#expired.add(1);
    const settle = (): void => {
      if (this.#leaderTerm === term) this.#revoking.delete(id);
    };
    const work = this.#options.revoke(id, term).then(settle, (error: unknown) => {
      // While this member leads this term its log only grows, so any error other than a timeout is a definite
      // rejection.
      if (!(error instanceof ReplicaError) || error.code !== "timed-out") settle();
      throw error;
    });
    this.#tryInBackground(work, "revoke an expired lease");
  }

  /** Checkpoints the remaining TTL of long leases, so that repeated leader changes cannot extend them forever. */
  #checkpointLong(): void {
    const nowMs = this.#nowMs;
    if (nowMs < this.#nextCheckpointMs) return;
    this.#nextCheckpointMs = nowMs + checkpointIntervalMs;
    let checkpoints: LeaseCheckpoint[] = [];
    const send = (): void => {
      if (checkpoints.length > 0) this.#tryInBackground(this.#options.checkpoint(checkpoints), "checkpoint leases");
      checkpoints = [];
    };
    for (const lease of this.#options.leases.list()) {
      // Round up, so that a leader change never shortens a lease.
      const remainingTtlSeconds = Math.ceil(this.#remainingMs(lease) / 1000);
      if (remainingTtlSeconds * 1000 < checkpointIntervalMs) continue;
      checkpoints.push({ id: lease.id, remainingTtlSeconds });
      if (remainingTtlSeconds < lease.ttlSeconds) this.#shortened.set(lease.id, ++this.#shortenedLast);
      if (checkpoints.length === maxCheckpointsPerCommand) send();
    }
    send();
  }

  #tryInBackground(work: Promise<unknown>, what: string): void {
    work.catch((error: unknown) => {
      // This leader or the next one retries later.
      if (!this.#isClosed) this.#options.logger.log("warn", `failed to ${what}`, { error: String(error) });
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#demote();
  }
}
