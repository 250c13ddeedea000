// Keeps a lease bound to one of the client's connections, so that the cluster revokes it soon after this process has
// crashed. proto/internal/quoratepb/binding.proto defines the protocol.
//
// A member cannot tell a crash from any other closing of the socket. The client therefore retains the socket of a binding
// until a later binding has made it void, even if it has given up on that connection.
//
// The stream is kept with the socket, because its end shows whether the grace period may be running: a status from the member
// proves that the binding has ended without effect, and anything else may look like a crash to the member.

import { createDeferred, type Deferred, onAbort } from "../../lib/async/abort.ts";
import { backoffMs } from "../../lib/time/backoff.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { sleep } from "../../lib/time/timers.ts";
import { BindRequest, BindResponse } from "../../proto/gen/quoratepb/binding.ts";
import { bindMethod } from "../call/methods.ts";
import { isTokenRejected, isTransient, toClientError } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus, streamEnded } from "../connection/grpc-status.ts";
import { QuorateError, StoreMismatchError } from "../errors.ts";
import type { Warn } from "../internal/warn.ts";
import { formatLeaseId, type LeaseHandle } from "./lease-handle.ts";

export interface LeaseBindingOptions {
  readonly invoker: UnaryInvoker;
  /** Reports that a lease could not be bound. */
  readonly warn: Warn;
  /** Aborts when the client closes. */
  readonly closing: AbortSignal;
  readonly renewSoon: (lease: LeaseHandle) => void;
}

const retryBackoff = { initialMs: 20, maxMs: 1000 };
/** How long the client waits for the member to end a binding. */
const unbindTimeoutMs = 1000;

export class LeaseBinding {
  readonly #options: LeaseBindingOptions;
  readonly #lease: LeaseHandle;
  readonly #graceMs: number;
  /** Releases the stream and the socket of the last confirmed binding. */
  #releaseSocket: (() => void) | undefined;
  /** Consecutive attempts that ended without a binding. */
  #failures = 0;
  #hasWarned = false;
  #pending: Deferred<void> | undefined = createDeferred();
  #streamEnd: Promise<unknown> | undefined;

  constructor(options: LeaseBindingOptions, lease: LeaseHandle, graceMs: number) {
    this.#options = options;
    this.#lease = lease;
    this.#graceMs = graceMs;
  }

  /**
   * Set while a binding is being established. Resolves once the member has acknowledged it, the application has been
   * warned that there will be none, or the lease is lost.
   */
  get pending(): Promise<void> | undefined {
    return this.#pending?.promise;
  }

  /** Set while a stream is open. Once the lease has ended, it resolves when the socket can be closed safely. */
  get streamEnd(): Promise<unknown> | undefined {
    return this.#streamEnd;
  }

