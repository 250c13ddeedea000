// Keeps every lease of a client alive over one shared stream. Sends at a third of the TTL with jitter; a keepalive that
// fails or is not answered soon is sent again at once through another member; an answer that is merely late still counts,
// from when its keepalive was sent. The clock of a lease is looked at before its answer is taken, so that a lease which
// ran out during a stall of the event loop is lost before an answer from the socket can revive it.
//
// Made for thousands of leases: one timer for all, keepalives in batches, and no step that an answer takes looks at more
// than its own lease. What looks at all of them happens when a stream opens or fails.
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { leaseMethods } from "../call/methods.ts";
import { isTokenRefused, isTransient } from "../call/server-errors.ts";
import type { Caller } from "../call/unary-invoker.ts";
import type { Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus, streamEnded } from "../connection/grpc-status.ts";
import type { StreamCall } from "../connection/stream-call.ts";
import { leaseChannel } from "../diagnostics.ts";
import { ClientError, StoreMismatchError } from "../errors.ts";
import { monotonicMs, onAbort } from "../internal/abort.ts";
import { backoffMs } from "../internal/backoff.ts";
import { maxTimerMs, sleep } from "../internal/sleep.ts";
import type { Logger } from "../logger.ts";
import { nextDueMs } from "./keep-alive-interval.ts";
import type { LeaseHandle } from "./lease-handle.ts";
import { Agenda } from "./timer-queue.ts";

interface Kept {
  readonly lease: LeaseHandle;
  /** Its keepalive as it is sent. */
  readonly request: Uint8Array;
  /** When the next keepalive is due. */
  nextMs: number;
  /** When the one that is under way was sent. */
  sentMs: number | undefined;
}

interface OpenStream {
  readonly call: StreamCall;
  readonly ready: Ready;
  readonly token: string | undefined;
  /** When it last brought an answer. Answers come one by one, so the last of a batch is late without anything being wrong. */
  heardMs: number;
}

/** A stream that was silent for too long: nothing more is sent on it, but what was sent may still be answered. */
interface FadingStream {
  readonly stream: OpenStream;
  /** When the keepalives that it owes an answer to were sent, by lease. */
  readonly sentMs: Map<bigint, number>;
}

const reopenBackoff = { initialMs: 50, maxMs: 500 };
const reachTimeoutMs = 1000;
/** Lateness of a timer that counts as a stall of the event loop. */
const stallMs = 100;
/** A wall clock that moved this much against the monotonic one is reason to look at every lease. */
const jumpMs = 500;

export class KeepAlive {
  readonly #caller: Caller;
  readonly #logger: Logger;
  readonly #closing = new AbortController();
  readonly #kept = new Map<bigint, Kept>();
  /** When each lease is to be looked at: to send its keepalive, to miss the answer, or to declare it lost. */
  readonly #agenda = new Agenda<Kept>();
  #stream: OpenStream | undefined;
  /** One at most: a second one that fades takes its place. */
  #fading: FadingStream | undefined;
  #isOpening = false;
  /** Failures in a row. The first one is followed by an immediate try, the others by growing pauses. */
  #failures = 0;
  #timer: NodeJS.Timeout | undefined;
  /** What the timer was set for, and when it should go off: now, for what is overdue. */
  #plannedMs = Number.POSITIVE_INFINITY;
  #expectedMs = Number.POSITIVE_INFINITY;
  #wallOffsetMs = Date.now() - monotonicMs();

  constructor(caller: Caller, logger: Logger) {
    this.#caller = caller;
    this.#logger = logger;
  }

