// A session is a lease that is kept alive. Locks, leaderships and registrations are attached to one. A lost session
// never recovers; open a new one instead.

import { Canceler, type CancelSignal, createDeferred } from "../../lib/async/abort.ts";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { createDeadlineSignal, formatLeaseId, type LeaseHandle, toMs } from "../../sdk/for-recipes.ts";
import {
  type CallOptions,
  type Client,
  ClosedError,
  type SessionLostReason,
  type SessionOptions,
} from "../../sdk/index.ts";
import { ContextEmitter, runDetached } from "../../sdk/internal/async-context.ts";
import { brand } from "../../sdk/internal/copies.ts";
import { callbackTimeoutMs } from "../../sdk/internal/guarded-work.ts";
import { callOptionNames, checkCallOptions, checkOptions, sessionOptionNames } from "../../sdk/internal/options.ts";
import { ttlDefault } from "../../sdk/internal/ttl.ts";
import { warn, warnFor } from "../../sdk/internal/warn.ts";
import { reasonOf, SessionLostError } from "../errors.ts";
import { keepTrying } from "../internal/background.ts";
import { checkClient } from "../internal/check-client.ts";

/**
 * State of a {@link Session}.
 * - `held`: the last keepalive was acknowledged in time.
 * - `suspended`: keepalives are failing, but the deadline has not passed. Or the wall clock has jumped, as after a
 *   sleep of the machine, and the lease may have expired.
 * - `lost`: the lease has expired, may have expired, or was revoked by another client. Final.
 * - `closed`: the session or its client was closed before that. Final.
 */
export type SessionState = "held" | "suspended" | "lost" | "closed";

const maxRevokePauseMs = 5000;
/** One stall can end thousands of sessions. */
const stallWarningIntervalMs = 1000;
const lastStallWarningsMs = new WeakMap<Clock, number>();

/** Registrations, schedules and consumers continue under a new session, so their users would never see the error. */
function warnOfStall({ clock, logger }: Client, lost: SessionLostError): void {
  if (clock.nowMs() - (lastStallWarningsMs.get(clock) ?? Number.NEGATIVE_INFINITY) < stallWarningIntervalMs) return;
  lastStallWarningsMs.set(clock, clock.nowMs());
  warn({ logger }, "QuorateSessionWarning", lost.message, lost);
}

/**
 * A lease that is kept alive, created by {@link openSession} or implicitly by a recipe.
 *
 * The client treats the session as lost at the send time of the last acknowledged keepalive plus the TTL minus the
 * margin, measured on the monotonic clock. This is before the server can expire the lease. It is a failure detector,
 * not a guarantee: guard critical writes on the server with {@link HeldLock.commit}.
 *
 * @example
 * await using session = await openSession(client, { ttl: "10s" });
 * session.on("state", (state) => console.log("session is", state));
 * await work({ signal: session.signal });
 */
