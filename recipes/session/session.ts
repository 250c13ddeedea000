// A session is a lease that is kept alive. Locks, leaderships and registrations are attached to one. A lost session
// never recovers; open a new one instead.

import { EventEmitter } from "node:events";
import type {
  CallOptions,
  Client,
  Duration,
  DurationString,
  LeaseHandle,
  LeaseState,
  OpenLeaseOptions,
} from "../../sdk/index.ts";
import type { Clock } from "../../sdk/internal/clock.ts";
import { brand } from "../../sdk/internal/copies.ts";
import { createDeadlineSignal, formatLeaseId, type LeaseLostReason } from "../../sdk/internal.ts";
import { SessionLostError } from "../errors.ts";
import { safeEmit } from "../internal/safe-emit.ts";
import { backoff, isRetryable } from "../internal/waiting.ts";

/**
 * State of a {@link Session}.
 * - `held`: the last keepalive was acknowledged in time.
 * - `suspended`: keepalives are failing, but the lease cannot have expired yet.
 * - `lost`: the lease has expired, may have expired, or was revoked. Final.
 */
export type SessionState = LeaseState;

/** Events of a {@link Session}. */
export interface SessionEvents {
  /** Emitted on every state transition. */
  state: [state: SessionState, previous: SessionState];
  /** Emitted once, after `signal` has aborted. */
  lost: [cause: SessionLostError];
}

/** Options of {@link openSession}. */
export interface SessionOptions {
  /**
   * Lease TTL, rounded up to whole seconds. The session expires if keepalives stop for this long. An event loop
   * stall of 40% of it can lose the session. Default: `"15s"`.
   */
  readonly ttl?: DurationString | undefined;
  /**
   * How long before the earliest possible expiry on the server the client treats the session as lost. Default and
   * minimum: a quarter of the TTL.
   */
  readonly margin?: Duration | undefined;
  /**
   * Ends the session when the client's connection has closed and the client has not returned to any member within
   * `grace` (default: `"500ms"`), so that a crashed process loses its locks and registrations in under a second. A reset
   * by a proxy or firewall can then end the session before its holder notices, so guard writes with
   * {@link HeldLock.commit}. On etcd only the TTL applies. Default: false.
   */
  readonly revokeOnDisconnect?: OpenLeaseOptions["revokeOnDisconnect"];
}

export const ttlDefault: DurationString = "15s";
const maxRevokePauseMs = 5000;
/** One stall can end thousands of sessions. */
const stallWarningIntervalMs = 1000;
const lastStallWarningsMs = new WeakMap<Clock, number>();

/** Registrations, schedules and consumers continue under a new session, so their users would never see the error. */
function warnOfStall(clock: Clock, { message }: SessionLostError): void {
  if (clock.nowMs() - (lastStallWarningsMs.get(clock) ?? Number.NEGATIVE_INFINITY) < stallWarningIntervalMs) return;
  lastStallWarningsMs.set(clock, clock.nowMs());
  process.emitWarning(message, "QuorateSessionWarning");
}

/**
 * A lease that is kept alive, created by {@link openSession} or implicitly by a recipe.
 *
 * The client treats the session as lost at the send time of the last acknowledged keepalive plus the TTL minus the
 * margin, measured on the monotonic clock. This is before the server can expire the lease. It is a failure detector,
 * not a guarantee: guard critical writes on the server with {@link HeldLock.guard}.
 *
 * @example
 * await using session = await openSession(client, { ttl: "10s" });
 * session.on("state", (state) => console.log("session is", state));
 * await work({ signal: session.signal });
 */
export class Session extends EventEmitter<SessionEvents> implements AsyncDisposable {
  static {
    brand(Session, "Session");
  }

  /** The client that sends the requests. */
  readonly client: Client;
  readonly #lease: LeaseHandle;
  readonly #deadlineSignal = createDeadlineSignal(() => this.#check());
  #lost: SessionLostError | undefined;
  #reported: SessionState = "held";
  #isVerifying = false;
  readonly #retained = new Set<Promise<void>>();

