// One gRPC connection to one member: call timeouts, liveness detection and shutdown. It never reconnects or retries.
// Each failure states how far the call got, which decides whether a higher layer may retry it.
import { type CancelSignal, onAbort } from "../internal/abort.ts";
import { bindContext, runDetached } from "../internal/async-context.ts";
import { type Clock, nextTurn, repeat, sleep, type Timer, waitAtMost } from "../internal/clock.ts";
import { TransientMap } from "../internal/transient-map.ts";
import {
  ackDelayShare,
  type Connect,
  type PendingCall,
  type Transport,
  type UnaryRequest,
} from "../internal/transport.ts";
import { Activity } from "./activity.ts";
import type { Address } from "./address.ts";
import { CallQueue, type Lane } from "./call-queue.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import {
  CallFailure,
  grpcStatus,
  isNoLeader,
  LivenessFailure,
  LocalFailure,
  type Progress,
  ProxyFailure,
} from "./grpc-status.ts";
import { CallbackStream, firstResponse, type StreamCall, type StreamHandlers } from "./stream-call.ts";

/** gRPC request metadata. Names are lowercase and values are printable ASCII. */
export type Metadata = { readonly [name: string]: string };

/** Options of one unary call on encoded messages. */
export interface UnaryOptions extends Pick<UnaryRequest, "isBatchable"> {
  readonly metadata?: Metadata;
  /** Time limit in milliseconds. It is also sent to the server as `grpc-timeout`. */
  readonly timeoutMs: number;
  readonly signal?: CancelSignal | undefined;
  /** The queue in which the call waits while too many are in flight. Without one, the caller must limit its calls. */
  readonly lane?: Lane | undefined;
  /** The RPC is a stream. Its first response is the result, because the server need not end the stream after it. */
  readonly isStreaming?: boolean | undefined;
}

interface OpenCall {
  /** True for a unary call that has not left its queue. */
  readonly isWaiting?: boolean;
  /** When a call that has a lane was sent. */
  readonly sentMs?: number;
  /** A unary call that has been sent. */
  readonly pending?: PendingCall | undefined;
  /** When a later health check first showed that this unacknowledged call has reached the proxy. */
  deliveredMs?: number;
  end(failure: CallFailure): void;
}

/** A health check that callers share. */
interface HealthCheck {
  readonly sentMs: number;
  /** Resolves with `undefined` if the member is reachable. */
  readonly failure: Promise<CallFailure | undefined>;
}

/**
 * A call that has waited until less than this is left of its timeout is not sent. It would probably time out in flight,
 * which makes the outcome of a write unknown.
 */
const minTimeLeft = { share: 0.1, maxMs: 250 } as const;

const probePath = "/grpc.health.v1.Health/Check";
/** Makes a member without a leader reject the health check. */
const probeMetadata: Metadata = { hasleader: "true" };
/** A call that takes this long starts health checks, and a health check that takes this long is repeated. */
const slowMs = 500;
/** The share of the liveness timeout that a delivered call gets at least. */
const minAckWaitShare = 2 * ackDelayShare;
/**
 * A proxy that fails this many calls in a row is assumed to have no member. It covers a whole round over the largest usual
 * cluster. Otherwise, round robin could give every health check to the only live member, and every call to a dead one.
 */
const minProxyFailures = 7;
/** How long a health check that a proxy has failed is reused. This bounds the load of any number of waiting calls. */
const proxyRecheckMs = 100;
const noMetadata: Metadata = {};
const emptyMessage = new Uint8Array(0);

/** Loads the gRPC packages. This is deferred because a server process imports the SDK, but may never connect. */
export const loadGrpc = () => import("./grpc-client.ts");

const aborted = (progress: Progress): CallFailure => new CallFailure(grpcStatus.canceled, "request aborted", progress);