export class Session
  extends ContextEmitter<{
    /** Emitted on every state transition. */
    state: [state: SessionState, previous: SessionState];
    /** Emitted once, after `signal` has aborted, with the error unless the session or its client was closed. */
    close: [error: SessionLostError | undefined];
  }>
  implements AsyncDisposable
{
  static {
    brand(Session, "Session");
  }

  /** The client that sends the requests. */
  readonly client: Client;
  /** @internal The number of consecutive acquisitions that found their wait queue empty. */
  emptyJoins = 0;
  /** @internal Whether the last wait queue in which an acquisition found other keys was short. */
  hadShortQueue = false;
  /** @internal Aborts with {@link signal}, but is cheaper to listen to. Reading it does not check the deadline. */
  readonly ended = new Canceler();
  readonly #lease: LeaseHandle;
  readonly #deadlineSignal = createDeadlineSignal(() => this.#check());
  #lost: SessionLostError | undefined;
  #reported: SessionState = "held";
  #verifying: Promise<void> | undefined;
  #isClosing = false;
  #closing: Promise<void> | undefined;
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
    if (this.#lost === undefined) return this.#lease.state;
    return this.#lost.reason === "released" ? "closed" : "lost";
  }

  /** Aborts with a {@link SessionLostError} when the session is lost. Reading `aborted` checks the deadline first. */
  get signal(): AbortSignal {
    return this.#deadlineSignal.signal;
  }

  /** @internal Why the session was lost; `undefined` while it is alive. */
  get lost(): SessionLostError | undefined {
    this.#check();
    return this.#lost;
  }

  /** Milliseconds for which the session remains valid without another keepalive; 0 once it is lost. */
  remainingMs(): number {
    this.#check();
    return this.#lost === undefined ? this.#lease.remainingMs() : 0;
  }

  /** @internal Throws the {@link SessionLostError} if the session is lost. */
  throwIfLost(): void {
    this.#check();
    if (this.#lost !== undefined) throw this.#lost;
  }

  /** @internal Whether `close()` has been called. No new one may start. */
  get isClosing(): boolean {
    return this.#isClosing;
  }

  /**
   * Revokes the lease, which deletes all attached keys. `signal` aborts, and its error has the reason `released`.
   * Idempotent.
   *
   * Callbacks that run under its locks or leaderships come first: their signals abort, and the lease is revoked when they
   * have returned. Called from such a callback, it resolves at once.
   *
   * @throws {TimeoutError} A callback is still running after `timeout` (default: `"30s"`). Closing continues.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions(options, callOptionNames, "close");
    const { work } = this.client;
    this.#isClosing = true;
    if (work.callbacks(this.id).length === 0) return this.#lease.close(options);
    if (this.#closing === undefined) {
      this.#closing = work
        .interrupt(new ClosedError("the session is closing"), this.id)
        .then(() => this.#lease.close());
      // The caller may have stopped waiting. The lease then expires.
      this.#closing.catch((error: unknown) =>
        warn(this.client, "QuorateSessionWarning", `failed to close the session: ${reasonOf(error)}`),
      );
    }
    const timeoutMs = toMs(options.timeout ?? callbackTimeoutMs, "timeout");
    await work.waitForClose("the session", this.#closing, { leaseId: this.id, timeoutMs, signal: options.signal });
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal See {@link LeaseHandle.untilBound}. */
  untilBound(signal?: CancelSignal): Promise<void> {
    return this.#lease.untilBound(signal);
  }

  /**
   * @internal Checks whether the lease still exists. Called when an attached key disappears, so that other users of the
   *   session learn of an expiry before the next keepalive. Concurrent calls share one request. Never rejects.
   */
  async verifyLease(): Promise<void> {
    if (this.lost !== undefined) return;
    this.#verifying ??= runDetached(() => this.#readLease()).finally(() => {
      this.#verifying = undefined;
    });
    await this.#verifying;
  }

  async #readLease(): Promise<void> {
    try {
      const info = await this.client.lease.timeToLive(this.id, { signal: this.signal });
      if (info === undefined) this.markNotFound(`lease ${formatLeaseId(this.id)} not found`, undefined);
    } catch {
      // Inconclusive. The keepalive loop detects an expiry later.
    }
  }

  /**
   * @internal Delays revoking the lease after a loss until the returned function is called, so that a key can first be
   *   moved to the next session.
   */
  retain(): () => void {
    const { promise: released, resolve: release } = createDeferred<void>();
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

  #markLost(reason: SessionLostReason, message: string, cause: unknown): void {
    if (this.#lost !== undefined) return;
    const lost = new SessionLostError(this.id, reason, `session lost: ${message}`, { cause });
    this.#lost = lost;
    // Abort first, so that work under this session stops before any listener runs.
    this.#deadlineSignal.abort(lost);
    this.ended.abort(lost);
    this.#report(reason === "released" ? "closed" : "lost");
    safeEmit(() => this.emit("close", reason === "released" ? undefined : lost));
    if (reason === "deadline" && this.#lease.lost?.stalledMs) warnOfStall(this.client, lost);
    if (reason === "deadline") void this.#revokeAfterLoss();
  }

  /**
   * Revokes the lease as soon as its callbacks have returned and the cluster is reachable. It could otherwise live for
   * another TTL, or longer after a leader election, and needlessly block waiters.
   */
  async #revokeAfterLoss(): Promise<void> {
    const { work } = this.client;
    await Promise.all([...this.#retained, ...work.callbacks(this.id).map((callback) => work.untilReturned(callback))]);
    const revoking = keepTrying(this.client, () => this.client.lease.revoke(this.id), {
      action: `revoke lease ${formatLeaseId(this.id)} of a lost session`,
      warn: warnFor(this.client, "QuorateSessionWarning"),
      maxBackoffMs: maxRevokePauseMs,
    });
    // The lease is already gone, or we may not revoke it and it will expire.
    await revoking.catch(() => undefined);
  }

  #report(state: SessionState): void {
    const previous = this.#reported;
    if (state === previous || previous === "lost" || previous === "closed") return;
    this.#reported = state;
    safeEmit(() => this.emit("state", state, previous));
  }
}

/** Completes `options` with those of the client's default session. */
export function withClientDefaults<Options extends SessionOptions>(client: Client, options: Options): Options {
  const defaults = client.sessionOptions;
  const {
    ttl = defaults.ttl,
    // A margin is chosen for its TTL.
    margin = options.ttl === undefined ? defaults.margin : undefined,
    revokeOnDisconnect = defaults.revokeOnDisconnect,
  } = options;
  return { ...options, ttl, margin, revokeOnDisconnect };
}

/**
 * Opens a dedicated session. Most programs do not need one, because recipes share the client's default session. Omitted
 * options are those of that session.
 *
 * @throws {QuorateError} `INVALID_ARGUMENT` if the TTL is less than four election timeouts of the cluster.
 */
export async function openSession(client: Client, options: SessionOptions & CallOptions = {}): Promise<Session> {
  checkClient(client);
  checkCallOptions(options, [...sessionOptionNames, "id"]);
  const { ttl = ttlDefault, margin, ...others } = withClientDefaults(client, options);
  const lease = await client.lease.open({ ttl, ...(margin === undefined ? {} : { margin }), ...others });
  return new Session(client, lease);
}