  get leases(): readonly LeaseHandle[] {
    return [...this.#kept.values()].map(({ lease }) => lease);
  }

  /** Starts keeping `lease` alive, and watches over its deadline. */
  add(lease: LeaseHandle): void {
    const request = LeaseKeepAliveRequest.encode({ ID: lease.id }).finish();
    const kept: Kept = { lease, request, nextMs: nextDueMs(lease, monotonicMs(), Math.random()), sentMs: undefined };
    const before = this.#kept.get(lease.id);
    if (before !== undefined) this.#agenda.remove(before);
    this.#kept.set(lease.id, kept);
    this.#plan(kept);
    this.#arm();
  }

  remove(lease: LeaseHandle): void {
    const kept = this.#kept.get(lease.id);
    if (kept?.lease !== lease) return;
    this.#kept.delete(lease.id);
    this.#agenda.remove(kept);
    if (this.#kept.size === 0) this.#endStream();
  }

  renewSoon(lease: LeaseHandle): void {
    const kept = this.#kept.get(lease.id);
    if (kept === undefined) return;
    kept.nextMs = 0;
    this.#plan(kept);
    this.#arm();
  }

  close(): void {
    this.#closing.abort();
    clearTimeout(this.#timer);
    this.#endStream();
    this.#kept.clear();
    this.#agenda.clear();
  }

  #endStream(): void {
    this.#stream?.call.cancel();
    this.#stream = undefined;
    this.#fading?.stream.call.cancel();
    this.#fading = undefined;
  }

  /** Notes when `kept` has to be looked at next. */
  #plan(kept: Kept): void {
    const { lease, sentMs, nextMs } = kept;
    const dueMs = sentMs === undefined ? (this.#isOpening ? Infinity : nextMs) : this.#overdueMs(kept, sentMs);
    this.#agenda.plan(kept, Math.min(dueMs, lease.deadlineMs));
  }

  #planAll(): void {
    for (const kept of this.#kept.values()) this.#plan(kept);
    this.#arm();
  }

  /** When the keepalive sent at `sentMs` counts as unanswered: its stream was silent for long, or left it out. */
  #overdueMs({ lease }: Kept, sentMs: number): number {
    const silentSinceMs = Math.max(sentMs, this.#stream?.heardMs ?? 0);
    return Math.min(silentSinceMs + answerTimeoutMs(lease), sentMs + lease.ttlMs / 3);
  }

  /** Sets the one timer to whatever comes first, if that has changed. */
  #arm(): void {
    const { nextMs } = this.#agenda;
    if (this.#plannedMs === nextMs || this.#closing.signal.aborted) return;
    clearTimeout(this.#timer);
    this.#plannedMs = nextMs;
    if (nextMs === Infinity) return;
    const now = monotonicMs();
    this.#expectedMs = Math.max(now, nextMs);
    this.#timer = setTimeout(() => this.#turn(), Math.min(maxTimerMs, Math.ceil(this.#expectedMs - now)));
    this.#timer.unref();
  }

  #turn(): void {
    const now = monotonicMs();
    this.#noteStall(now);
    this.#plannedMs = Infinity;
    this.#noteJump(now);
    const due = this.#agenda.take(now);
    // First of all: what has run out is lost, whatever else may come.
    for (const { lease } of due) lease.check(now);
    const left = due.filter((kept) => this.#isKept(kept));
    const silent = left.find((kept) => kept.sentMs !== undefined && now >= this.#overdueMs(kept, kept.sentMs));
    const stream = this.#stream;
    // The agenda may wake for what was planned anew since: then there is nothing to do, and no stream to open for it.
    if (left.length === 0) {
      this.#arm();
      return;
    }
    if (stream === undefined) this.#open();
    else if (silent !== undefined) this.#leave(stream, now - silent.sentMs!);
    else this.#send(left, stream);
    for (const kept of left) if (this.#isKept(kept)) this.#plan(kept);
    this.#arm();
  }

  #isKept(kept: Kept): boolean {
    return this.#kept.get(kept.lease.id) === kept;
  }

  #leave(stream: OpenStream, unansweredMs: number): void {
    const text = `a keepalive was not answered within ${Math.round(unansweredMs)} ms`;
    this.#caller.reportTimeout(stream.token);
    this.#fade(stream);
    this.#onFailure(new CallFailure(grpcStatus.unavailable, text, "sent"), stream);
  }

  #checkClocks(): void {
    const now = monotonicMs();
    for (const { lease } of [...this.#kept.values()]) lease.check(now);
  }

  #noteStall(now: number): void {
    const lateMs = now - this.#expectedMs;
    if (lateMs < stallMs) return;
    if (leaseChannel.hasSubscribers) leaseChannel.publish({ event: "stall", leaseId: undefined, ms: lateMs });
    this.#logger.warn({ ms: Math.round(lateMs) }, "the event loop stood still: leases depend on it");
  }

  /** The machine may have slept. Each lease judges by its own margin. */
  #noteJump(now: number): void {
    const offsetMs = Date.now() - now;
    if (Math.abs(offsetMs - this.#wallOffsetMs) < jumpMs) return;
    this.#wallOffsetMs = offsetMs;
    this.#checkClocks();
  }

  /** Sends the keepalives that are due, in one piece. */
  #send(batch: Iterable<Kept>, stream: OpenStream): void {
    // Before the write: time that passes until the bytes leave counts against us, never for us.
    const now = monotonicMs();
    const requests: Uint8Array[] = [];
    for (const kept of batch) {
      if (kept.sentMs !== undefined || kept.nextMs > now) continue;
      kept.sentMs = now;
      requests.push(kept.request);
    }
    if (requests.length > 0) stream.call.write(...requests);
  }

  #open(): void {
    if (this.#isOpening || this.#kept.size === 0) return;
    this.#isOpening = true;
    void this.#openStream().finally(() => {
      this.#isOpening = false;
      if (this.#stream !== undefined) this.#send(this.#kept.values(), this.#stream);
      this.#planAll();
    });
  }

  async #openStream(): Promise<void> {
    const { signal } = this.#closing;
    if (this.#failures > 1) await sleep(backoffMs(reopenBackoff, this.#failures - 1), signal, { ref: false });
    try {
      const ready = this.#caller.pool.ready ?? (await this.#caller.pool.acquire(reachTimeoutMs, signal));
      const { metadata, token } = await this.#caller.metadata({ signal });
      if (this.#kept.size === 0 || signal.aborted) return;
      const call = ready.connection.stream(
        leaseMethods.keepAlive.path,
        { ...metadata, hasleader: "true" },
        {
          onMessage: (message) => this.#onMessage(message, stream),
          onEnd: (failure) => this.#onEnd(failure ?? streamEnded(), stream),
        },
      );
      const stream: OpenStream = { call, ready, token, heardMs: 0 };
      this.#stream = stream;
    } catch (error) {
      if (signal.aborted) return;
      this.#failures += 1;
      this.#markAllLate();
      if (error instanceof StoreMismatchError) this.loseAll(error);
      else if (!(error instanceof CallFailure) && !(error instanceof ClientError)) throw error;
      this.#logger.warn({ reason: error.message }, "no member to keep leases alive with");
    }
  }

  #markAllLate(): void {
    for (const { lease } of [...this.#kept.values()]) lease.markLate();
  }

  /** The store that they belong to is gone. */
  loseAll(error: StoreMismatchError): void {
    for (const { lease } of [...this.#kept.values()]) lease.markLost("storeMismatch", error.message, error);
  }

  /**
   * Turns away from a stream without closing it. With a slow quorum every member answers late: who closed each stream
   * that is late, and asked anew, would lose its leases to a cluster that renews them.
   */
  #fade(stream: OpenStream): void {
    const sentMs = new Map<bigint, number>();
    for (const kept of this.#kept.values()) if (kept.sentMs !== undefined) sentMs.set(kept.lease.id, kept.sentMs);
    this.#fading?.stream.call.cancel();
    this.#fading = { stream, sentMs };
    this.#stream = undefined;
  }

  #onEnd(failure: CallFailure, stream: OpenStream): void {
    if (this.#fading?.stream === stream) this.#fading = undefined;
    if (this.#stream === stream) this.#onFailure(failure, stream);
  }

  /** The stream broke or went silent: what was under way is sent again at once, through another member if there is one. */
  #onFailure(failure: CallFailure, stream: OpenStream): void {
    this.#checkClocks();
    if (this.#stream === stream) {
      stream.call.cancel();
      this.#stream = undefined;
    }
    if (this.#closing.signal.aborted) return;
    this.#failures += 1;
    const { endpoint } = stream.ready;
    this.#logger.warn({ endpoint: endpoint.address.url, reason: failure.message }, "keepalive stream failed");
    if (isTokenRefused(failure)) this.#caller.refuseToken(stream.token);
    else if (endpoint.connection !== undefined && isTransient(failure)) this.#caller.pool.fail(endpoint, failure);
    for (const kept of [...this.#kept.values()]) {
      if (kept.sentMs === undefined) continue;
      kept.sentMs = undefined;
      kept.nextMs = 0;
      kept.lease.markLate();
    }
    this.#planAll();
  }

  #onMessage(message: Uint8Array, stream: OpenStream): void {
    const fading = this.#fading?.stream === stream ? this.#fading : undefined;
    if (this.#stream !== stream && fading === undefined) return;
    const now = monotonicMs();
    stream.heardMs = now;
    const response = LeaseKeepAliveResponse.decode(message);
    const { endpoint } = stream.ready;
    try {
      this.#caller.guards.check(response.header, endpoint.address.url, "notApplied");
    } catch (error) {
      if (!(error instanceof StoreMismatchError)) throw error;
      this.#endStream();
      this.#caller.pool.fail(endpoint, error);
      this.loseAll(error);
      return;
    }
    // An answer that comes after the deadline does not bring the lease back.
    this.#kept.get(response.ID)?.lease.check(now);
    const kept = this.#kept.get(response.ID);
    const sentMs = fading === undefined ? kept?.sentMs : fading.sentMs.get(response.ID);
    if (kept === undefined || sentMs === undefined) return;
    this.#failures = 0;
    if (fading === undefined) this.#caller.pool.succeed(endpoint);
    const { lease } = kept;
    if (fading === undefined) kept.sentMs = undefined;
    else fading.sentMs.delete(response.ID);
    if (response.TTL <= 0n) {
      lease.markLost("notFound", "the server does not know it: it has expired or was revoked");
      return;
    }
    lease.renewed({ ttlMs: Number(response.TTL) * 1000, sentMs });
    // The one that was sent again elsewhere, or is about to be, is still on its way to a later deadline.
    if (fading === undefined) kept.nextMs = nextDueMs(lease, sentMs, Math.random());
    this.#plan(kept);
    this.#arm();
  }
}

/** Short enough that another member can still answer before the deadline. */
const answerTimeoutMs = (lease: LeaseHandle): number => Math.min(2000, Math.max(300, lease.ttlMs / 6));

/** Sends one keepalive for a lease that nobody here keeps: the answer (TTL 0: no such lease), and when it was sent. */
export async function renewOnce(
  caller: Caller,
  id: bigint,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<{ readonly response: LeaseKeepAliveResponse; readonly sentMs: number }> {
  const ready = caller.pool.ready ?? (await caller.pool.acquire(timeoutMs, signal));
  const { metadata, token } = await caller.metadata({ signal });
  const waiting = new AbortController();
  const stopListening = onAbort(signal, () => waiting.abort());
  let call: StreamCall | undefined;
  try {
    return await new Promise((resolve, reject) => {
      let sentMs = 0;
      call = ready.connection.stream(leaseMethods.keepAlive.path, metadata, {
        onMessage: (message) => {
          const response = LeaseKeepAliveResponse.decode(message);
          try {
            caller.guards.check(response.header, ready.endpoint.address.url, "notApplied");
            resolve({ response, sentMs });
          } catch (error) {
            reject(error);
          }
        },
        onEnd: (failure) => reject(failure ?? streamEnded()),
      });
      sentMs = monotonicMs();
      call.write(LeaseKeepAliveRequest.encode({ ID: id }).finish());
      void sleep(timeoutMs, waiting.signal, { ref: false }).then(() => {
        if (!waiting.signal.aborted) caller.reportTimeout(token);
        const status = signal?.aborted ? grpcStatus.canceled : grpcStatus.deadlineExceeded;
        reject(new CallFailure(status, "the keepalive was not answered", "sent"));
      });
    });
  } finally {
    stopListening();
    waiting.abort();
    call?.cancel();
  }
}