  #settle(): void {
    this.#pending?.resolve();
    this.#pending = undefined;
  }

  /** Binds the lease again whenever its binding ends. Resolves once the lease is lost. */
  async run(): Promise<void> {
    const { invoker, closing } = this.#options;
    const lease = this.#lease;
    const { signal } = lease;
    while (!signal.aborted) {
      try {
        await this.#attempt(await invoker.pool.acquire(lease.ttlMs, signal));
      } catch (error) {
        // The keepalives report a cluster that is unreachable or was replaced, and a login that fails.
        if (!(error instanceof CallFailure) && !(error instanceof QuorateError)) throw error;
      }
      if (this.#failures++ === 0) continue;
      await sleep(invoker.clock, backoffMs(retryBackoff, this.#failures - 1, invoker.random), signal, { ref: false });
    }
    this.#settle();
    // The lease outlives its deadline on the server, and a registration relies on that time to move to its next session.
    if (lease.lost?.reason === "deadline") await sleep(invoker.clock, lease.ttlMs, closing, { ref: false });
    this.#releaseSocket?.();
  }

  async #attempt(ready: Ready): Promise<void> {
    const { invoker, warn } = this.#options;
    const { endpoint, connection } = ready;
    const lease = this.#lease;
    const { metadata, token } = await invoker.metadata({ signal: lease.signal });
    // A binding would renew the lease.
    if (lease.signal.aborted) return;
    const failure = await this.#bind(ready, { ...metadata, hasleader: "true" });
    if (failure === undefined || lease.signal.aborted) return;
    if (isTokenRejected(failure)) invoker.invalidateToken(token);
    else if (isTransient(failure)) {
      // After an election the member can serve, and a new connection would use up the grace period.
      const hasNewLeader = failure.message.startsWith("etcdserver: leader changed");
      if (endpoint.connection === connection && !hasNewLeader) invoker.pool.fail(endpoint, failure);
      if (failure.progress === "sent" && this.#releaseSocket !== undefined) lease.markLate();
    } else if (toClientError(failure, "read", undefined).code === "LEASE_NOT_FOUND") {
      lease.markLost("notFound", "it has expired or was revoked, possibly by revokeOnDisconnect");
    } else {
      const cause = `lease ${formatLeaseId(lease.id)} at ${endpoint.address.url}: ${failure.message}`;
      if (!this.#hasWarned) warn(`failed to enable revokeOnDisconnect; only the TTL applies (${cause})`);
      this.#hasWarned = true;
      this.#settle();
      // This is etcd or a proxy. Another connection may lead to a member that has the service.
      while (failure.status === grpcStatus.unimplemented && connection.isUsable && !lease.signal.aborted)
        await sleep(invoker.clock, retryBackoff.maxMs, lease.signal, { ref: false });
    }
  }

  /** Resolves when the stream has ended: with the failure, unless the binding became void or the lease was lost. */
  async #bind({ endpoint, connection }: Ready, metadata: Record<string, string>): Promise<CallFailure | undefined> {
    const { invoker, renewSoon } = this.#options;
    const lease = this.#lease;
    const { promise: ended, resolve: end } = createDeferred<CallFailure | undefined>();
    this.#streamEnd = ended;
    let state = "requested" as "requested" | "confirmed" | "left";
    const onMessage = (message: Uint8Array): void => {
      try {
        invoker.guard.check(BindResponse.decode(message).header, endpoint.address.url, "notApplied");
      } catch (error) {
        if (!(error instanceof StoreMismatchError)) throw error;
        end(streamEnded());
        return;
      }
      if (state === "requested") {
        state = "confirmed";
        const releaseSocket = connection.retainSocket();
        this.#releaseSocket?.();
        this.#releaseSocket = () => {
          call.cancel();
          releaseSocket();
        };
        lease.markBound();
        call.write(new Uint8Array(0));
        this.#failures = 0;
        if (lease.state === "suspended") renewSoon(lease);
      } else if (state === "confirmed") {
        timer.cancel();
        this.#settle();
      }
    };
    const onEnd = (failure: CallFailure | undefined): void => {
      end(failure);
      const isReset = failure !== undefined && failure.progress !== "answered";
      if (isReset && state !== "requested") lease.markDisconnected(this.#graceMs);
    };
    const call = connection.stream(bindMethod.path, metadata, { onMessage, onEnd, onAbandon: end });
    const timer = invoker.clock.setTimer(lease.ttlMs / 3, () =>
      end(new CallFailure(grpcStatus.unavailable, "binding a lease timed out", "sent")),
    );
    call.write(BindRequest.encode({ ID: lease.id, graceMs: this.#graceMs }).finish());
    let unbindTimer: Timer | undefined;
    // A cancellation may still be unsent when the socket closes, and the member would then revoke a detached lease.
    const stopListening = onAbort(lease.signal, () => {
      call.endWriting();
      unbindTimer = invoker.clock.setTimer(unbindTimeoutMs, () => end(undefined));
    });
    try {
      return await ended;
    } finally {
      timer.cancel();
      unbindTimer?.cancel();
      stopListening();
      this.#streamEnd = undefined;
      if (state === "requested") call.cancel();
      else {
        state = "left";
        call.endWriting();
        this.#pending ??= createDeferred();
      }
    }
  }
}