function timedOut(timeoutMs: number, isWaiting: boolean): CallFailure {
  const text = `request timed out after ${Math.round(timeoutMs)} ms`;
  const cause = ", while waiting behind other calls of this client; make fewer calls at once, or raise the timeout";
  return new CallFailure(grpcStatus.deadlineExceeded, isWaiting ? text + cause : text, "sent");
}

export class Connection {
  readonly address: Address;
  readonly clock: Clock;
  /** Called when {@link isLeaderless} changes. */
  onLeaderChange: (() => void) | undefined;
  readonly #transport: Transport;
  readonly #options: ConnectionOptions;
  #onClose: ((cause: CallFailure) => void) | undefined;
  readonly #calls = new TransientMap<OpenCall>();
  readonly #queues: { readonly [L in Lane]: CallQueue };
  readonly #activity: Activity;
  #healthCheck: HealthCheck | undefined;
  /** The number of calls that a proxy has failed since the last response of a member. */
  #proxyFailures = 0;
  #proxyOutage: { readonly sinceMs: number; readonly cause: ProxyFailure } | undefined;
  #lastSuccessMs = Number.NEGATIVE_INFINITY;
  #failedProxyCheck: { readonly atMs: number; readonly failure: ProxyFailure } | undefined;
  #closeCause: CallFailure | undefined;
  #watchdog: Timer | undefined;
  #lastActivity = 0;
  /** Start of the current period without received data. Reset when the watchdog starts and after an event loop stall. */
  #quietSinceMs = 0;
  /**
   * The member is known to have been reachable at this time or later. This is never the time at which data was read,
   * because the data may have been in the socket buffer for as long as this process was paused.
   */
  #aliveMs: number;
  #tickMs = 0;
  /** The tick before the last one. The socket was polled between the two, so newly found data arrived after this time. */
  #previousTickMs = 0;
  /** The latest {@link checkLeader}, while it is in flight. */
  #leaderCheck: { readonly sentMs: number; readonly hasLeader: Promise<boolean> } | undefined;
  #isLeaderless = false;
  #retainCount = 0;
  /** Closes the socket of a connection that was destroyed while its socket was retained. */
  #onReleased: (() => void) | undefined;

