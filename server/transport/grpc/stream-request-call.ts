// Client-streaming and bidirectional calls. The handler starts as soon as the request headers arrive. The flow-control
// window is replenished only as the handler consumes messages.

import type { RequestHead } from "../hpack/request-head.ts";
import type { H2Stream } from "../http2/h2-stream.ts";
import { GrpcCall, type StreamEnvironment } from "./grpc-call.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import { CallAborted, type CallAbortKind } from "./grpc-status.ts";
import { MessageAssembler, type MessageSink, messagePrefixBytes } from "./message-assembler.ts";
import { assemblyFailureStatus, noReceiveMemory, truncatedRequest, undecodableRequest } from "./request-errors.ts";
import { RequestQueue } from "./request-queue.ts";

export class StreamRequestCall extends GrpcCall implements MessageSink {
  readonly #assembler: MessageAssembler;
  readonly #queue: RequestQueue;
  /** Bytes received but not yet returned to the flow-control window. */
  #heldBytes = 0;

  constructor(environment: StreamEnvironment, stream: H2Stream, method: GrpcMethod, head: RequestHead) {
    super(environment, stream, method, head);
    const { receiveBudget, limits, observer, compression } = environment;
    this.#assembler = new MessageAssembler(receiveBudget, limits.maxReceiveMessageBytes);
    this.#queue = new RequestQueue({
      receiveBudget,
      compression,
      connection: environment.connection,
      maxMessageBytes: limits.maxReceiveMessageBytes,
      encoding: this.requestEncoding,
      decode: (bytes, start, end) => {
        observer?.onMessage?.(method, "received", end - start);
        return method.decode(bytes, start, end);
      },
      onTaken: (messageBytes) => this.#onTaken(messageBytes),
      onFailure: (fault) => this.reject("undecodable" in fault ? undecodableRequest(fault.undecodable) : fault),
    });
  }

  /** Runs the handler with the request queue as its argument. */
  start(): void {
    // The queue charges each buffered message to the budget itself.
    this.runHandler(this.#queue, 0);
  }

  onData(bytes: Buffer, start: number, end: number, isLast: boolean): void {
    if (this.isFinished) return;
    this.#heldBytes += end - start;
    const fault = this.#assembler.push(bytes, start, end, this);
    if (fault !== undefined) {
      this.reject(assemblyFailureStatus(fault, this.environment.limits.maxReceiveMessageBytes));
    } else if (isLast) this.onEnd();
    else this.#replenishWindow();
  }

  onMessage(isCompressed: boolean, bytes: Buffer, start: number, end: number): boolean {
    if (!this.#queue.push(isCompressed, bytes, start, end)) this.reject(noReceiveMemory);
    return !this.isFinished;
  }

  onEnd(): void {
    if (this.isFinished) return;
    if (this.#assembler.isMidMessage) this.reject(truncatedRequest);
    else this.#queue.end();
  }

  onSweep(): void {
    // Request streams have no idle timeout, but a slow upload must not keep memory from other clients.
    if (this.#assembler.isMidMessage) this.#assembler.offerForEviction(() => this.reject(noReceiveMemory));
  }

  protected releaseRequest(kind: CallAbortKind | undefined): void {
    this.#assembler.release();
    this.#queue.close(kind === undefined ? undefined : new CallAborted(kind));
  }

  #onTaken(messageBytes: number): void {
    const bytes = messageBytes + messagePrefixBytes;
    this.#heldBytes -= bytes;
    this.stream.consumed(bytes);
    this.#replenishWindow();
  }

  /**
   * Returns all received bytes to the window once the queue is empty. They then belong to a single incomplete message,
   * which may be larger than the window and would otherwise never complete.
   */
  #replenishWindow(): void {
    if (!this.#queue.isEmpty) return;
    this.stream.consumed(this.#heldBytes);
    this.#heldBytes = 0;
  }
}
