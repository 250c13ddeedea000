// One call of a balanced gRPC channel. It implements the call interface of grpc-js, and makes each attempt on the
// ordinary channel of one instance.
import { AsyncResource } from "node:async_hooks";
import { monotonicMs, raceSignal } from "../../sdk/internal/abort.ts";
import { maxTimerMs, sleep } from "../../sdk/internal/sleep.ts";
import { requestChannel } from "../diagnostics.ts";
import { reasonOf } from "../errors.ts";
import { retryDelayMs } from "../internal/waiting.ts";
import type { Endpoint } from "./endpoint.ts";
import type { MethodTraits } from "./grpc-methods.ts";
import type { CallListener, GrpcCall, GrpcMetadata, GrpcStatus, InstanceChannel, WriteContext } from "./grpc-pool.ts";
import { grpcStatus, grpcVerdict } from "./outlier-detection.ts";
import type { Attempt, AttemptEnd, ServiceCaller } from "./service-caller.ts";

export interface CallContext {
  readonly caller: ServiceCaller;
  readonly attemptTimeoutMs: number;
  readonly isClosed: () => boolean;
  /** Returns the channel of an instance, which stays open until it is released. */
  readonly acquire: (endpoint: Endpoint) => InstanceChannel;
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
}

export class BalancedCall implements GrpcCall {
  readonly #context: CallContext;
  readonly #target: CallTarget;
  readonly #canceled = new AbortController();
  readonly #startMs = monotonicMs();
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
  #timer: NodeJS.Timeout | undefined;

  constructor(context: CallContext, target: CallTarget) {
    this.#context = context;
    this.#target = target;
  }

  start(metadata: GrpcMetadata, listener: CallListener): void {
    this.#listener = listener;
    const leftMs = this.#target.deadlineMs - Date.now();
    const expire = (): void => this.cancelWithStatus(grpcStatus.deadlineExceeded, "Deadline exceeded");
    if (leftMs <= 0) expire();
    else if (leftMs < maxTimerMs) this.#timer = setTimeout(expire, leftMs);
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

  async #run(metadata: GrpcMetadata): Promise<void> {
    const { signal } = this.#canceled;
    const { isIdempotent, requestStream } = this.#target;
    const attempt = (endpoint: Endpoint): Promise<GrpcAttempt> => this.#attempt(endpoint, metadata);
    for (let round = 1; ; round++) {
      const last = await this.#context.caller
        .run({ isRepeatable: isIdempotent && !requestStream, signal, attempt })
        .catch((error: unknown) => this.#notSent(`failed to call ${this.#context.caller.service}: ${reasonOf(error)}`));
      if (last.end !== "unreachable" || !metadata.getOptions().waitForReady || this.#context.isClosed()) {
        // Leave the promise chain, so that an exception in the application's callback is an uncaught exception.
        return process.nextTick(() => this.#deliver(last));
      }
      await sleep(retryDelayMs(round), signal);
    }
  }

  async #attempt(endpoint: Endpoint, metadata: GrpcMetadata): Promise<GrpcAttempt> {
    const { signal } = this.#canceled;
    if (signal.aborted) return { end: "canceled", status: signal.reason };
    const instance = this.#context.acquire(endpoint);
    const timeoutAtMs = Date.now() + this.#context.attemptTimeoutMs;
    this.#attempts += 1;
    this.#address = instance.address;
    try {
      // The call is created only on an established connection, so a failure before that was certainly not sent.
      if (!instance.isReady) await raceSignal(instance.connect(timeoutAtMs), signal);
      signal.throwIfAborted();
    } catch (error) {
      instance.release();
      return this.#notSent(
        `failed to connect to ${this.#context.caller.service} at ${instance.address}: ${reasonOf(error)}`,
      );
    }
    return new Promise((resolve) => this.#send(instance, metadata, timeoutAtMs, resolve));
  }

  #send(instance: InstanceChannel, metadata: GrpcMetadata, timeoutAtMs: number, end: (of: GrpcAttempt) => void): void {
    const { path, host, deadlineMs, requestStream, responseStream, isIdempotent } = this.#target;
    const isUnary = !requestStream && !responseStream;
    // A call that cannot be retried gains nothing from ending before the deadline that its caller chose.
    const hasTimeout = isUnary && timeoutAtMs < deadlineMs && (isIdempotent || deadlineMs === Number.POSITIVE_INFINITY);
    const child = instance.createCall(path, hasTimeout ? timeoutAtMs : deadlineMs, host);
    this.#child = child;
    this.#lastChild = child;
    if (this.#credentials !== undefined) child.setCredentials(this.#credentials);
    // A unary response is held until its status arrives, because an instance can fail after sending the headers.
    let headers: GrpcMetadata | undefined;
    let message: Buffer | undefined;
    let isCommitted = false;
    child.start(metadata, {
      onReceiveMetadata: (received) => {
        headers = received;
        if (isUnary) return;
        isCommitted = true;
        end({ end: "success" });
        this.#listener?.onReceiveMetadata(received);
      },
      onReceiveMessage: (received) => {
        if (isUnary) message = received;
        else this.#listener?.onReceiveMessage(received);
      },
      onReceiveStatus: (status) => {
        instance.release();
        if (isCommitted) return this.#finish(status);
        this.#child = undefined;
        end({ end: this.#endOf(status, hasTimeout), status, headers, message });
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

  #notSent(details: string): GrpcAttempt {
    const { aborted, reason } = this.#canceled.signal;
    if (!aborted) return { end: "unreachable", status: this.#status(grpcStatus.unavailable, details) };
    return { end: reason.code === grpcStatus.deadlineExceeded ? "deadline" : "canceled", status: reason };
  }

  #status(code: number, details: string): GrpcStatus {
    return { code, details, metadata: this.#context.createMetadata() };
  }

  #deliver({ status, headers, message }: GrpcAttempt): void {
    if (status === undefined) return;
    if (headers !== undefined) this.#listener?.onReceiveMetadata(headers);
    if (message !== undefined) this.#listener?.onReceiveMessage(message);
    this.#finish(status);
  }

  #finish(status: GrpcStatus): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    clearTimeout(this.#timer);
    this.#scope?.runInAsyncScope(() =>
      requestChannel.publish({
        protocol: "grpc",
        service: this.#context.caller.service,
        method: this.#target.path,
        address: this.#address,
        attempts: this.#attempts,
        durationMs: monotonicMs() - this.#startMs,
        status: status.code,
        error: undefined,
      }),
    );
    this.#listener?.onReceiveStatus(status);
  }
}
