// The holder's view of a lease. Its deadline is the send time of the last acknowledged keepalive plus the TTL minus a
// margin, on the monotonic clock. The server counts from the later receive time, so a holder that stops at this
// deadline stops before the lease expires. After a reset of a bound lease's connection, the grace period also limits it.

import type { CancelSignal } from "../../lib/async/abort.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { leaseChannel } from "../diagnostics.ts";
import { LeaseLostError, type SessionLostReason } from "../errors.ts";
import { ContextEmitter } from "../internal/async-context.ts";
import type { CallOptions } from "../options.ts";
import { createDeadlineSignal, type DeadlineSignal } from "./deadline-signal.ts";

/**
 * The state of a lease. `held`: the last keepalive was acknowledged in time. `suspended`: keepalives are failing, but
 * the deadline has not passed; or the wall clock has jumped, as after a sleep of the machine. `lost`: it has expired or may have. `closed`: `close()` or
 * `detach()` was called before that. The last two are final.
 */
export type LeaseState = "held" | "suspended" | "lost" | "closed";

export interface LeaseTimes {
  readonly ttlMs: number;
  /** Send time of the request that granted or renewed the lease, on the monotonic clock. */
  readonly sentMs: number;
}

/** The keepalive operations that a handle uses. */
export interface LeaseKeeper {
  readonly clock: Clock;
  remove(lease: LeaseHandle): void;
  /** Schedules an immediate keepalive. */
  renewSoon(lease: LeaseHandle): void;
  /** Call when the deadline has become earlier. */
  reschedule(lease: LeaseHandle): void;
  /** Returns a lower bound of the time for which the event loop has stalled since `sinceMs`. */
  stalledMsSince(sinceMs: number): number;
  /** See {@link LeaseHandle.untilBound}. */
  untilBound(lease: LeaseHandle, signal: CancelSignal | undefined): Promise<void>;
  revoke(id: bigint, options: CallOptions): Promise<void>;
}

/** The minimum margin, as a fraction of the TTL. */
const marginShare = 0.25;
/** The margin of a grace period, for a member that sees the reset first. The rest must outlast an early election. */
const graceMarginShare = 0.1;
/** Shorter stalls, as a fraction of the time without a keepalive, are not named as the cause of a loss. */
const minStallShare = 0.1;

/**
 * A lease that this client keeps alive. Pass its `signal` to any work that must stop when the lease is lost.
 *
 * @example await using lease = await client.lease.open({ ttl: "10s" });
 */
