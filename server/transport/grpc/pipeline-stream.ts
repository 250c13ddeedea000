// Connects a Pipeline to its HTTP/2 stream. Requests are never paused: the slots bound what a client can have waiting.
import { Status } from "nice-grpc-common";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import { isProxied } from "../call-context.ts";
import type { RequestHead } from "../hpack/request-head.ts";
import type { H2Connection } from "../http2/h2-connection.ts";
import type { H2Stream } from "../http2/h2-stream.ts";
import { EncodedMessage } from "./encoded-message.ts";
import { GrpcCall, type StreamEnvironment } from "./grpc-call.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import type { CallAbortKind } from "./grpc-status.ts";
import { MessageAssembler, type MessageSink } from "./message-assembler.ts";
import { Pipeline } from "./pipeline.ts";
import { assemblyFailureStatus, noReceiveMemory, truncatedRequest } from "./request-errors.ts";
import { ok } from "./server-call.ts";

export const pipelineDefinition = {
  calls: {
    path: "/quoratepb.Pipeline/Calls",
    requestStream: true,
    responseStream: true,
    requestDeserialize: (bytes: Uint8Array) => bytes,
  },
} as const;

export interface PipelineEnvironment extends StreamEnvironment {
  readonly h2: Pick<H2Connection, "countRequests">;
  /** Accounts for open streams. */
  readonly streamsBudget: MemoryBudget;
  /** The connection's latest pipeline. It may have only one at a time, which bounds the memory that is not charged. */
  pipeline: Pipeline | undefined;
}

/** A request is a view of its message and keeps it alive, so a message may be no larger than a socket read. */
const maxMessageBytes = 64 * 1024;
/** With a lower `--max-concurrent-streams`, a stream that stays open would be missed by other calls. */
const minStreams = 16;

export class PipelineStream extends GrpcCall implements MessageSink {
  readonly #environment: PipelineEnvironment;
  readonly #assembler: MessageAssembler;
  #pipeline: Pipeline | undefined;

  /** @param receivePool The server's pool for incomplete messages. */
  constructor(
    environment: PipelineEnvironment,
    stream: H2Stream,
    method: GrpcMethod,
    head: RequestHead,
    receivePool: MemoryBudget,
  ) {
    super(environment, stream, method, head);
    this.#environment = environment;
    // Not the connection's budget: its large uploads could exhaust that, and all pipelined calls would fail.
    const share = environment.connection.account?.shareOf("receive_buffers");
    const budget = new MemoryBudget(maxMessageBytes, receivePool, maxMessageBytes).within(share);
    this.#assembler = new MessageAssembler(budget, maxMessageBytes);
  }

  start(methods: readonly GrpcMethod[]): void {
    const obstacle = this.#findObstacle();
    if (obstacle !== undefined) {
      this.reject({ code: Status.UNIMPLEMENTED, details: `failed to open a pipeline: ${obstacle}; use unary calls` });
      return;
    }
    this.#environment.pipeline = this.#pipeline = new Pipeline(this.#environment, {
      methods,
      callsBudget: this.#environment.streamsBudget,
      // Only one message waits at a time, so it needs no charge, which could fail.
      send: (message) =>
        !this.isFinished && this.sendMessage(new EncodedMessage([message], true)) && this.stream.waitingBytes === 0,
      end: (status) => (status === ok ? this.endResponses() : this.reject(status)),
    });
    this.#pipeline.start();
  }

  #findObstacle(): string | undefined {
    const { pipeline, limits } = this.#environment;
    if (pipeline?.isDone === false) return "the connection already has one";
    if (limits.maxStreams < minStreams) return `--max-concurrent-streams is below ${minStreams}`;
    // A proxy routes, limits and times out whole streams, so it must see each call.
    if (isProxied(this.metadata)) return "the call came through a proxy";
    return this.requestEncoding === "identity" ? undefined : "its messages cannot be compressed";
  }

  onData(bytes: Buffer, start: number, end: number, isLast: boolean): void {
    if (this.isFinished) return;
    this.stream.consumed(end - start);
    const fault = this.#assembler.push(bytes, start, end, this);
    if (fault !== undefined) this.reject(assemblyFailureStatus(fault, maxMessageBytes));
    else if (isLast) this.onEnd();
  }

  onMessage(isCompressed: boolean, bytes: Buffer, start: number, end: number): boolean {
    this.environment.observer?.onMessage?.(this.method, "received", end - start);
    if (isCompressed) this.reject(assemblyFailureStatus({ kind: "bad-flag", flag: 1 }, maxMessageBytes));
    else this.#environment.h2.countRequests(this.#pipeline!.receive(bytes.subarray(start, end)));
    return !this.isFinished;
  }

  onEnd(): void {
    if (this.#assembler.isMidMessage) this.reject(truncatedRequest);
    else this.#pipeline?.finish();
  }

  override onDrain(): void {
    this.#pipeline?.onDrain();
  }

  override onShutdown(): void {
    this.#pipeline?.finish();
  }

  onSweep(nowMs: number): void {
    if (this.#assembler.isMidMessage) this.#assembler.offerForEviction(() => this.reject(noReceiveMemory));
    this.#pipeline?.sweep(nowMs);
  }

  protected releaseRequest(kind: CallAbortKind | undefined): void {
    this.#assembler.release();
    this.#pipeline?.abort(kind ?? "cancelled");
  }
}
