// Keeps all leases of a client alive over one stream. A keepalive that fails or times out is resent at once through
// another member. A late response still counts, from the time its request was sent. The deadline is checked before a
// response is accepted, so a buffered response cannot revive a lease that was lost during an event loop stall.
//
// An HTTP/2 proxy chooses a member for each stream, and may choose the hung one again. After a timeout, further streams
// are therefore opened at short intervals until one of them responds.
//
// A member ends the stream when it denies one keepalive. Leases that may be the cause stay off the stream until a
// keepalive of their own has succeeded, so that they cannot take the other leases with them.
//
// To scale to thousands of leases, they share one timer and each response touches only its own lease. All leases are
// visited only when a stream opens or fails, or the wall clock jumps.

import { Heap } from "../../lib/collections/heap.ts";
import { backoffMs } from "../../lib/time/backoff.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { sleep } from "../../lib/time/timers.ts";
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { leaseMethods } from "../call/methods.ts";
import { isTokenRejected, isTransient } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus, streamEnded } from "../connection/grpc-status.ts";
import type { StreamCall } from "../connection/stream-call.ts";
import { leaseChannel } from "../diagnostics.ts";
import { QuorateError, StoreMismatchError } from "../errors.ts";
import { runDetached } from "../internal/async-context.ts";
import { throttle, type Warn } from "../internal/warn.ts";
import type { Logger } from "../logger.ts";
import type { LeaseHandle } from "./lease-handle.ts";
import { renewOnce } from "./renew-once.ts";

interface LeaseEntry {
  readonly lease: LeaseHandle;
  /** The encoded keepalive request. */
  readonly request: Uint8Array;
  /** When the next keepalive is due. */
  nextMs: number;
  /** When the keepalive in flight was sent. */
  sentMs: number | undefined;
  /** Whether the lease is kept off the stream, because its keepalive may be denied. */
  isIsolated: boolean;
}

interface OpenStream {
  readonly call: StreamCall;
  readonly ready: Ready;
  readonly token: string | undefined;
  /**
   * When the last response arrived. Responses are sequential, so the last of a batch may be late on a healthy stream.
   */
  lastResponseMs: number;
}

/** A stream that timed out. Nothing more is sent on it, but its late responses are still accepted. */
interface DrainingStream {
  readonly stream: OpenStream;
  /** Send times of its unacknowledged keepalives, by lease ID. */
  readonly sentMs: Map<bigint, number>;
}

const reopenBackoff = { initialMs: 50, maxMs: 500 };
const deniedBackoff = { initialMs: 250, maxMs: 1000 };
const reachTimeoutMs = 1000;
/** How long a new stream gets to respond while no stream has responded since a timeout. */
const hedgeDelayMs = 400;
/** Each stream carries the keepalives of all leases, so this limits the load on a cluster that is only slow. */
const maxHedges = 10;
/** A timer that is this late indicates an event loop stall. */
const stallMs = 100;
const maxRememberedStalls = 64;
/** All leases are checked when the wall clock moves this far relative to the monotonic clock. */
const jumpMs = 500;

export class KeepAlive {
  readonly #invoker: UnaryInvoker;
  readonly #clock: Clock;
  readonly #logger: Logger | undefined;
  readonly #logOpenFailure: Warn;
  readonly #closing = new AbortController();
  readonly #entries = new Map<bigint, LeaseEntry>();
  /** The next event of each lease: a keepalive is due, a response is overdue, or the deadline passes. */
  readonly #timers = new Heap<LeaseEntry>();
  #stream: OpenStream | undefined;
  /** Oldest first: the last stream that timed out, and the hedges that followed it. */
  #draining: DrainingStream[] = [];
  /** How many more streams may be replaced after `hedgeDelayMs`. Set by a timeout, and cleared by any response. */
  #hedgesLeft = 0;
  /** Whether a keepalive has been acknowledged since the last timeout. */
  #hasResponse = true;
  #isOpening = false;
  /** Consecutive failures. The first is retried immediately, later ones with exponential backoff. */
  #failures = 0;
  #timer: Timer | undefined;
  /** The time that the timer is set for, and the time it should fire, which is later if that was already overdue. */
  #plannedMs = Number.POSITIVE_INFINITY;
  #expectedMs = Number.POSITIVE_INFINITY;
  /** The latest stalls, oldest first. */
  readonly #stalls: { readonly endMs: number; readonly ms: number }[] = [];
  #wallOffsetMs: number;

