// Base class of gRPC calls. A call owns its HTTP/2 stream and is also the context passed to the handler. This class
// sends headers, messages and trailers, and handles deadlines and cancellation. Subclasses receive the request
// messages.

import { Status } from "nice-grpc-common";
import { InvariantError } from "../../lib/assert.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import type { MemoryBudget } from "../../lib/memory-budget.ts";
import { queueMicrotask } from "../../lib/microtask.ts";
import { putBytes, putUint32 } from "../../lib/wire-put.ts";
import {
  type ConnectionInfo,
  type RequestMetadata,
  respondsLater,
  type TransportCallContext,
} from "../call-context.ts";
import type { RequestHead } from "../hpack/request-head.ts";
import type { AbortCause, H2Stream, StreamOwner } from "../http2/h2-stream.ts";
import { errorCode } from "../http2-constants.ts";
import type { TransportLimits } from "../limits.ts";
import type { OutputBuffer } from "../output-buffer.ts";
import type { ClientSendQuota } from "../send-quota.ts";
import type { CallObserver, ObservedCall } from "./call-observer.ts";
import type { EncodedMessage } from "./encoded-message.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import { grpcRequestOf } from "./grpc-request.ts";
import { CallAborted, type CallAbortKind, encodeGrpcMessage, type GrpcStatus, statusOfError } from "./grpc-status.ts";
import { messagePrefixBytes } from "./message-assembler.ts";
import type { CompressionQueue } from "./message-compression.ts";
import { metadataOf } from "./metadata.ts";
import { noReceiveMemory } from "./request-errors.ts";
import { ResponsePump } from "./response-pump.ts";

/** State shared by all calls on a connection. */
export interface CallEnvironment {
  readonly connection: ConnectionInfo;
  readonly sendQuota: ClientSendQuota;
  readonly limits: TransportLimits;
  readonly clock: Clock;
  readonly output: OutputBuffer;
  readonly receiveBudget: MemoryBudget;
  /** Accounts for requests whose handlers are running. */
  readonly requestBudget: MemoryBudget;
  readonly observer: CallObserver | undefined;
  readonly compression: CompressionQueue;
  /** Called when a handler throws an error that has no gRPC status. The client receives UNKNOWN. */
  readonly onError: (error: unknown, path: string) => void;
}

/** Smaller requests are not charged to the budget, because the stream limit already bounds their memory. */
const minCountedRequestBytes = 1024;

const ok: GrpcStatus = { code: Status.OK, details: "" };
const cancelled: GrpcStatus = { code: Status.CANCELLED, details: "" };
const unknownError: GrpcStatus = { code: Status.UNKNOWN, details: "Unknown server error occurred" };
const deadlineExceeded: GrpcStatus = { code: Status.DEADLINE_EXCEEDED, details: "context deadline exceeded" };
const contentType = ["content-type", "application/grpc"] as const;

export abstract class GrpcCall implements StreamOwner, TransportCallContext, ObservedCall {
  protected readonly environment: CallEnvironment;
  readonly stream: H2Stream;
  protected readonly method: GrpcMethod;
  /** The status has been sent, or the stream was aborted. */
  isFinished = false;
  user: string | undefined = undefined;
  request: unknown = undefined;
  requestBytes = 0;
  responseBytes = 0;
  deadlineMs: number | undefined = undefined;
  holdsContendedMemory: (() => boolean) | undefined = undefined;
  readonly #head: RequestHead;
  #metadata: RequestMetadata | undefined = undefined;
  readonly #startedAtMs: number;
  #deadlineTimer: Timer | undefined = undefined;
  #hasSentHeaders = false;
  #abortKind: CallAbortKind | undefined = undefined;
  #controller: AbortController | undefined = undefined;
  #pump: ResponsePump | undefined = undefined;
  /** Bytes charged to the request budget until the handler finishes. */
  #requestBytes = 0;

  constructor(environment: CallEnvironment, stream: H2Stream, method: GrpcMethod, head: RequestHead) {
    this.environment = environment;
    this.stream = stream;
    this.method = method;
    this.#head = head;
    this.#startedAtMs = environment.observer?.afterCall === undefined ? 0 : environment.clock.nowMs();
  }

  // ---- Call context

