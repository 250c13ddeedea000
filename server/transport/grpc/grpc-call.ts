// Base class of calls that own an HTTP/2 stream. This class sends headers, messages and trailers. Subclasses receive the
// request messages.

import { Status } from "nice-grpc-common";
import { putBytes, putUint32 } from "../../../lib/bytes/wire-put.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Timer } from "../../../lib/time/clock.ts";
import type { RequestMetadata } from "../call-context.ts";
import type { RequestHead } from "../hpack/request-head.ts";
import type { AbortCause, H2Stream, StreamOwner } from "../http2/h2-stream.ts";
import { errorCode } from "../http2-constants.ts";
import type { OutputBuffer } from "../output-buffer.ts";
import type { EncodedMessage } from "./encoded-message.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import { ackHeader, grpcRequestOf } from "./grpc-request.ts";
import { type CallAbortKind, encodeGrpcMessage, type GrpcStatus } from "./grpc-status.ts";
import { messagePrefixBytes } from "./message-assembler.ts";
import type { CompressionQueue } from "./message-compression.ts";
import type { RequestMetadataCache } from "./metadata.ts";
import { ResponsePump } from "./response-pump.ts";
import { type CallEnvironment, ok, ServerCall } from "./server-call.ts";

/** State shared by all streams on a connection. */
export interface StreamEnvironment extends CallEnvironment {
  readonly output: OutputBuffer;
  readonly requestMetadata: RequestMetadataCache;
  readonly receiveBudget: MemoryBudget;
  readonly compression: CompressionQueue;
}

const contentType = ["content-type", "application/grpc"] as const;
const ackFields = [contentType, [ackHeader, "supported"]] as const;

export abstract class GrpcCall extends ServerCall<StreamEnvironment> implements StreamOwner {
  readonly stream: H2Stream;
  readonly #head: RequestHead;
  #metadata: RequestMetadata | undefined = undefined;
  #hasSentHeaders = false;
  /** Set if the client has sent {@link ackHeader}. */
  #ackTimer: Timer | undefined = undefined;
  #pump: ResponsePump | undefined = undefined;

  constructor(environment: StreamEnvironment, stream: H2Stream, method: GrpcMethod, head: RequestHead) {
    super(environment, method);
    this.stream = stream;
    this.#head = head;
  }

  get metadata(): RequestMetadata {
    return (this.#metadata ??= this.environment.requestMetadata.of(this.#head.fields));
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
    this.abandon(cause === "protocol" ? "rejected" : cause);
  }

  onShutdown(): void {
    if (!this.isFinished && (this.method.requestStream || this.method.responseStream)) this.abortSignal("shutdown");
  }

  // ---- Running the handler

  /** Starts the timers. Returns false if the call was rejected. */
  begin(): boolean {
    const { timeoutMs, invalidTimeout, clientApiVersion, ackAfterMs } = grpcRequestOf(this.#head);
    this.environment.observer?.onStart?.(this.method, clientApiVersion);
    if (invalidTimeout !== undefined) {
      this.reject({ code: Status.INTERNAL, details: `malformed grpc-timeout: ${JSON.stringify(invalidTimeout)}` });
      return false;
    }
    this.stream.hasDeadline = timeoutMs !== undefined;
    if (timeoutMs !== undefined) this.startDeadline(timeoutMs);
    if (ackAfterMs !== undefined) this.#ackTimer = this.setTimer(ackAfterMs, () => this.#sendHeaders());
    return true;
  }

  protected override onResult(result: unknown): void {
    if (this.method.responseStream) {
      this.#pump = new ResponsePump(this);
      this.#pump.start(result);
    } else super.onResult(result);
  }

  protected onHandling(isHandling: boolean): void {
    if (isHandling) this.stream.isBusy = true;
    else this.stream.onHandlerDone();
  }

  protected onFinished(kind: CallAbortKind | undefined): void {
    this.#ackTimer?.cancel();
    this.releaseRequest(kind);
    if (kind !== undefined) this.#pump?.onCallFinished();
  }

  // ---- Sending

  /** Sends the response headers, unless they have been sent. */
  #sendHeaders(): void {
    if (this.#hasSentHeaders) return;
    this.#hasSentHeaders = true;
    if (this.#ackTimer === undefined) this.stream.sendGrpcHeaders();
    else this.stream.sendHeaders(200, ackFields, false);
  }

  /** Sends a message, preceded by the response headers if it is the first. */
  protected write({ chunks, sizeBytes, isCharged }: EncodedMessage): boolean {
    const { stream } = this;
    this.#sendHeaders();
    const start = stream.beginData(messagePrefixBytes + sizeBytes);
    if (start === -1) {
      const prefix = Buffer.allocUnsafe(messagePrefixBytes);
      putPrefix(prefix, 0, sizeBytes);
      return stream.send([prefix, ...chunks], isCharged);
    }
    const { bytes } = this.environment.output;
    putPrefix(bytes, start, sizeBytes);
    let at = start + messagePrefixBytes;
    for (const chunk of chunks) at = putBytes(bytes, at, chunk);
    stream.endData(start, at);
    return true;
  }

  /** Sends the status and half-closes the stream. */
  protected writeStatus(status: GrpcStatus, kind: CallAbortKind | undefined): void {
    if (kind !== undefined && this.stream.waitingBytes > 0) {
      // Reset the stream, because the trailers would be queued behind data that the client is not reading.
      this.stream.reset(errorCode.cancel);
      return;
    }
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
}

/** Writes the gRPC message prefix: the compressed flag and the message length. As in etcd, responses are not compressed. */
function putPrefix(bytes: Buffer, at: number, sizeBytes: number): void {
  bytes[at] = 0;
  putUint32(bytes, at + 1, sizeBytes);
}