  constructor(invoker: UnaryInvoker, logger: Logger | undefined) {
    this.#invoker = invoker;
    this.#clock = invoker.clock;
    this.#logger = logger;
    this.#logOpenFailure = throttle(invoker.clock, (reason) =>
      logger?.warn({ reason }, "failed to open the keepalive stream"),
    );
    this.#wallOffsetMs = this.#clock.wallMs() - this.#clock.nowMs();
  }

  get leases(): readonly LeaseHandle[] {
    return [...this.#entries.values()].map(({ lease }) => lease);
  }

  /** Starts sending keepalives for `lease` and enforcing its deadline. Both count from `sentMs`, when it was requested. */
  add(lease: LeaseHandle, sentMs: number): void {
    const request = LeaseKeepAliveRequest.encode({ ID: lease.id }).finish();
    const entry: LeaseEntry = {
      lease,
      request,
      nextMs: nextDueMs(lease, sentMs, this.#invoker.random.next()),
      sentMs: undefined,
      isIsolated: false,
    };
    const before = this.#entries.get(lease.id);
    if (before !== undefined) this.#timers.delete(before);
    this.#entries.set(lease.id, entry);
    this.#schedule(entry);
    this.#arm();
  }

  remove(lease: LeaseHandle): void {
    const entry = this.#entries.get(lease.id);
    if (entry?.lease !== lease) return;
    this.#entries.delete(lease.id);
    this.#timers.delete(entry);
    if (this.#entries.size === 0) this.#endStream();
  }

  renewSoon(lease: LeaseHandle): void {
    const entry = this.#entries.get(lease.id);
    if (entry === undefined || entry.isIsolated) return;
    entry.nextMs = 0;
    this.reschedule(lease);
  }

  reschedule(lease: LeaseHandle): void {
    const entry = this.#entries.get(lease.id);
    if (entry !== undefined) this.#schedule(entry);
    this.#arm();
  }

  /** Sums the stalls since `sinceMs`. Only the part of a stall after a timer was due can be seen. */
  stalledMsSince(sinceMs: number): number {
    // Other code can find a lease lost before the overdue timer runs.
    this.#detectStall(this.#clock.nowMs());
    return this.#stalls.reduce((sum, { endMs, ms }) => sum + Math.max(0, Math.min(ms, endMs - sinceMs)), 0);
  }

  close(): void {
    this.#closing.abort();
    this.#timer?.cancel();
    this.#endStream();
    this.#entries.clear();
    this.#timers.clear();
  }

  #endStream(): void {
    this.#stream?.call.cancel();
    this.#stream = undefined;
    this.#endDraining();
    this.#hedgesLeft = 0;
  }

  #endDraining(keptCount = 0): void {
    for (const { stream } of this.#draining.splice(keptCount)) stream.call.cancel();
  }

  /** Schedules the next event of a lease. */
  #schedule(entry: LeaseEntry): void {
    const { lease, sentMs, nextMs } = entry;
    const dueMs = sentMs === undefined ? (this.#isOpening ? Infinity : nextMs) : this.#overdueMs(entry, sentMs);
    this.#timers.set(entry, Math.min(dueMs, lease.deadlineMs));
  }

  #scheduleAll(): void {
    for (const entry of this.#entries.values()) this.#schedule(entry);
    this.#arm();
  }

  /** Returns when the keepalive sent at `sentMs` times out, because the stream is unresponsive or skipped it. */
  #overdueMs({ lease }: LeaseEntry, sentMs: number): number {
    const silentSinceMs = Math.max(sentMs, this.#stream?.lastResponseMs ?? 0);
    const timeoutMs = Math.min(responseTimeoutMs(lease), this.#hedgesLeft > 0 ? hedgeDelayMs : Infinity);
    return Math.min(silentSinceMs + timeoutMs, sentMs + lease.ttlMs / 3);
  }

  /** Sets the timer to the earliest scheduled event, if that has changed. */
  #arm(): void {
    const nextMs = this.#timers.peek()?.rank ?? Infinity;
    if (this.#plannedMs === nextMs || this.#closing.signal.aborted) return;
    this.#timer?.cancel();
    this.#plannedMs = nextMs;
    const now = this.#clock.nowMs();
    this.#detectStall(now);
    this.#expectedMs = Math.max(now, nextMs);
    if (nextMs === Infinity) return;
    this.#timer = this.#clock.setTimer(Math.ceil(this.#expectedMs - now), () => runDetached(() => this.#onTimer()));
  }

  #onTimer(): void {
    const now = this.#clock.nowMs();
    this.#detectStall(now);
    this.#plannedMs = Infinity;
    this.#expectedMs = Infinity;
    this.#detectClockJump(now);
    const due = this.#timers.takeUpTo(now);
    // Check the deadlines before anything else.
    for (const { lease } of due) lease.check(now);
    const left = due.filter((entry) => this.#isTracked(entry));
    const silent = left.find((entry) => entry.sentMs !== undefined && now >= this.#overdueMs(entry, entry.sentMs));
    const stream = this.#stream;
    // The timer may fire for entries that have since been rescheduled. No stream needs to be opened for those.
    if (left.length === 0) {
      this.#arm();
      return;
    }
    if (stream === undefined) this.#open();
    else if (silent !== undefined) this.#leave(stream, now - silent.sentMs!);
    else this.#send(left, stream);
    for (const entry of left) if (this.#isTracked(entry)) this.#schedule(entry);
    this.#arm();
  }

  #isTracked(entry: LeaseEntry): boolean {
    return this.#entries.get(entry.lease.id) === entry;
  }

  #leave(stream: OpenStream, waitedMs: number): void {
    if (this.#hedgesLeft > 0) this.#hedge(stream);
    else this.#onTimeout(stream, waitedMs);
  }

  #onTimeout(stream: OpenStream, waitedMs: number): void {
    const text = `keepalive timed out after ${Math.round(waitedMs)} ms`;
    this.#invoker.reportTimeout(stream.token);
    this.#endDraining();
    this.#drain(stream);
    if (this.#hasResponse) this.#hedgesLeft = maxHedges;
    this.#hasResponse = false;
    this.#onFailure(new CallFailure(grpcStatus.unavailable, text, "sent"), stream);
  }

  /** Resends the keepalives on a new stream. The wait was too short to count as a failure of the endpoint. */
  #hedge(stream: OpenStream): void {
    this.#hedgesLeft -= 1;
    this.#drain(stream);
    this.#resendPending();
  }

  #checkClocks(): void {
    const now = this.#clock.nowMs();
    for (const { lease } of [...this.#entries.values()]) lease.check(now);
  }

  #detectStall(now: number): void {
    const lateMs = now - this.#expectedMs;
    if (lateMs < stallMs) return;
    this.#expectedMs = now;
    if (this.#stalls.push({ endMs: now, ms: lateMs }) > maxRememberedStalls) this.#stalls.shift();
    if (leaseChannel.hasSubscribers) leaseChannel.publish({ event: "stall", leaseId: undefined, durationMs: lateMs });
    this.#logger?.warn({ ms: Math.round(lateMs) }, "event loop stalled; long stalls can cause leases to expire");
  }

  /** A wall clock jump may mean that the machine was suspended. Each lease compares it with its own margin. */
  #detectClockJump(now: number): void {
    const offsetMs = this.#clock.wallMs() - now;
    if (Math.abs(offsetMs - this.#wallOffsetMs) < jumpMs) return;
    this.#wallOffsetMs = offsetMs;
    this.#checkClocks();
  }

  /** Sends the keepalives that are due. */
  #send(batch: Iterable<LeaseEntry>, stream: OpenStream): void {
    // Taken before the write, so that any delay in sending shortens the client's view of the lease.
    const now = this.#clock.nowMs();
    const requests: Uint8Array[] = [];
    for (const entry of batch) {
      if (entry.sentMs !== undefined || entry.nextMs > now) continue;
      entry.sentMs = now;
      requests.push(entry.request);
    }
    if (requests.length > 0) stream.call.write(...requests);
  }

  #open(): void {
    if (this.#isOpening || this.#entries.size === 0) return;
    this.#isOpening = true;
    void runDetached(() => this.#openStream()).finally(() => {
      this.#isOpening = false;
      // After a stall, this can run before the timer. A lease that is past its deadline must not be renewed.
      this.#checkClocks();
      if (this.#stream !== undefined) this.#send(this.#entries.values(), this.#stream);
      this.#scheduleAll();
    });
  }

  async #openStream(): Promise<void> {
    const { signal } = this.#closing;
    if (this.#failures > 1)
      await sleep(this.#clock, backoffMs(reopenBackoff, this.#failures - 1, this.#invoker.random), signal, {
        ref: false,
      });
    try {
      const ready = this.#invoker.pool.ready ?? (await this.#invoker.pool.acquire(reachTimeoutMs, signal));
      const { metadata, token } = await this.#invoker.metadata({ signal });
      if (this.#entries.size === 0 || signal.aborted) return;
      const call = ready.connection.stream(
        leaseMethods.keepAlive.path,
        { ...metadata, hasleader: "true" },
        {
          onMessage: (message) => this.#onMessage(message, stream),
          onEnd: (failure) => this.#onEnd(failure ?? streamEnded(), stream),
        },
      );
      const stream: OpenStream = { call, ready, token, lastResponseMs: 0 };
      this.#stream = stream;
    } catch (error) {
      if (signal.aborted) return;
      this.#failures += 1;
      this.#markAllLate();
      if (error instanceof StoreMismatchError) this.loseAll(error);
      else if (!(error instanceof CallFailure) && !(error instanceof QuorateError)) throw error;
      this.#logOpenFailure(error.message);
    }
  }

  #markAllLate(): void {
    for (const { lease } of [...this.#entries.values()]) lease.markLate();
  }

  /** Marks all leases as lost because the store was replaced. */
  loseAll(error: StoreMismatchError): void {
    for (const { lease } of [...this.#entries.values()]) lease.markLost("storeMismatch", error.message, error);
  }

  /**
   * Stops sending on a stream without closing it. With a slow quorum every member responds late, and closing each late
   * stream would lose leases that the cluster is in fact renewing.
   */
  #drain(stream: OpenStream): void {
    const sentMs = new Map<bigint, number>();
    for (const entry of this.#entries.values())
      if (entry.sentMs !== undefined) sentMs.set(entry.lease.id, entry.sentMs);
    this.#draining.push({ stream, sentMs });
    this.#stream = undefined;
  }

  #onEnd(failure: CallFailure, stream: OpenStream): void {
    this.#draining = this.#draining.filter((draining) => draining.stream !== stream);
    if (this.#stream === stream) this.#onFailure(failure, stream);
  }

  /** Handles a failed or timed-out stream. Keepalives in flight are resent, through another member if possible. */
  #onFailure(failure: CallFailure, stream: OpenStream): void {
    this.#checkClocks();
    if (this.#stream === stream) {
      stream.call.cancel();
      this.#stream = undefined;
    }
    if (this.#closing.signal.aborted) return;
    this.#failures += 1;
    const { endpoint, connection } = stream.ready;
    this.#logger?.warn({ endpoint: endpoint.address.url, reason: failure.message }, "keepalive stream failed");
    if (isTokenRejected(failure)) this.#invoker.invalidateToken(stream.token);
    else if (endpoint.connection === connection && isTransient(failure)) this.#invoker.pool.fail(endpoint, failure);
    else if (failure.status === grpcStatus.permissionDenied) {
      for (const entry of [...this.#entries.values()]) if (entry.sentMs !== undefined) void this.#isolate(entry);
    }
    this.#resendPending();
  }

  /** Keeps a lease off the stream for as long as its own keepalive is denied. Its deadline still applies. */
  async #isolate(entry: LeaseEntry): Promise<void> {
    const { lease } = entry;
    entry.isIsolated = true;
    entry.sentMs = undefined;
    entry.nextMs = Number.POSITIVE_INFINITY;
    lease.markLate();
    for (let attempt = 1; this.#isTracked(entry) && (await this.#isDenied(lease)); attempt++) {
      await sleep(this.#clock, backoffMs(deniedBackoff, attempt, this.#invoker.random), lease.signal, { ref: false });
    }
    entry.isIsolated = false;
    this.renewSoon(lease);
  }

  /** Any other failure counts as `false`, because the stream handles those. */
  #isDenied(lease: LeaseHandle): Promise<boolean> {
    return renewOnce(this.#invoker, lease.id, { signal: lease.signal, timeout: responseTimeoutMs(lease) }).then(
      () => false,
      (error: unknown) => error instanceof QuorateError && error.code === "PERMISSION_DENIED",
    );
  }

  #resendPending(): void {
    for (const entry of [...this.#entries.values()]) {
      if (entry.sentMs === undefined) continue;
      entry.sentMs = undefined;
      entry.nextMs = 0;
      entry.lease.markLate();
    }
    this.#scheduleAll();
  }

  #onMessage(message: Uint8Array, stream: OpenStream): void {
    const draining = this.#draining.find((one) => one.stream === stream);
    if (this.#stream !== stream && draining === undefined) return;
    const now = this.#clock.nowMs();
    stream.lastResponseMs = now;
    const response = LeaseKeepAliveResponse.decode(message);
    const { endpoint } = stream.ready;
    try {
      this.#invoker.guard.check(response.header, endpoint.address.url, "notApplied");
    } catch (error) {
      if (!(error instanceof StoreMismatchError)) throw error;
      this.#endStream();
      this.#invoker.pool.fail(endpoint, error);
      this.loseAll(error);
      return;
    }
    // A response after the deadline does not revive the lease.
    this.#entries.get(response.ID)?.lease.check(now);
    const entry = this.#entries.get(response.ID);
    const sentMs = draining === undefined ? entry?.sentMs : draining.sentMs.get(response.ID);
    if (entry === undefined || sentMs === undefined) return;
    this.#failures = 0;
    this.#hedgesLeft = 0;
    this.#hasResponse = true;
    if (draining === undefined) {
      this.#invoker.pool.succeed(endpoint);
      // The hedges have lost. The stream that timed out had a head start, and may still be the first to renew other leases.
      this.#endDraining(1);
    }
    const { lease } = entry;
    if (draining === undefined) entry.sentMs = undefined;
    else draining.sentMs.delete(response.ID);
    if (response.TTL <= 0n) {
      lease.markLost("notFound", "it has expired or was revoked");
      return;
    }
    if (lease.hasJumpedSince(sentMs)) {
      this.renewSoon(lease);
      return;
    }
    lease.renewed({ ttlMs: Number(response.TTL) * 1000, sentMs });
    // After a response on a draining stream, the resent keepalive is still pending and schedules the next one.
    if (draining === undefined) entry.nextMs = nextDueMs(lease, sentMs, this.#invoker.random.next());
    this.#schedule(entry);
    this.#arm();
  }
}

/** Short enough that another member can still respond before the deadline. */
const responseTimeoutMs = (lease: LeaseHandle): number => Math.min(2000, Math.max(300, lease.ttlMs / 6));

/** The largest fraction of the interval by which jitter and rounding together may advance a keepalive. */
const maxEarlyShare = 0.2;
const gridShare = 1 / 16;

/**
 * Returns when the next keepalive is due: a third of the TTL after the last one, or sooner with a wide margin. Jitter
 * (`random`, from 0 to 1) spreads clients out, and rounding to a grid batches the leases of one client.
 */
export function nextDueMs(
  { ttlMs, marginMs }: Pick<LeaseHandle, "ttlMs" | "marginMs">,
  sentMs: number,
  random: number,
): number {
  const intervalMs = Math.min(ttlMs / 3, (ttlMs - marginMs) / 2);
  const gridMs = intervalMs * gridShare;
  const drawnMs = sentMs + intervalMs * (1 - random * (maxEarlyShare - gridShare));
  return Math.floor(drawnMs / gridMs) * gridMs;
}
