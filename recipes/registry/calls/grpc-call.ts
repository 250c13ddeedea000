// One call of a balanced gRPC channel. It implements the call interface of grpc-js, and makes each attempt on the
// ordinary channel of one instance.
import { AsyncResource } from "node:async_hooks";
import { raceAbort } from "../../../sdk/internal/abort.ts";
import { maxTimerMs, systemClock, type Timer } from "../../../sdk/internal/clock.ts";
import { requestChannel } from "../../diagnostics.ts";
import { reasonOf } from "../../errors.ts";
import { backoff, systemTiming } from "../../internal/waiting.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import { grpcStatus, grpcVerdict } from "../resolver/outlier-detection.ts";
import { grpcPushback } from "../resolver/pushback.ts";
import {
  type Attempt,
  type AttemptEnd,
  type AttemptResult,
  type ConnectionGate,
  isUnconnected,
} from "./connection-race.ts";
import type { MethodTraits } from "./grpc-methods.ts";
import type { CallListener, GrpcCall, GrpcMetadata, GrpcStatus, InstanceChannel, WriteContext } from "./grpc-pool.ts";
import { type CallPolicy, callerLimitedTimeoutMs, type ServiceCaller } from "./service-caller.ts";

export interface CallContext {
  readonly caller: ServiceCaller;
  readonly policy: CallPolicy;
  readonly isClosed: () => boolean;
  /** Returns the channel of an instance, which stays open until it is released. */
  readonly acquire: (endpoint: ServiceEndpoint) => InstanceChannel;
  readonly createMetadata: () => GrpcMetadata;
}

export interface CallTarget extends MethodTraits {
  readonly path: string;
  readonly host: string | null | undefined;
  /** Unix time in milliseconds, or `Infinity`. */
  readonly deadlineMs: number;
}

interface GrpcAttempt extends Attempt {
  /** Absent once a stream is committed to the attempt, which then reports to the listener itself. */
  readonly status?: GrpcStatus;
  readonly headers?: GrpcMetadata | undefined;
  readonly message?: Buffer | undefined;
  /** Set if the request was sent. Later attempts may have failed to connect elsewhere. */
  readonly address?: string;
}

export class BalancedCall implements GrpcCall {
  readonly #context: CallContext;
  readonly #target: CallTarget;
  readonly #canceled = new AbortController();
  readonly #startMs = systemClock.nowMs();
  /** Diagnostics are published in the caller's async context, which holds the parent span. */
  readonly #scope = requestChannel.hasSubscribers ? new AsyncResource("QuorateGrpcCall") : undefined;
  /** The single request, kept for retries, or the messages of a request stream that wait for a connection. */
  readonly #messages: (readonly [WriteContext, Buffer])[] = [];
  #listener: CallListener | undefined;
  #credentials: unknown;
  #child: GrpcCall | undefined;
  #lastChild: GrpcCall | undefined;
  #address: string | undefined;
  #attempts = 0;
  #isHalfClosed = false;
  #isReading = false;
  #isEnded = false;
  #timer: Timer | undefined;

  constructor(context: CallContext, target: CallTarget) {
    this.#context = context;
    this.#target = target;
  }

  start(metadata: GrpcMetadata, listener: CallListener): void {
    this.#listener = listener;
    const leftMs = this.#target.deadlineMs - systemClock.wallMs();
    const expire = (): void => this.cancelWithStatus(grpcStatus.deadlineExceeded, "Deadline exceeded");
    if (leftMs <= 0) expire();
    else if (leftMs < maxTimerMs) this.#timer = systemClock.setTimer(leftMs, expire, { ref: true });
    void this.#run(metadata.clone());
  }

  sendMessageWithContext(context: WriteContext, message: Buffer): void {
    if (this.#child === undefined || !this.#target.requestStream) this.#messages.push([context, message]);
    this.#child?.sendMessageWithContext(context, message);
  }

  halfClose(): void {
    this.#isHalfClosed = true;
    this.#child?.halfClose();
  }

  startRead(): void {
    this.#isReading = true;
    this.#child?.startRead();
  }

  cancelWithStatus(code: number, details: string): void {
    this.#canceled.abort(this.#status(code, details));
    this.#child?.cancelWithStatus(code, details);
  }

  setCredentials(credentials: unknown): void {
    this.#credentials = credentials;
  }

  getPeer(): string {
    return this.#address ?? this.#context.caller.service;
  }

  getAuthContext(): unknown {
    return this.#lastChild?.getAuthContext?.() ?? null;
  }

  get #isUnary(): boolean {
    return !this.#target.requestStream && !this.#target.responseStream;
  }

