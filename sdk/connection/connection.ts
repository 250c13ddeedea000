// One gRPC connection to one member: its calls, their timeouts, and shutdown. It never reconnects or retries.
// Each failure states how far the call got, which decides whether a higher layer may retry it.

import { type CancelSignal, onAbort } from "../../lib/async/abort.ts";
import { bindContext } from "../../lib/async/bind-context.ts";
import { TransientMap } from "../../lib/collections/transient-map.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { PendingCall, Transport, UnaryRequest } from "../internal/transport.ts";
import { Activity } from "./activity.ts";
import type { Address } from "./address.ts";
import { CallQueue, type Lane } from "./call-queue.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { aborted, CallFailure, grpcStatus, LocalFailure, ProxyFailure } from "./grpc-status.ts";
import { Liveness, type Monitored, type OpenCall } from "./liveness.ts";
import { openTransport } from "./open-transport.ts";
import { ProxyOutage } from "./proxy-outage.ts";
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

/**
 * A call that has waited until less than this is left of its timeout is not sent. It would probably time out in flight,
 * which makes the outcome of a write unknown.
 */
const minTimeLeft = { share: 0.1, maxMs: 250 } as const;

const noMetadata: Metadata = {};

function timedOut(timeoutMs: number, isWaiting: boolean): CallFailure {
  const text = `request timed out after ${Math.round(timeoutMs)} ms`;
  const cause = ", while waiting behind other calls of this client; make fewer calls at once, or raise the timeout";
  return new CallFailure(grpcStatus.deadlineExceeded, isWaiting ? text + cause : text, "sent");
}

export class Connection {
  readonly address: Address;
  readonly clock: Clock;
  readonly liveness: Liveness;
  readonly #transport: Transport;
  #onClose: ((cause: CallFailure) => void) | undefined;
  readonly #calls = new TransientMap<OpenCall>();
  readonly #queues: { readonly [L in Lane]: CallQueue };
  readonly #proxyOutage: ProxyOutage;
  #lastSuccessMs = Number.NEGATIVE_INFINITY;
  #closeCause: CallFailure | undefined;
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
    this.#transport = transport;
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
    this.#proxyOutage = new ProxyOutage(this.clock, Object.values(this.#queues), (failure) =>
      this.#endWaitingCalls(failure),
    );
    const monitored: Monitored = {
      url: address.url,
      isDirect: transport.isDirect,
      activity: new Activity(transport, this.clock, inFlightBytes),
      proxyOutage: this.#proxyOutage,
      openCalls: () => this.#calls.keys(),
      send: ({ path, message, metadata, timeoutMs }, signal) =>
        this.unary(path, message, { metadata, timeoutMs, signal }),
      destroy: (cause) => this.destroy(cause),
    };
    this.liveness = new Liveness(monitored, options);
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
    let connection: Connection | undefined;
    let earlyReason: string | undefined;
    const onDisconnect = (reason: string): void => {
      if (connection === undefined) earlyReason = reason;
      else connection.#onDisconnect(reason);
    };
    const transport = await openTransport(address, options, onDisconnect, signal);
    connection = new Connection(address, transport, options, onClose);
    if (earlyReason !== undefined) connection.#onDisconnect(earlyReason);
    return connection;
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
            this.liveness.onSuccess(sentMs);
            this.#lastSuccessMs = Math.max(this.#lastSuccessMs, sentMs);
            this.#proxyOutage.onMemberResponse();
            resolve(sent.delay?.then(() => response) ?? response);
          },
          (failure: CallFailure) => {
            release();
            // Middleware that has failed may still have an attempt running, or start one.
            sent.cancel();
            this.liveness.onFailure(failure);
            if (failure instanceof ProxyFailure) this.#proxyOutage.onFailure(failure, queue);
            else if (failure.progress === "answered") this.#proxyOutage.onMemberResponse();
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
          if (failure !== undefined) this.liveness.onFailure(failure);
          handlers.onEnd(failure && this.#withCloseCause(failure));
        },
      },
      () => this.#remove(call),
    );
    this.#add(call);
    return call;
  }

  /** When the latest successful unary call was sent. */
  get lastSuccessMs(): number {
    return this.#lastSuccessMs;
  }

  /** True while an HTTP/2 proxy seems to have no member. Calls should then wait until {@link Liveness.verifyAlive} succeeds. */
  get isProxyFailing(): boolean {
    return this.#proxyOutage.isActive;
  }

  /** Destroys the connection. Open calls fail with `cause`, asynchronously. */
  destroy(cause: CallFailure): void {
    this.#closeCause ??= cause;
    // The caller may be running inside Node's HTTP/2 read callback, which must not free the streams that it is
    // still reading. The session is therefore left alone until the socket has closed, or until the next turn.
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
    this.#endWaitingCalls(this.#notSent());
  }

  #endWaitingCalls(failure: CallFailure): void {
    for (const call of [...this.#calls.keys()]) if (call.isWaiting) call.end(failure);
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
    this.liveness.start();
  }

  #remove(call: OpenCall): void {
    this.#calls.delete(call);
    if (this.#calls.size === 0) this.liveness.stop();
  }
}