  get metadata(): RequestMetadata {
    return (this.#metadata ??= metadataOf(this.#head.fields));
  }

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

  // ---- Stream events

  abstract onData(bytes: Buffer, start: number, end: number, isLast: boolean): void;
  abstract onEnd(): void;
  abstract onSweep(nowMs: number): void;

  /** The request's `grpc-encoding` header. */
  protected get requestEncoding(): string {
    return grpcRequestOf(this.#head).encoding;
  }

  /** Releases buffered request data. `kind` is set if the call was aborted. */
  protected abstract releaseRequest(kind: CallAbortKind | undefined): void;

  onDrain(): void {
    this.#pump?.onDrain();
  }

  onAbort(cause: AbortCause): void {
    if (this.isFinished) return;
    const kind = cause === "protocol" ? "rejected" : cause;
    this.#finish(cancelled, kind);
    this.#abort(kind);
  }

  onShutdown(): void {
    if (!this.isFinished && (this.method.requestStream || this.method.responseStream)) this.#abort("shutdown");
  }

  // ---- Running the handler

  /** Starts the deadline timer. Returns false if the call was rejected. */
  begin(): boolean {
    const { timeoutMs, invalidTimeout, clientApiVersion } = grpcRequestOf(this.#head);
    this.environment.observer?.onStart?.(this.method, clientApiVersion);
    if (invalidTimeout !== undefined) {
      this.reject({ code: Status.INTERNAL, details: `malformed grpc-timeout: ${JSON.stringify(invalidTimeout)}` });
      return false;
    }
    if (timeoutMs === undefined) return true;
    const { clock } = this.environment;
    this.deadlineMs = clock.nowMs() + timeoutMs;
    this.#deadlineTimer = clock.setTimer(Math.ceil(timeoutMs), () => this.endEarly(deadlineExceeded, "deadline"));
    return true;
  }

  /**
   * Runs the handler and sends its result or error to the client.
   *
   * @param requestBytes Memory that the request occupies until the handler finishes.
   */
  protected runHandler(request: unknown, requestBytes: number): void {
    const { stream, method, environment } = this;
    if (requestBytes >= minCountedRequestBytes) {
      // A request that is estimated to exceed the whole budget runs alone. Otherwise no retry could ever succeed.
      const chargedBytes = Math.min(requestBytes, environment.requestBudget.maxBytes);
      if (!environment.requestBudget.tryReserve(chargedBytes)) {
        this.reject(noReceiveMemory);
        return;
      }
      this.#requestBytes = chargedBytes;
    }
    stream.isBusy = true;
    let result: unknown;
    try {
      result = method.handler(request, this);
    } catch (error) {
      this.fail(error);
      return;
    }
    this.#onResult(result);
  }

  /** Handles the handler's return value: a message, a promise of a message, or a stream of messages. */
  #onResult(result: unknown): void {
    if (this.method.responseStream) {
      this.#pump = new ResponsePump(this);
      this.#pump.start(result);
    } else if (result instanceof Promise) {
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
    if (!this.stream.isBusy) return;
    this.environment.observer?.afterHandler?.(this.method, status, this);
    if (this.isFinished) this.request = undefined;
    this.stream.onHandlerDone();
    this.environment.requestBudget.release(this.#requestBytes);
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
    if (this.stream.waitingBytes === 0) this.#end(status, kind);
    else {
      // Reset the stream, because the trailers would be queued behind data that the client is not reading.
      this.#finish(status, kind);
      this.stream.reset(errorCode.cancel);
    }
    this.#abort(kind);
  }

  /** Ends the call because it is invalid or exceeds a limit. */
  reject(status: GrpcStatus): void {
    this.endEarly(status, "rejected");
  }

  #abort(kind: CallAbortKind): void {
    // A call can be cancelled after it was aborted for shutdown. Its signal fires only once.
    this.#abortKind = kind;
    if (this.#controller !== undefined && !this.#controller.signal.aborted) {
      this.#controller.abort(new CallAborted(kind));
    }
  }

  // ---- Sending

  /** Sends a message, preceded by the response headers if it is the first. Returns false if sending failed the call. */
  sendMessage(response: unknown): boolean {
    const { stream, environment, method } = this;
    let encoded: EncodedMessage;
    try {
      encoded = method.serialize(response);
    } catch (error) {
      environment.onError(error, method.path);
      this.reject({ code: Status.INTERNAL, details: "grpc: error while marshaling the response" });
      return false;
    }
    const { chunks, sizeBytes } = encoded;
    const { maxSendMessageBytes } = environment.limits;
    if (sizeBytes > maxSendMessageBytes) {
      const details = `grpc: trying to send message larger than max (${sizeBytes} vs. ${maxSendMessageBytes})`;
      this.reject({ code: Status.RESOURCE_EXHAUSTED, details });
      return false;
    }
    if (!this.#hasSentHeaders) stream.sendGrpcHeaders();
    this.#hasSentHeaders = true;
    const start = stream.beginData(messagePrefixBytes + sizeBytes);
    if (start === -1) {
      const prefix = Buffer.allocUnsafe(messagePrefixBytes);
      putPrefix(prefix, 0, sizeBytes);
      if (!stream.send([prefix, ...chunks], encoded.isCharged)) {
        this.reject({
          code: Status.RESOURCE_EXHAUSTED,
          details: "too many responses waiting to be sent to this client",
        });
        return false;
      }
    } else {
      const { bytes } = environment.output;
      putPrefix(bytes, start, sizeBytes);
      let at = start + messagePrefixBytes;
      for (const chunk of chunks) at = putBytes(bytes, at, chunk);
      stream.endData(start, at);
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

  /** Sends the status and half-closes the stream. */
  #end(status: GrpcStatus, kind?: CallAbortKind): void {
    this.#finish(status, kind);
    if (this.#hasSentHeaders && status === ok) {
      this.stream.end("grpc-ok");
      return;
    }
    const fields: (readonly [string, string])[] = [["grpc-status", String(status.code)]];
    if (status.details !== "") fields.push(["grpc-message", encodeGrpcMessage(status.details)]);
    // A call without messages gets a Trailers-Only response.
    if (this.#hasSentHeaders) this.stream.end(fields);
    else this.stream.sendHeaders(200, [contentType, ...fields], true);
  }

  #finish(status: GrpcStatus, kind?: CallAbortKind): void {
    this.isFinished = true;
    this.#deadlineTimer?.cancel();
    this.releaseRequest(kind);
    if (kind !== undefined) this.#pump?.onCallFinished();
    const { observer, clock } = this.environment;
    observer?.afterCall?.(this.method, status, (clock.nowMs() - this.#startedAtMs) / 1000, this);
    // The request is no longer charged to the budget, and a slow client may keep this call alive.
    if (!this.stream.isBusy) this.request = undefined;
  }
}

/** Writes the gRPC message prefix: the compressed flag and the message length. As in etcd, responses are not compressed. */
function putPrefix(bytes: Buffer, at: number, sizeBytes: number): void {
  bytes[at] = 0;
  putUint32(bytes, at + 1, sizeBytes);
}

/**
 * Rethrows an invariant violation as an uncaught exception, so that it stops the process instead of failing one call.
 */
function stopProcess(error: InvariantError): void {
  queueMicrotask(() => {
    throw error;
  });
}
