// Base class of calls, whether they have their own HTTP/2 stream or share a pipeline. A call is also the context passed to
// its handler. This class runs the handler, applies the deadline and the request budget, and notifies the observer.

import { Status } from "nice-grpc-common";
import { InvariantError } from "../../../lib/assert.ts";
import { queueMicrotask } from "../../../lib/async/microtask.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import {
  type ConnectionInfo,
  type RequestMetadata,
  respondsLater,
  type TransportCallContext,
} from "../call-context.ts";
import type { TransportLimits } from "../limits.ts";
import type { ClientSendQuota, SendQuota } from "../send-quota.ts";
import type { CallObserver, ObservedCall } from "./call-observer.ts";
import type { CallTimers } from "./call-timers.ts";
import type { EncodedMessage } from "./encoded-message.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import { CallAborted, type CallAbortKind, type GrpcStatus, statusOfError } from "./grpc-status.ts";
import { noReceiveMemory, undecodableRequest } from "./request-errors.ts";

/** State shared by all calls on a connection. */
export interface CallEnvironment {
  readonly connection: ConnectionInfo;
  readonly sendQuota: SendQuota;
  readonly limits: TransportLimits;
  readonly clock: Clock;
  readonly timers: CallTimers;
  /** Accounts for requests whose handlers are running. */
  readonly requestBudget: MemoryBudget;
  readonly observer: CallObserver | undefined;
  /** Called when a handler throws an error that has no gRPC status. The client receives UNKNOWN. */
  readonly onError: (error: unknown, path: string) => void;
}

/** Smaller requests are not charged to the budget, because the stream limit already bounds their memory. */
const minCountedRequestBytes = 1024;

export const ok: GrpcStatus = { code: Status.OK, details: "" };
export const cancelled: GrpcStatus = { code: Status.CANCELLED, details: "" };
const unknownError: GrpcStatus = { code: Status.UNKNOWN, details: "Unknown server error occurred" };
const deadlineExceeded: GrpcStatus = { code: Status.DEADLINE_EXCEEDED, details: "context deadline exceeded" };