export class LeaseHandle
  extends ContextEmitter<{
    /** The state has changed. */
    state: [state: LeaseState, previous: LeaseState];
    /** The lease has ended: with the error if it was lost, and with `undefined` after `close()` or `detach()`. Emitted once. */
    close: [error: LeaseLostError | undefined];
  }>
  implements AsyncDisposable
{
  /** The lease ID, for the `leaseId` option of a put. */
  readonly id: bigint;
  readonly #keeper: LeaseKeeper;
  readonly #held: DeadlineSignal;
  readonly #marginMinMs: number;
  #times: LeaseTimes;
  #isLate = false;
  /** The deadline for binding the lease again after a reset. A keepalive does not stop the member's grace period. */
  #rebindByMs = Number.POSITIVE_INFINITY;
  #lost: LeaseLostError | undefined;
  #reported: LeaseState = "held";
  #revoking: Promise<void> | undefined;
  /** Wall clock minus monotonic clock at the last renewal. It jumps if the machine is suspended. */
  #wallOffsetMs: number;
  /** When the last jump was noticed, on the monotonic clock. */
  #jumpMs = Number.NEGATIVE_INFINITY;

  /** @internal */
  constructor(id: bigint, times: LeaseTimes, keeper: LeaseKeeper, marginMinMs: number) {
    super();
    this.id = id;
    this.#times = times;
    this.#keeper = keeper;
    this.#marginMinMs = marginMinMs;
    this.#held = createDeadlineSignal(() => this.check());
    this.#wallOffsetMs = this.#keeper.clock.wallMs() - this.#keeper.clock.nowMs();
  }

  /** The granted TTL in milliseconds, which may exceed the requested one. */
  get ttlMs(): number {
    return this.#times.ttlMs;
  }

  /** @internal How long before its earliest server-side expiry the lease is considered lost. At least a quarter of the TTL. */
  get marginMs(): number {
    return Math.max(this.#times.ttlMs * marginShare, this.#marginMinMs);
  }

  /** @internal When the lease is considered lost unless it is renewed, on the client's monotonic clock (by default `performance.now()`). */
  get deadlineMs(): number {
    return Math.min(this.#times.sentMs + this.#times.ttlMs - this.marginMs, this.#rebindByMs);
  }

  /** The current state. Reading it checks the clock first. */
  get state(): LeaseState {
    this.check();
    return this.#currentState();
  }

  /**
   * Aborts with a {@link LeaseLostError} when the lease is lost: at the latest one `margin` before the server can
   * expire it. Reading `aborted` checks the clock first.
   */
  get signal(): AbortSignal {
    return this.#held.signal;
  }

  /** @internal The reason for the loss, or `undefined` while the lease is valid. */
  get lost(): LeaseLostError | undefined {
    this.check();
    return this.#lost;
  }

  /** Milliseconds until the deadline; 0 once the lease is lost, and from a sleep of the machine until the next renewal. */
  remainingMs(): number {
    this.check();
    if (this.hasJumpedSince(this.#times.sentMs)) return 0;
    return this.#lost === undefined ? Math.max(0, this.deadlineMs - this.#keeper.clock.nowMs()) : 0;
  }

  /**
   * @internal With `revokeOnDisconnect`, waits while the lease is being bound again after a failover. Call it before
   *   handing out what a crash must release, because the application may then block the event loop. Waits for at most a
   *   third of the TTL, or until `signal` aborts. Never rejects.
   */
  untilBound(signal?: CancelSignal): Promise<void> {
    return this.#keeper.untilBound(this, signal);
  }

  /**
   * Revokes the lease, which deletes its keys. `signal` aborts at the start of the call. It is not an
   * error if the lease has already expired or been revoked.
   */
  close(options: CallOptions = {}): Promise<void> {
    const mayExist = this.#lost === undefined || this.#lost.reason === "deadline";
    this.markLost("released", "it was revoked by its holder");
    if (mayExist) this.#revoking ??= this.#keeper.revoke(this.id, options);
    return this.#revoking ?? Promise.resolve();
  }

  /**
   * Stops the keepalives without revoking the lease, so that it expires on the server. `signal` aborts.
   */
  detach(): void {
    this.markLost("released", "it was detached by its holder");
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Marks the lease as lost if its deadline has passed. */
  check(now: number = this.#keeper.clock.nowMs()): void {
    if (this.#lost !== undefined) return;
    if (now >= this.deadlineMs) {
      this.#markOverdue(Math.round(now - this.#times.sentMs));
      return;
    }
    // The monotonic clock stops while the machine is suspended, but the wall clock does not. A jump may also be a clock
    // adjustment, so the lease is only suspended until the server confirms it.
    if (this.#keeper.clock.wallMs() - now - this.#wallOffsetMs > this.marginMs) {
      this.#wallOffsetMs = this.#keeper.clock.wallMs() - now;
      this.#jumpMs = now;
      this.markLate();
      this.#keeper.renewSoon(this);
    }
  }

  /** @internal Whether the machine may have been suspended since `sentMs`, so that a response to that keepalive proves nothing. */
  hasJumpedSince(sentMs: number): boolean {
    return sentMs < this.#jumpMs;
  }

  /** @internal Records the response to the keepalive sent at `times.sentMs`. */
  renewed(times: LeaseTimes): void {
    if (this.#lost !== undefined) return;
    // Responses on different streams may be reordered. The deadline never moves backward.
    if (times.sentMs > this.#times.sentMs) this.#times = times;
    this.#isLate = this.#rebindByMs !== Number.POSITIVE_INFINITY;
    this.#wallOffsetMs = this.#keeper.clock.wallMs() - this.#keeper.clock.nowMs();
    if (leaseChannel.hasSubscribers) {
      leaseChannel.publish({
        event: "renew",
        leaseId: this.id,
        durationMs: this.deadlineMs - this.#keeper.clock.nowMs(),
      });
    }
    this.#report();
  }

  /** @internal A keepalive failed or is overdue. */
  markLate(): void {
    if (this.#lost !== undefined || this.#isLate) return;
    this.#isLate = true;
    if (leaseChannel.hasSubscribers) leaseChannel.publish({ event: "late", leaseId: this.id, durationMs: 0 });
    this.#report();
  }

  /** @internal The connection of its binding has closed, so a member may revoke the lease after `graceMs`. */
  markDisconnected(graceMs: number): void {
    this.#rebindByMs = this.#keeper.clock.nowMs() + graceMs * (1 - graceMarginShare);
    this.#keeper.reschedule(this);
    this.markLate();
  }

  /** @internal All earlier bindings are void. After the deadline that proves nothing: a revoke may be in flight. */
  markBound(): void {
    this.check();
    this.#rebindByMs = Number.POSITIVE_INFINITY;
  }

  /** @internal Marks the lease as permanently lost. The signal aborts before any state listener runs. */
  markLost(reason: SessionLostReason, message: string, cause?: unknown, stalledMs = 0): void {
    if (this.#lost !== undefined) return;
    const text = `lease ${formatLeaseId(this.id)} is lost: ${message}`;
    this.#lost = new LeaseLostError(this.id, reason, text, { cause, stalledMs });
    this.#held.abort(this.#lost);
    this.#keeper.remove(this);
    if (leaseChannel.hasSubscribers) leaseChannel.publish({ event: "lost", leaseId: this.id, durationMs: 0, reason });
    this.#report();
  }

  #markOverdue(overdueMs: number): void {
    if (this.deadlineMs === this.#rebindByMs) {
      const cause = "its connection closed, and no member confirmed the client's return within the grace period";
      this.markLost("deadline", `${cause}; to tolerate longer outages, raise the grace of revokeOnDisconnect`);
      return;
    }
    const text = `no keepalive sent in the last ${overdueMs} ms was acknowledged`;
    const stalledMs = Math.round(this.#keeper.stalledMsSince(this.#times.sentMs));
    if (stalledMs < overdueMs * minStallShare) this.markLost("deadline", text);
    else {
      const cause = `the event loop stalled or the process was paused for at least ${stalledMs} ms`;
      const remedy = `move blocking work to a worker thread, or raise the TTL of ${this.ttlMs / 1000} s`;
      this.markLost("deadline", `${cause}, and ${text}; ${remedy}`, undefined, stalledMs);
    }
  }

  #currentState(): LeaseState {
    if (this.#lost !== undefined) return this.#lost.reason === "released" ? "closed" : "lost";
    return this.#isLate ? "suspended" : "held";
  }

  #report(): void {
    const state = this.#currentState();
    const previous = this.#reported;
    if (state === previous) return;
    this.#reported = state;
    this.emit("state", state, previous);
    if (this.#lost !== undefined) this.emit("close", state === "lost" ? this.#lost : undefined);
  }
}

/** Formats a lease ID in hexadecimal without padding, as used in lock and election keys. */
export const formatLeaseId = (id: bigint): string => id.toString(16);