  /** @internal */
  constructor(client: Client, lease: LeaseHandle) {
    super();
    // Every recipe that uses the session adds a listener.
    this.setMaxListeners(0);
    this.client = client;
    this.#lease = lease;
    lease.signal.addEventListener("abort", () => this.#check(), { once: true });
    lease.on("state", (state) => this.#report(state));
    this.#check();
  }

  /** ID of the session's lease. */
  get id(): bigint {
    return this.#lease.id;
  }

  /** The TTL granted by the server, in milliseconds. It may exceed the requested TTL. */
  get ttlMs(): number {
    return this.#lease.ttlMs;
  }

  /** The current state. */
  get state(): SessionState {
    this.#check();
    return this.#lost === undefined ? this.#lease.state : "lost";
  }

  /** Aborts with a {@link SessionLostError} when the session is lost. Reading `aborted` checks the deadline first. */
  get signal(): AbortSignal {
    return this.#deadlineSignal.signal;
  }

  /** Why the session was lost; `undefined` while it is alive. */
  get lost(): SessionLostError | undefined {
    this.#check();
    return this.#lost;
  }

  /** Milliseconds for which the session remains valid without another keepalive; 0 once it is lost. */
  remainingMs(): number {
    this.#check();
    return this.#lost === undefined ? this.#lease.remainingMs() : 0;
  }

  /** Throws the {@link SessionLostError} if the session is lost. */
  throwIfLost(): void {
    this.#check();
    if (this.#lost !== undefined) throw this.#lost;
  }

  /**
   * Revokes the lease, which deletes all attached keys. The session immediately counts as lost, with reason `released`.
   * Idempotent.
   */
  async close(options: CallOptions = {}): Promise<void> {
    await this.#lease.close(options);
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /**
   * @internal Checks whether the lease still exists. Called when an attached key disappears, so that other users of the
   *   session learn of an expiry before the next keepalive.
   */
  async verifyLease(): Promise<void> {
    if (this.lost !== undefined || this.#isVerifying) return;
    this.#isVerifying = true;
    try {
      const info = await this.client.lease.timeToLive(this.id, { signal: this.signal });
      if (info === undefined) this.markNotFound(`lease ${formatLeaseId(this.id)} not found`, undefined);
    } catch {
      // Inconclusive. The keepalive loop detects an expiry later.
    } finally {
      this.#isVerifying = false;
    }
  }

  /**
   * @internal Delays revoking the lease after a loss until the returned function is called, so that a key can first be
   *   moved to the next session.
   */
  retain(): () => void {
    let release!: () => void;
    const released = new Promise<void>((resolve) => {
      release = resolve;
    });
    this.#retained.add(released);
    return () => {
      this.#retained.delete(released);
      release();
    };
  }

  /** @internal Marks the session as lost after the server reported that the lease does not exist. */
  markNotFound(message: string, cause: unknown): void {
    this.#check();
    if (this.#lost === undefined) this.#markLost("notFound", message, cause);
    this.#lease.detach();
  }

  #check(): void {
    if (this.#lost !== undefined) return;
    const loss = this.#lease.lost;
    if (loss !== undefined) this.#markLost(loss.reason, loss.message, loss);
  }

  #markLost(reason: LeaseLostReason, message: string, cause: unknown): void {
    if (this.#lost !== undefined) return;
    const lost = new SessionLostError(this.id, reason, `session lost: ${message}`, { cause });
    this.#lost = lost;
    // Abort first, so that work under this session stops before any listener runs.
    this.#deadlineSignal.abort(lost);
    this.#report("lost");
    safeEmit(() => this.emit("lost", lost));
    if (reason === "deadline" && this.#lease.lost?.stalledMs) warnOfStall(this.client.clock, lost);
    if (reason === "deadline") void this.#revokeAfterLoss();
  }

  /**
   * Revokes the lease as soon as the cluster is reachable. It could otherwise live for another TTL, or longer after a
   * leader election, and needlessly block waiters.
   */
  async #revokeAfterLoss(): Promise<void> {
    await Promise.all(this.#retained);
    for (let attempt = 1; ; attempt++) {
      try {
        await this.client.lease.revoke(this.id);
        return;
      } catch (error) {
        // The lease is already gone, or we may not revoke it and it will expire.
        if (!isRetryable(error)) return;
        await backoff(this.client, attempt, undefined, { maxMs: maxRevokePauseMs, ref: false });
      }
    }
  }

  #report(state: SessionState): void {
    const previous = this.#reported;
    if (state === previous || previous === "lost") return;
    this.#reported = state;
    safeEmit(() => this.emit("state", state, previous));
  }
}

/**
 * Opens a dedicated session. Most programs do not need one, because recipes share a session per client by default.
 *
 * @throws {QuorateError} `INVALID_ARGUMENT` if the TTL is less than four election timeouts of the cluster.
 */
export async function openSession(client: Client, options: SessionOptions & CallOptions = {}): Promise<Session> {
  const { ttl = ttlDefault, margin, ...others } = options;
  const lease = await client.lease.open({ ttl, ...(margin === undefined ? {} : { margin }), ...others });
  return new Session(client, lease);
}