export abstract class ServerCall<Environment extends CallEnvironment = CallEnvironment>
  implements TransportCallContext, ObservedCall
{
  protected readonly environment: Environment;
  protected readonly method: GrpcMethod;
  /** The status has been sent, or the call was aborted. */
  isFinished = false;
  user: string | undefined = undefined;
  request: unknown = undefined;
  requestBytes = 0;
  responseBytes = 0;
  deadlineMs: number | undefined = undefined;
  holdsContendedMemory: (() => boolean) | undefined = undefined;
  readonly #startedAtMs: number;
  #deadlineTimer: Timer | undefined = undefined;
  #abortKind: CallAbortKind | undefined = undefined;
  #controller: AbortController | undefined = undefined;
  #isHandling = false;
  /** Bytes charged to the request budget until the handler finishes. */
  #requestBytes = 0;

  constructor(environment: Environment, method: GrpcMethod) {
    this.environment = environment;
    this.method = method;
    this.#startedAtMs = environment.clock.nowMs();
  }

  /** Sends a response message. Returns false if the send quota is exhausted. */
  protected abstract write(message: EncodedMessage): boolean;
  /** Sends the status. `kind` is set if the call was aborted. */
  protected abstract writeStatus(status: GrpcStatus, kind: CallAbortKind | undefined): void;
  /** Called once when the call finishes, before its status is sent. `kind` is set if the call was aborted. */
  protected abstract onFinished(kind: CallAbortKind | undefined): void;
  /** Called before the handler starts and after it has finished, which may be after the call has. */
  protected abstract onHandling(isHandling: boolean): void;

  // ---- Call context

  abstract get metadata(): RequestMetadata;

  get peer(): string {
    return this.environment.connection.peer;
  }

  get connection(): ConnectionInfo {
    return this.environment.connection;
  }

  get sendQuota(): ClientSendQuota {
    return this.environment.sendQuota;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#abortKind !== undefined) this.#controller.abort(new CallAborted(this.#abortKind));
    }
    return this.#controller.signal;
  }

  abort(reason: Error): void {
    if (!this.signal.aborted) this.#controller!.abort(reason);
  }

  // ---- Running the handler

  protected startDeadline(timeoutMs: number): void {
    this.deadlineMs = this.#startedAtMs + timeoutMs;
    this.#deadlineTimer = this.setTimer(timeoutMs, () => this.endEarly(deadlineExceeded, "deadline"));
  }

  /** Sets a timer that counts from the start of the call. */
  protected setTimer(delayMs: number, callback: () => void): Timer {
    return this.environment.timers.set(this.#startedAtMs, delayMs, callback);
  }

  /** Decodes the call's only request message and runs the handler. */
  protected runRequest(bytes: Buffer, start: number, end: number): void {
    this.environment.observer?.onMessage?.(this.method, "received", end - start);
    let request: unknown;
    try {
      request = this.method.decode(bytes, start, end);
    } catch (error) {
      this.reject(undecodableRequest(error));
      return;
    }
    this.request = request;
    this.requestBytes = end - start;
    this.runHandler(request, end - start + (this.method.decodedBytes?.(request) ?? 0));
  }

  /**
   * Runs the handler and sends its result or error to the client.
   *
   * @param requestBytes Memory that the request occupies until the handler finishes.
   */
  protected runHandler(request: unknown, requestBytes: number): void {
    const { method, environment } = this;
    if (requestBytes >= minCountedRequestBytes) {
      // A request that is estimated to exceed the whole budget runs alone. Otherwise no retry could ever succeed.
      const chargedBytes = Math.min(requestBytes, environment.requestBudget.maxBytes);
      if (!environment.requestBudget.tryReserve(chargedBytes)) {
        this.reject(noReceiveMemory);
        return;
      }
      this.#requestBytes = chargedBytes;
    }
    this.#isHandling = true;
    this.onHandling(true);
    let result: unknown;
    try {
      result = method.handler(request, this);
    } catch (error) {
      this.fail(error);
      return;
    }
    this.onResult(result);
  }

  /** Handles the handler's return value: a message, or a promise of a message. */
  protected onResult(result: unknown): void {
    if (result instanceof Promise) {
      result.then(
        (response) => this.respond(response),
        (error: unknown) => this.fail(error),
      );
    } else if (result !== respondsLater) this.respond(result);
  }

  respond(response: unknown): void {
    this.handlerDone();
    if (this.isFinished) return;
    if (response === undefined || response === null) {
      this.#failWith(new Error(`handler for ${this.method.path} returned no message`));
    } else if (this.sendMessage(response)) this.#end(ok);
  }

  fail(error: unknown): void {
    this.handlerDone(statusOfError(error, this.#abortKind) ?? unknownError);
    if (!this.isFinished) this.#failWith(error);
  }

  /** Marks the handler as finished and releases the request's memory. Idempotent. */
  handlerDone(status = this.method.responseStream && this.isFinished ? cancelled : ok): void {
    if (!this.#isHandling) return;
    this.environment.observer?.afterHandler?.(this.method, status, this);
    if (this.isFinished) this.request = undefined;
    this.#isHandling = false;
    this.onHandling(false);
    if (this.#requestBytes > 0) this.environment.requestBudget.release(this.#requestBytes);
    this.#requestBytes = 0;
  }

  /** Ends the response stream with status OK. */
  endResponses(): void {
    this.handlerDone();
    if (!this.isFinished) this.#end(ok);
  }

  /** Ends the call with `status` and aborts the handler's signal, whether or not the handler has started. */
  protected endEarly(status: GrpcStatus, kind: CallAbortKind): void {
    if (this.isFinished) return;
    this.#end(status, kind);
    this.abortSignal(kind);
  }

  /** Ends the call because it is invalid or exceeds a limit. */
  reject(status: GrpcStatus): void {
    this.endEarly(status, "rejected");
  }

  /** Ends the call without a status, because its client can no longer receive one. */
  abandon(kind: CallAbortKind): void {
    if (this.isFinished) return;
    this.#finish(cancelled, kind);
    this.abortSignal(kind);
  }

  protected abortSignal(kind: CallAbortKind): void {
    // A call can be cancelled after it was aborted for shutdown. Its signal fires only once.
    this.#abortKind = kind;
    if (this.#controller !== undefined && !this.#controller.signal.aborted) {
      this.#controller.abort(new CallAborted(kind));
    }
  }

  // ---- Sending

  /** Sends a message. Returns false if sending failed the call. */
  sendMessage(response: unknown): boolean {
    const { environment, method } = this;
    let encoded: EncodedMessage;
    try {
      encoded = method.serialize(response);
    } catch (error) {
      environment.onError(error, method.path);
      this.reject({ code: Status.INTERNAL, details: "grpc: error while marshaling the response" });
      return false;
    }
    const { sizeBytes } = encoded;
    const { maxSendMessageBytes } = environment.limits;
    if (sizeBytes > maxSendMessageBytes) {
      const details = `grpc: trying to send message larger than max (${sizeBytes} vs. ${maxSendMessageBytes})`;
      this.reject({ code: Status.RESOURCE_EXHAUSTED, details });
      return false;
    }
    if (!this.write(encoded)) {
      this.reject({ code: Status.RESOURCE_EXHAUSTED, details: "too many responses waiting to be sent to this client" });
      return false;
    }
    this.responseBytes += sizeBytes;
    environment.observer?.onMessage?.(this.method, "sent", sizeBytes);
    return true;
  }

  // ---- Finishing

  #failWith(error: unknown): void {
    let status = statusOfError(error, this.#abortKind);
    if (status === undefined) {
      this.environment.onError(error, this.method.path);
      status = unknownError;
      if (error instanceof InvariantError) stopProcess(error);
    }
    this.#end(status);
  }

  #end(status: GrpcStatus, kind?: CallAbortKind): void {
    this.#finish(status, kind);
    this.writeStatus(status, kind);
  }

  #finish(status: GrpcStatus, kind?: CallAbortKind): void {
    this.isFinished = true;
    this.#deadlineTimer?.cancel();
    this.onFinished(kind);
    const { observer, clock } = this.environment;
    observer?.afterCall?.(this.method, status, (clock.nowMs() - this.#startedAtMs) / 1000, this);
    // The request is no longer charged to the budget, and a slow client may keep this call alive.
    if (!this.#isHandling) this.request = undefined;
  }
}

/**
 * Rethrows an invariant violation as an uncaught exception, so that it stops the process instead of failing one call.
 */
function stopProcess(error: InvariantError): void {
  queueMicrotask(() => {
    throw error;
  });
}
