// Detects that an HTTP/2 proxy has no member. Such a proxy keeps the connection open and fails each call itself, which makes
// the outcome of a write unknown. Queued calls are therefore held back, and returned to their callers as unsent.
import type { Clock } from "../../lib/time/clock.ts";
import type { CallQueue } from "./call-queue.ts";
import { type CallFailure, ProxyFailure } from "./grpc-status.ts";

/**
 * A proxy that fails this many calls in a row is assumed to have no member. It covers a whole round over the largest usual
 * cluster. Otherwise, round robin could give every health check to the only live member, and every call to a dead one.
 */
const minProxyFailures = 7;
/** How long a slow call in flight may keep its queue paused. */
const maxPauseMs = 500;

export class ProxyOutage {
  readonly #clock: Clock;
  readonly #queues: readonly CallQueue[];
  readonly #endWaitingCalls: (failure: CallFailure) => void;
  /** The number of calls that the proxy has failed since the last response of a member. */
  #failures = 0;
  #outage: { readonly sinceMs: number; readonly cause: ProxyFailure } | undefined;

  constructor(clock: Clock, queues: readonly CallQueue[], endWaitingCalls: (failure: CallFailure) => void) {
    this.#clock = clock;
    this.#queues = queues;
    this.#endWaitingCalls = endWaitingCalls;
  }

  get isActive(): boolean {
    return this.#outage !== undefined;
  }

  /** @param queue The queue of the call that has failed. */
  onFailure(failure: ProxyFailure, queue: CallQueue | undefined): void {
    this.#failures += 1;
    if (this.#failures < minProxyFailures) return;
    this.#outage ??= { sinceMs: this.#clock.nowMs(), cause: failure };
    if (queue?.inFlightCalls === 0) this.#returnQueuedCalls(failure);
  }

  onMemberResponse(): void {
    this.#failures = 0;
    if (this.#outage === undefined) return;
    this.#outage = undefined;
    for (const queue of this.#queues) queue.resume();
  }

  /** Call it periodically while calls are open. */
  onTick(nowMs: number): void {
    const outage = this.#outage;
    if (outage !== undefined && nowMs - outage.sinceMs >= maxPauseMs) this.#returnQueuedCalls(outage.cause);
  }

  #returnQueuedCalls(failure: ProxyFailure): void {
    this.#endWaitingCalls(new ProxyFailure(failure.message, "unsent", failure));
  }
}
