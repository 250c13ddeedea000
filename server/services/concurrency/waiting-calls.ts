// Tracks blocking Lock and Campaign calls. The transport lets unary calls finish during a graceful shutdown, but these
// may block indefinitely, so they are cancelled first, while there is still time to delete their keys.

import { ServerError, Status } from "nice-grpc-common";
import { WireReader } from "../../../lib/bytes/wire-reader.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import { backoffMs } from "../../../lib/time/backoff.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import { TxnRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import type { Replica } from "../../core/replica/replica.ts";
import type { Principal } from "../../core/state/auth/auth-command.ts";
import { decodeTxn } from "../../core/state/request-codec.ts";
import { CancelledError } from "../../lib/abort.ts";
import type { CallContext, ConnectionInfo } from "../../transport/call-context.ts";
import { noReceiveMemory } from "../../transport/grpc/request-errors.ts";
import { guaranteedConnectionBytes } from "../../transport/limits.ts";
import type { LocalCaller } from "../local-calls.ts";
import type { RequestKind } from "../quota/rate-limiter.ts";
import { createTicket } from "../quota/request-kinds.ts";

/** A waiter holds its name in its key, its queue's range and its watchers. */
const nameCopies = 8;
/** Smaller calls are not counted, because the limits for streams and watchers bound their memory. */
const minCountedBytes = 1024;
const tooManyWaitersText = "quorate: too many Lock and Campaign calls of this user are waiting on this member";
/** Shared, because a disconnect cancels all calls of a connection at once. */
const cancelled = new CancelledError();

export class WaitingCalls {
  readonly cleanup: WaiterCleanup;
  readonly #pool: MemoryBudget;
  readonly #connectionBudgets = new WeakMap<ConnectionInfo, MemoryBudget>();
  readonly #cancels = new Set<() => void>();
  #isStopped = false;
  #onEmpty: (() => void) | undefined;

  /**
   * @param maxBytes The limit for the memory of all calls. They hold the pools for requests and watchers for as long as
   *   they wait, so it must be a fraction of those. Calls within a connection's guarantee may use as much again.
   */
  constructor(cleanup: WaiterCleanup, maxBytes: number) {
    this.cleanup = cleanup;
    this.#pool = new MemoryBudget(maxBytes);
  }

  /**
   * Runs `work` with a signal that is aborted when the client cancels or the member stops.
   *
   * @param nameBytes The length of the lock's or election's name.
   * @throws ReplicaError `stopped`, ServerError RESOURCE_EXHAUSTED before `work` starts, or any error from `work`.
   */
  async run<T>(context: CallContext, nameBytes: number, work: (caller: LocalCaller) => Promise<T>): Promise<T> {
    if (this.#isStopped) throw new ReplicaError("stopped");
    const caller = callerOf(context, "write");
    const waiters = caller.connection.account?.shareOfCaller(context.user, "waiters");
    if (waiters?.admit(1, false) === false) throw new ServerError(Status.RESOURCE_EXHAUSTED, tooManyWaitersText);
    const release = this.#reserve(caller.connection, context.requestBytes ?? 0, nameBytes);
    waiters?.take(1);
    // Avoid AbortSignal.any with a member-wide signal, which would retain a reference for every call.
    const controller = new AbortController();
    const cancel = (): void => controller.abort(cancelled);
    const { signal } = context;
    if (signal.aborted) cancel();
    else signal.addEventListener("abort", cancel);
    const untrack = this.onStop(cancel);
    try {
      return await work({ ...caller, signal: controller.signal });
    } catch (error) {
      throw this.#isStopped && !signal.aborted ? new ReplicaError("stopped") : error;
    } finally {
      release?.();
      waiters?.release(1);
      untrack();
      signal.removeEventListener("abort", cancel);
    }
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Makes {@link stop} call `cancel`, and then wait until the returned function has been called. */
  onStop(cancel: () => void): () => void {
    this.#cancels.add(cancel);
    return () => {
      this.#cancels.delete(cancel);
      if (this.#cancels.size === 0) this.#onEmpty?.();
    };
  }

  /** Returns a function that releases the memory, or undefined if the call is not counted. */
  #reserve(connection: ConnectionInfo, requestBytes: number, nameBytes: number): (() => void) | undefined {
    if (requestBytes < minCountedBytes) return undefined;
    // One call always fits into an empty pool.
    const bytes = Math.min(requestBytes + nameCopies * nameBytes, this.#pool.maxBytes);
    const budget = this.#connectionBudgets.getOrInsertComputed(connection, () =>
      new MemoryBudget(Number.POSITIVE_INFINITY, this.#pool, guaranteedConnectionBytes).within(
        connection.account?.shareOf("waiter_requests"),
      ),
    );
    if (!budget.tryReserve(bytes)) throw new ServerError(noReceiveMemory.code, noReceiveMemory.details);
    return () => budget.release(bytes);
  }

  /** Cancels all waiting calls and rejects new ones. Resolves when their keys are deleted, or after `timeoutMs`. */
  async stop(timeoutMs: number): Promise<void> {
    this.#isStopped = true;
    const isEmpty = new Promise<void>((resolve) => {
      if (this.#cancels.size === 0) resolve();
      else this.#onEmpty = resolve;
    });
    for (const cancel of this.#cancels) cancel();
    await this.cleanup.settle(timeoutMs, isEmpty);
  }
}

/** Returns a LocalCaller with the credentials and signal of a gRPC call, which is rate limited as `kind`. */
export function callerOf(context: CallContext, kind: RequestKind): LocalCaller {
  const { metadata, connection, signal } = context;
  return { metadata, connection, ticket: createTicket(kind), signal };
}

// Deletes the keys and leases of failed Lock and Campaign calls in the background. Other waiters may be blocked behind
// them, so each deletion is retried until it is applied. It is proposed as the caller's user, so permissions still
// apply, but without its token, which may have expired.

interface WaiterCleanupOptions {
  readonly replica: Pick<Replica, "propose" | "proposeInternal">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

const backoff = { initialMs: 50, maxMs: 2000 } as const;

export class WaiterCleanup {
  readonly #options: WaiterCleanupOptions;
  readonly #pending = new Set<Promise<void>>();
  readonly #stop = new AbortController();

  constructor(options: WaiterCleanupOptions) {
    this.#options = options;
  }

  /** Applies `request` as `principal`, for the client at `address`. It must be idempotent. */
  commit(request: Partial<TxnRequest>, principal: Principal, address: string): void {
    const bytes = TxnRequest.encode(TxnRequest.create(request)).finish();
    this.#add(() => this.#options.replica.propose(decodeTxn(new WireReader(bytes)), bytes, principal, address));
  }

  /** Revokes a lease, which deletes its keys. */
  revokeLease(id: bigint, principal: Principal, address: string): void {
    this.#add(() =>
      this.#options.replica.proposeInternal({ kind: "lease-revoke", id, expiry: undefined }, principal, address),
    );
  }

  /**
   * Waits up to `timeoutMs` for pending cleanups, then stops retrying the rest.
   *
   * @param isLast Resolves when no more cleanups will be added.
   */
  async settle(timeoutMs: number, isLast: Promise<void>): Promise<void> {
    await waitAtMost(this.#options.clock, this.#settled(isLast), timeoutMs);
    this.#stop.abort();
  }

  async #settled(isLast: Promise<void>): Promise<void> {
    await isLast;
    while (this.#pending.size > 0) await Promise.all(this.#pending);
  }

  #add(work: () => Promise<unknown>): void {
    const done = this.#retry(work).finally(() => this.#pending.delete(done));
    this.#pending.add(done);
  }

  /** Retries until the proposal is applied. A rejection by the state machine is final. */
  async #retry(work: () => Promise<unknown>): Promise<void> {
    const { clock, logger } = this.#options;
    const { signal } = this.#stop;
    for (let attempt = 1; !signal.aborted; attempt++) {
      try {
        await work();
        return;
      } catch (error) {
        if (!(error instanceof ReplicaError)) {
          logger.log("error", "failed to clean up lock or election waiter", { error: String(error) });
          return;
        }
        // The member has stopped. The key is deleted when its lease expires.
        if (error.code === "stopped") return;
      }
      await sleepUnref(clock, backoffMs(backoff, attempt), signal);
    }
  }
}