  private constructor(
    address: Address,
    transport: Transport,
    options: ConnectionOptions,
    onClose: (cause: CallFailure) => void,
  ) {
    this.address = address;
    this.clock = options.clock;
    this.#aliveMs = options.clock.nowMs();
    this.#transport = transport;
    this.#options = options;
    this.#onClose = onClose;
    // A proxy fails calls faster than members answer them, so a queue pauses until its calls in flight show if one is left.
    const maxStreams = (): number => (this.isProxyFailing ? 1 : transport.maxStreams);
    this.#queues = {
      urgent: new CallQueue("urgent", maxStreams),
      small: new CallQueue("small", maxStreams),
      large: new CallQueue("large", maxStreams),
      waiting: new CallQueue("waiting", maxStreams),
    };
    const { urgent, small, large } = this.#queues;
    const inFlightBytes = (): number => urgent.inFlightBytes + small.inFlightBytes + large.inFlightBytes;
    this.#activity = new Activity(transport, options.clock, inFlightBytes);
  }

  /**
   * Connects to a member.
   *
   * @param onClose Called once when the connection is lost. Not called after `close` or `drain`.
   * @throws {CallFailure} With progress `unsent`.
   */
  static async open(
    address: Address,
    options: ConnectionOptions,
    onClose: (cause: CallFailure) => void,
    signal?: CancelSignal,
  ): Promise<Connection> {
    // Loading the packages must not count against the timeout.
    if (options.dial === undefined) await loadGrpc();
    const grpc: Connect = async (...args) => (await loadGrpc()).connect(address, options, ...args);
    const connect = options.dial?.(address.url, grpc) ?? grpc;
    const attempt = new AbortController();
    const onTimeout = (): void => attempt.abort(new Error(`no response within ${options.connectTimeoutMs} ms`));
    const timer = options.clock.setTimer(options.connectTimeoutMs, onTimeout);
    const stopListening = onAbort(signal, () => attempt.abort(new Error("connection attempt canceled")));
    try {
      let connection: Connection | undefined;
      let earlyReason: string | undefined;
      const transport = await connect(attempt.signal, (reason) => {
        if (connection === undefined) earlyReason = reason;
        else connection.#onDisconnect(reason);
      });
      connection = new Connection(address, transport, options, onClose);
      if (earlyReason !== undefined) connection.#onDisconnect(earlyReason);
      return connection;
    } catch (cause) {
      throw new CallFailure(grpcStatus.unavailable, `${address.url}: ${(cause as Error).message}`, "unsent", cause);
    } finally {
      timer.cancel();
      stopListening();
    }
  }

  /** False after GOAWAY or a disconnect. Calls in flight may still succeed, but new calls fail. */
  get isUsable(): boolean {
    return this.#closeCause === undefined;
  }

  /** See {@link Transport.isDirect}. */
  get isDirect(): boolean {
    return this.#transport.isDirect;
  }

  /** Whether a call to `path` in the `waiting` lane would be pipelined at once. */
  canWait(path: string): boolean {
    return this.#transport.isPipelined?.(path) === true && this.#queues.waiting.isReady;
  }

  /** Increases whenever data arrives from a member. */
  get bytesRead(): number {
    return this.#transport.bytesRead;
  }

  /** See {@link Transport.watchBytesRead}. */
  get watchBytesRead(): number {
    return this.#transport.watchBytesRead ?? 0;
  }

  /** Whether the member has reported that it has no leader, and has passed no health check since. */
  get isLeaderless(): boolean {
    return this.#isLeaderless;
  }

  #setLeaderless(isLeaderless: boolean): void {
    if (this.#isLeaderless === isLeaderless) return;
    this.#isLeaderless = isLeaderless;
    this.onLeaderChange?.();
  }

  /**
   * Sends a health check, which updates {@link isLeaderless}. It is a call instead of an HTTP/2 ping, because etcd closes
   * connections that ping more often than every 5 s.
   *
   * @returns The error status, if a proxy has sent one instead of a member's response.
   * @throws {CallFailure} If there is no response. An error status is a response.
   */
  async sendHealthCheck(timeoutMs: number, signal?: CancelSignal): Promise<ProxyFailure | undefined> {
    try {
      await runDetached(() => this.unary(probePath, emptyMessage, { metadata: probeMetadata, timeoutMs, signal }));
    } catch (error) {
      if ((error as CallFailure).progress !== "answered") throw error;
      if (error instanceof ProxyFailure) return error;
      if (isNoLeader(error as CallFailure)) return undefined;
    }
    this.#setLeaderless(false);
    return undefined;
  }

  /** Sends a health check unless a recent one is in flight. Resolves with whether the member responded and has a leader. */
  checkLeader(): Promise<boolean> {
    const sentMs = this.clock.nowMs();
    if (this.#leaderCheck !== undefined && sentMs - this.#leaderCheck.sentMs < slowMs)
      return this.#leaderCheck.hasLeader;
    const hasLeader: Promise<boolean> = this.sendHealthCheck(this.#options.deadAfterMs)
      .then(
        () => {
          this.#endUnacknowledgedCalls(sentMs);
          return !this.#isLeaderless;
        },
        // The watchdog deals with a member that does not respond.
        () => false,
      )
      .finally(() => {
        if (this.#leaderCheck?.hasLeader === hasLeader) this.#leaderCheck = undefined;
      });
    this.#leaderCheck = { sentMs, hasLeader };
    return hasLeader;
  }

  /**
   * Ends the calls that an HTTP/2 proxy has given to a hung member, while other members keep the connection alive.
   *
   * @param checkSentMs When a health check was sent that has now been answered. It has passed the same queues as the
   *   earlier calls, so they have been delivered. After an event loop stall or on a slow link, that may have happened only
   *   just now, so only a later health check shows that an acknowledgement is missing.
   */
  #endUnacknowledgedCalls(checkSentMs: number): void {
    if (this.isDirect) return;
    const { deadAfterMs } = this.#options;
    for (const call of [...this.#calls.keys()]) {
      const sinceMs = call.pending?.unacknowledgedSinceMs?.();
      if (sinceMs === undefined || sinceMs >= checkSentMs) continue;
      // Middleware may have sent the call again.
      if (call.deliveredMs === undefined || call.deliveredMs < sinceMs) call.deliveredMs = this.clock.nowMs();
      const waitedMs = checkSentMs - sinceMs;
      if (waitedMs < deadAfterMs || checkSentMs - call.deliveredMs < deadAfterMs * minAckWaitShare) continue;
      const cause = `the member that the proxy chose did not respond within ${Math.round(waitedMs)} ms`;
      const remedy = "let the proxy check /readyz, so that it avoids that member";
      const text = `call to ${this.address.url} failed: ${cause}; ${remedy}`;
      call.end(new CallFailure(grpcStatus.unavailable, text, "sent"));
    }
  }

  /** Makes a unary call. Rejects with a {@link CallFailure}. */
  unary(path: string, message: Uint8Array, options: UnaryOptions): Promise<Uint8Array> {
    if (!this.isUsable) return Promise.reject(this.#notSent());
    return new Promise((resolve, reject) => {
      const startMs = this.clock.nowMs();
      const { metadata = noMetadata, timeoutMs, signal, lane, isStreaming } = options;
      const queue = lane && this.#queues[lane];
      let isEnded = false;
      let stopListening: (() => void) | undefined;
      const release = (): void => {
        if (isEnded) return;
        isEnded = true;
        timer.cancel();
        stopListening?.();
        this.#remove(call);
        if (call.pending !== undefined) queue?.finish(call);
      };
      const start = (): boolean => {
        if (isEnded || !this.isUsable) return false;
        const sentMs = this.clock.nowMs();
        const leftMs = timeoutMs - (sentMs - startMs);
        if (leftMs < Math.min(timeoutMs * minTimeLeft.share, minTimeLeft.maxMs)) return false;
        const request = { path, message, metadata, timeoutMs: leftMs, isBatchable: options.isBatchable };
        const sent = isStreaming ? firstResponse(this.#transport, request, sentMs) : this.#transport.unary(request);
        call.pending = sent;
        call.isWaiting = false;
        if (queue !== undefined) call.sentMs = sentMs;
        sent.response.then(
          (response) => {
            release();
            this.#aliveMs = Math.max(this.#aliveMs, sentMs);
            this.#lastSuccessMs = Math.max(this.#lastSuccessMs, sentMs);
            this.#onMemberResponse();
            resolve(sent.delay?.then(() => response) ?? response);
          },
          (failure: CallFailure) => {
            release();
            // Middleware that has failed may still have an attempt running, or start one.
            sent.cancel();
            if (isNoLeader(failure)) this.#setLeaderless(true);
            if (failure instanceof ProxyFailure) this.#onProxyFailure(failure, queue);
            else if (failure.progress === "answered") this.#onMemberResponse();
            reject(this.#withCloseCause(failure));
          },
        );
        return true;
      };
      const end = (failure: CallFailure): void => {
        release();
        const isUnsent = call.pending === undefined || call.pending.cancel() === "unsent";
        reject(
          isUnsent && failure.progress !== "unsent"
            ? new CallFailure(failure.status, failure.message, "unsent", failure)
            : failure,
        );
      };
      const call = {
        isWaiting: true,
        sentMs: Number.POSITIVE_INFINITY,
        pending: undefined as PendingCall | undefined,
        sizeBytes: message.length,
        // A waiting call is started by the end of another.
        start: queue?.isReady === false ? bindContext(start) : start,
        end,
      };
      const timer = this.clock.setTimer(timeoutMs, () => end(timedOut(timeoutMs, call.isWaiting)));
      this.#add(call);
      if (signal !== undefined) stopListening = onAbort(signal, () => end(aborted("sent")));
      if (queue === undefined) start();
      else queue.add(call);
    });
  }

  /** Opens a bidirectional stream without a deadline. */
  stream(path: string, metadata: Metadata, handlers: StreamHandlers): StreamCall {
    const call: CallbackStream = new CallbackStream(
      (requests, signal) =>
        this.isUsable
          ? this.#transport.stream(path, requests, metadata, signal)
          : { next: () => Promise.reject(this.#notSent()) },
      {
        onMessage: (message) => handlers.onMessage(message),
        onAbandon: handlers.onAbandon,
        onEnd: (failure) => {
          if (failure !== undefined && isNoLeader(failure)) this.#setLeaderless(true);
          handlers.onEnd(failure && this.#withCloseCause(failure));
        },
      },
      () => this.#remove(call),
    );
    this.#add(call);
    return call;
  }

  #onProxyFailure(failure: ProxyFailure, queue: CallQueue | undefined): void {
    this.#proxyFailures += 1;
    if (this.#proxyFailures < minProxyFailures) return;
    this.#proxyOutage ??= { sinceMs: this.clock.nowMs(), cause: failure };
    if (queue?.inFlightCalls === 0) this.#returnQueuedCalls(failure);
  }

  #onMemberResponse(): void {
    this.#proxyFailures = 0;
    if (this.#proxyOutage === undefined) return;
    this.#proxyOutage = undefined;
    for (const queue of Object.values(this.#queues)) queue.resume();
  }

  /** Ends the queued calls as unsent. If they were sent to a proxy without a member, writes would have an unknown outcome. */
  #returnQueuedCalls(failure: ProxyFailure): void {
    const notSent = new ProxyFailure(failure.message, "unsent", failure);
    for (const call of [...this.#calls.keys()]) if (call.isWaiting) call.end(notSent);
  }

  /** When the latest successful unary call was sent. */
  get lastSuccessMs(): number {
    return this.#lastSuccessMs;
  }

  /** True while an HTTP/2 proxy seems to have no member. Calls should then wait until {@link verifyAlive} succeeds. */
  get isProxyFailing(): boolean {
    return this.#proxyOutage !== undefined;
  }

  /** True if the member has not been heard from for `probeAfterMs`, so the connection may be half-open. */
  get needsProbe(): boolean {
    return this.clock.nowMs() - this.#aliveMs >= this.#options.probeAfterMs;
  }

  /**
   * Waits until the member proves to be reachable, and closes the connection if it does not. Used before a write, which
   * could not be retried if it were lost on a half-open connection.
   * Concurrent callers share a health check, which continues if their timeout or signal ends their wait.
   *
   * @throws {CallFailure} With progress `unsent`.
   */
  async verifyAlive(timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    const nowMs = this.clock.nowMs();
    const failed = this.#failedProxyCheck;
    if (this.isProxyFailing && failed !== undefined && nowMs - failed.atMs < proxyRecheckMs) throw failed.failure;
    let check = this.#healthCheck;
    // An older check proves too little: its response may have been in the socket buffer while this process was paused.
    if (check === undefined || nowMs - check.sentMs >= this.#options.probeAfterMs) {
      const failure = this.#checkHealth().finally(() => {
        if (this.#healthCheck?.failure === failure) this.#healthCheck = undefined;
      });
      check = { sentMs: nowMs, failure };
      this.#healthCheck = check;
    }
    const result = await waitAtMost(this.clock, check.failure, timeoutMs, signal);
    if (result === undefined) {
      if (signal?.aborted) throw aborted("unsent");
      const text = `request timed out after ${Math.round(timeoutMs)} ms, while waiting for a health check`;
      throw new CallFailure(grpcStatus.deadlineExceeded, text, "unsent");
    }
    if (result.value !== undefined) throw result.value;
  }

  async #checkHealth(): Promise<CallFailure | undefined> {
    let result = await this.#probe();
    // Data of other calls counts only the second time. The first data may have been in the socket buffer for long.
    if (result === "otherData") result = await this.#probe();
    if (result instanceof ProxyFailure) this.#failedProxyCheck = { atMs: this.clock.nowMs(), failure: result };
    return result instanceof CallFailure ? result : undefined;
  }

  /** Sends a health check and returns what arrived, or a failure with progress `unsent`. */
  async #probe(): Promise<"response" | "otherData" | CallFailure> {
    const sentMs = this.clock.nowMs();
    const activityBefore = this.#activity.poll();
    const over = new AbortController();
    // The request leaves only when the event loop turns, which a burst of calls delays. That time does not count.
    this.clock.nextTurn(async () => {
      await sleep(this.clock, this.#options.deadAfterMs - this.#options.probeAfterMs, over.signal, { ref: false });
      // After an event loop stall, timers run before I/O is polled. The response may be waiting in the socket, and would be
      // discarded if the call were canceled first.
      if (!over.signal.aborted) await nextTurn(this.clock);
      over.abort();
    });
    try {
      const proxyFailure = await this.sendHealthCheck(Number.POSITIVE_INFINITY, over.signal);
      // Repeating the check until it reaches a live member would make round robin give the write to the next, dead one.
      if (proxyFailure !== undefined && this.isProxyFailing) throw proxyFailure;
      return "response";
    } catch (error) {
      const { status, message, cause } = error as CallFailure;
      if (error instanceof LocalFailure) return new LocalFailure(cause, "unsent");
      if (error instanceof ProxyFailure) return new ProxyFailure(message, "unsent", error);
      if (!over.signal.aborted) return new CallFailure(status, message, "unsent", error);
      if (this.#activity.poll() !== activityBefore) return "otherData";
      const waitedMs = Math.round(this.clock.nowMs() - sentMs);
      const text = `connection to ${this.address.url} lost: no response to a health check within ${waitedMs} ms`;
      const failure = new LivenessFailure(text);
      this.destroy(failure);
      return new CallFailure(failure.status, text, "unsent", failure);
    } finally {
      over.abort();
    }
  }

  /** Destroys the connection. Open calls fail with `cause`, asynchronously. */
  destroy(cause: CallFailure): void {
    this.#closeCause ??= cause;
    // The caller may be running inside Node's HTTP/2 read callback, where closing streams can crash Node 20 with a
    // use-after-free. The session is therefore left alone until the socket has closed, or until the next turn.
    const endCalls = (): void => {
      this.#reportClose();
      for (const call of [...this.#calls.keys()]) {
        if (call instanceof CallbackStream) call.abandon(cause);
        else call.end(cause);
      }
    };
    const destroySocket = (): void =>
      this.#transport.destroy(() => {
        this.#transport.close();
        endCalls();
      });
    if (this.#retainCount === 0) destroySocket();
    else {
      this.#onReleased = destroySocket;
      this.clock.nextTurn(endCalls);
    }
  }

  get isRetained(): boolean {
    return this.#retainCount > 0;
  }

  /** Keeps the socket open, even after {@link destroy}, until the returned function has been called once. */
  retainSocket(): () => void {
    this.#retainCount++;
    return () => {
      if (--this.#retainCount === 0) this.#onReleased?.();
    };
  }

  /** Closes the connection once its unary calls have finished. Streams fail at once, so that they reopen elsewhere. */
  drain(cause: CallFailure): void {
    this.#onClose = undefined;
    this.#closeCause ??= cause;
    this.#closeChannel();
    for (const call of [...this.#calls.keys()]) if (call instanceof CallbackStream) call.abandon(cause);
  }

  /** Closes the connection because the client is closing. Open calls fail. */
  close(): void {
    this.#onClose = undefined;
    this.destroy(new CallFailure(grpcStatus.canceled, "the client is closed", "sent"));
  }

  #onDisconnect(reason: string): void {
    const text = `connection to ${this.address.url} lost: ${reason}`;
    this.#closeCause ??= new CallFailure(grpcStatus.unavailable, text, "sent");
    // grpc-js is in the middle of a state change and must not be reentered.
    queueMicrotask(() => this.#closeChannel());
  }

  /** Calls that have reached the socket continue. Waiting calls fail as unsent, so that another member gets them. */
  #closeChannel(): void {
    this.#transport.close();
    this.#reportClose();
    // Shared, because a proxy may close many connections during one burst, and each error captures a stack trace.
    const notSent = this.#notSent();
    for (const call of [...this.#calls.keys()]) if (call.isWaiting) call.end(notSent);
  }

  #reportClose(): void {
    const onClose = this.#onClose;
    this.#onClose = undefined;
    onClose?.(this.#closeCause!);
  }

  #notSent(): CallFailure {
    const cause = this.#closeCause!;
    return new CallFailure(grpcStatus.unavailable, cause.message, "unsent", cause);
  }

  /** Replaces grpc-js's generic transport error with the reason why the connection closed. */
  #withCloseCause(failure: CallFailure): CallFailure {
    const cause = this.#closeCause;
    if (cause === undefined || failure.progress === "answered") return failure;
    if (failure.status !== grpcStatus.unavailable && !(failure instanceof LocalFailure)) return failure;
    return new CallFailure(cause.status, cause.message, failure.progress, cause);
  }

  #add(call: OpenCall): void {
    this.#calls.set(call);
    if (this.#watchdog !== undefined) return;
    // Liveness is checked only while calls are open. Data that arrived earlier does not count.
    this.#quietSinceMs = this.clock.nowMs();
    this.#activity.restart();
    this.#lastActivity = this.#activity.poll();
    this.#tickMs = this.#quietSinceMs;
    this.#watchdog = repeat(this.clock, Math.min(250, this.#options.probeAfterMs / 4), () => this.#checkLiveness());
  }

  #remove(call: OpenCall): void {
    this.#calls.delete(call);
    if (this.#calls.size > 0) return;
    this.#watchdog?.cancel();
    this.#watchdog = undefined;
  }

  /** A half-open connection reports no error. It can be detected only by the absence of data. */
  #checkLiveness(): void {
    const now = this.clock.nowMs();
    const sinceTickMs = now - this.#tickMs;
    const activity = this.#activity.poll();
    if (activity !== this.#lastActivity) this.#aliveMs = Math.max(this.#aliveMs, this.#previousTickMs);
    this.#previousTickMs = this.#tickMs;
    this.#tickMs = now;
    // A slow call in flight must not keep its queue paused.
    const outage = this.#proxyOutage;
    if (outage !== undefined && now - outage.sinceMs >= slowMs) this.#returnQueuedCalls(outage.cause);
    // A partitioned member keeps its connections alive, and lets calls wait until they time out.
    if (this.#hasCallSentBefore(now - slowMs)) void this.checkLeader();
    // After an event loop stall, responses may be waiting unread in the socket, so the stall does not count.
    if (activity !== this.#lastActivity || sinceTickMs > this.#options.probeAfterMs) {
      this.#lastActivity = activity;
      this.#quietSinceMs = now;
      return;
    }
    const quietMs = now - this.#quietSinceMs;
    if (quietMs >= this.#options.deadAfterMs) {
      const text = `connection to ${this.address.url} lost: no data received for ${Math.round(quietMs)} ms`;
      this.destroy(new LivenessFailure(text));
    } else if (quietMs >= this.#options.probeAfterMs) {
      // Any response counts as activity.
      void this.checkLeader();
    }
  }

  /** Calls leave their queues roughly in order, so the first that was sent is taken for the oldest. */
  #hasCallSentBefore(timeMs: number): boolean {
    for (const { sentMs = Infinity } of this.#calls.keys()) if (sentMs !== Infinity) return sentMs <= timeMs;
    return false;
  }
}