  /** A call ends before the limit that its caller chose only if `attemptTimeout` is set and allows a retry. */
  get #timeoutMs(): number {
    const { deadlineMs, isIdempotent, mayHaveSignal } = this.#target;
    const { attemptTimeoutMs, options } = this.#context.policy;
    const isSet = options.attemptTimeout !== undefined;
    if (!this.#isUnary) return Number.POSITIVE_INFINITY;
    if (Number.isFinite(deadlineMs)) return isIdempotent && isSet ? attemptTimeoutMs : Number.POSITIVE_INFINITY;
    return mayHaveSignal && !isSet ? callerLimitedTimeoutMs : attemptTimeoutMs;
  }

  async #run(metadata: GrpcMetadata): Promise<void> {
    const { signal } = this.#canceled;
    const { isIdempotent, requestStream, path } = this.#target;
    const attempt = (endpoint: ServiceEndpoint, gate: ConnectionGate) => this.#attempt(endpoint, gate, metadata);
    const { attemptTimeoutMs } = this.#context.policy;
    const suspectAfterMs = this.#isUnary && this.#timeoutMs > attemptTimeoutMs ? attemptTimeoutMs : undefined;
    const isStream = !this.#isUnary;
    for (let round = 1; ; round++) {
      const last = await this.#context.caller
        .run({ isRepeatable: isIdempotent && !requestStream, isStream, route: path, signal, suspectAfterMs, attempt })
        .catch((error: unknown) => this.#notSent(`failed to call ${this.#context.caller.service}: ${reasonOf(error)}`));
      if (!isUnconnected(last.end) || !metadata.getOptions().waitForReady || this.#context.isClosed()) {
        // Leave the promise chain, so that an exception in the application's callback is an uncaught exception.
        return process.nextTick(() => this.#deliver(last));
      }
      await backoff(systemTiming, round, signal);
    }
  }

  async #attempt(endpoint: ServiceEndpoint, gate: ConnectionGate, metadata: GrpcMetadata): Promise<GrpcAttempt> {
    const { signal } = this.#canceled;
    if (signal.aborted) return { end: "canceled", status: signal.reason };
    const { attemptTimeoutMs, connectTimeoutMs } = this.#context.policy;
    const instance = this.#context.acquire(endpoint);
    const startMs = systemClock.wallMs();
    this.#attempts += 1;
    this.#address = instance.address;
    const fail = (reason: string, end?: AttemptEnd): GrpcAttempt => {
      instance.release();
      return this.#notSent(
        `failed to connect to ${this.#context.caller.service} at ${instance.address}: ${reason}`,
        end,
      );
    };
    // The call is created only on an established connection, so a failure before that was certainly not sent.
    if (!instance.isReady) {
      const timeoutMs = Math.min(connectTimeoutMs, attemptTimeoutMs);
      // A connection that loses the race continues in the background and serves later calls.
      const lost = new Promise<true>((resolve) => gate.connecting(() => resolve(true)));
      try {
        const isInTime = await raceAbort(Promise.race([instance.connect(startMs + timeoutMs), lost]), signal);
        if (!isInTime) return fail(`no connection within ${timeoutMs} ms`, "connectTimeout");
      } catch (error) {
        return fail(reasonOf(error));
      }
    }
    let isAbandoned = false;
    const abandon = (): void => {
      isAbandoned = true;
      this.#child?.cancelWithStatus(grpcStatus.unavailable, "no response, and the instance's registration has expired");
    };
    if (signal.aborted || !gate.connected(abandon)) return fail("the attempt was canceled");
    const sent = await new Promise<GrpcAttempt>((end) =>
      this.#send(instance, metadata, startMs + this.#timeoutMs, end),
    );
    return isAbandoned && sent.end === "reset" ? { ...sent, end: "timeout" } : sent;
  }

  #send(instance: InstanceChannel, metadata: GrpcMetadata, timeoutAtMs: number, end: (of: GrpcAttempt) => void): void {
    const { path, host, deadlineMs, requestStream } = this.#target;
    const isUnary = this.#isUnary;
    const hasTimeout = timeoutAtMs < deadlineMs;
    const child = instance.createCall(path, hasTimeout ? timeoutAtMs : deadlineMs, host);
    this.#child = child;
    this.#lastChild = child;
    this.#address = instance.address;
    if (this.#credentials !== undefined) child.setCredentials(this.#credentials);
    // A unary response is held until its status arrives, because an instance can fail after sending the headers.
    let headers: GrpcMetadata | undefined;
    let message: Buffer | undefined;
    let hasMessage = false;
    /** Set once a stream is committed to this attempt. */
    let endStream: ((result: AttemptResult) => void) | undefined;
    child.start(metadata, {
      onReceiveMetadata: (received) => {
        headers = received;
        if (isUnary) return;
        const bodyEnd = new Promise<AttemptResult>((resolve) => {
          endStream = resolve;
        });
        end({ end: "success", bodyEnd });
        this.#listener?.onReceiveMetadata(received);
      },
      onReceiveMessage: (received) => {
        hasMessage = true;
        if (isUnary) message = received;
        else this.#listener?.onReceiveMessage(received);
      },
      onReceiveStatus: (status) => {
        instance.release();
        const last = this.#endOf(status, hasTimeout);
        const pushback = grpcPushback(status.code, status.metadata);
        if (endStream !== undefined) {
          endStream({ end: streamEndOf(last, hasMessage), pushback });
          return this.#finish(status);
        }
        this.#child = undefined;
        const isTruncated = isUnary && status.code === grpcStatus.ok && !hasMessage;
        end({ end: isTruncated ? "error" : last, pushback, status, headers, message, address: instance.address });
      },
    });
    if (this.#isReading) child.startRead();
    for (const [context, bytes] of requestStream ? this.#messages.splice(0) : this.#messages) {
      child.sendMessageWithContext(context, bytes);
    }
    if (this.#isHalfClosed) child.halfClose();
  }

  #endOf({ code, details }: GrpcStatus, hasTimeout: boolean): AttemptEnd {
    const { aborted } = this.#canceled.signal;
    if (code === grpcStatus.deadlineExceeded) return hasTimeout && !aborted ? "timeout" : "deadline";
    if (aborted) return "canceled";
    // Depending on timing, grpc-js reports a connection that breaks as UNAVAILABLE, CANCELLED or INTERNAL.
    const isReset =
      code === grpcStatus.unavailable ||
      (code === grpcStatus.canceled && details === "Call cancelled") ||
      (code === grpcStatus.internal && /^(Received RST_STREAM|Write error)/.test(details));
    return isReset ? "reset" : grpcVerdict(code) === "error" ? "error" : "success";
  }

  #notSent(details: string, end: AttemptEnd = "unreachable"): GrpcAttempt {
    const { aborted, reason } = this.#canceled.signal;
    if (!aborted) return { end, status: this.#status(grpcStatus.unavailable, details) };
    return { end: reason.code === grpcStatus.deadlineExceeded ? "deadline" : "canceled", status: reason };
  }

  #status(code: number, details: string): GrpcStatus {
    return { code, details, metadata: this.#context.createMetadata() };
  }

  #deliver({ status, headers, message, address }: GrpcAttempt): void {
    if (status === undefined) return;
    this.#address = address ?? this.#address;
    if (headers !== undefined) this.#listener?.onReceiveMetadata(headers);
    if (message !== undefined) this.#listener?.onReceiveMessage(message);
    this.#finish(status);
  }

  #finish(status: GrpcStatus): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#timer?.cancel();
    this.#scope?.runInAsyncScope(() =>
      requestChannel.publish({
        protocol: "grpc",
        service: this.#context.caller.service,
        method: this.#target.path,
        address: this.#address,
        attempts: this.#attempts,
        durationMs: systemClock.nowMs() - this.#startMs,
        status: status.code,
        error: undefined,
      }),
    );
    this.#listener?.onReceiveStatus(status);
  }
}

/**
 * Cancellation and a deadline are normal ends of a stream. A timeout without any message counts as an error, and only
 * repeated errors eject an instance.
 */
function streamEndOf(end: AttemptEnd, hasMessage: boolean): AttemptEnd {
  if (end === "deadline") return hasMessage ? "success" : "error";
  return end === "canceled" ? "success" : end;
}
