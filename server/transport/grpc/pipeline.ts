// The server side of a pipeline: many unary calls that share one stream (proto/internal/quoratepb/pipeline.proto). Each
// is a ServerCall, so handlers and observers cannot tell it from a call with its own stream. This class does no I/O.
import { Status } from "nice-grpc-common";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import { PipelineResponse } from "../../../proto/gen/quoratepb/pipeline.ts";
import type { RequestMetadata } from "../call-context.ts";
import { streamOverheadBytes } from "../limits.ts";
import type { EncodedMessage } from "./encoded-message.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import type { CallAbortKind, GrpcStatus } from "./grpc-status.ts";
import { type CallFields, decodeRequest } from "./pipeline-codec.ts";
import { PipelineResults } from "./pipeline-results.ts";
import { undecodableRequest } from "./request-errors.ts";
import { type CallEnvironment, cancelled, ok, ServerCall } from "./server-call.ts";

/** Enough to fill a group commit, and few enough that one client's backlog waits in that client. */
const maxSlotCount = 1024;
/** Approximate memory of a header, without its text, as in RFC 9113 section 6.5.2. */
const headerOverheadBytes = 32;

export interface PipelineHost {
  /** The unary methods that can be called. */
  readonly methods: readonly GrpcMethod[];
  /** Accounts for calls and their metadata until their handlers have finished and their results have been sent. */
  readonly callsBudget: MemoryBudget;
  /** Sends an encoded PipelineResponse. Returns false if the next one must wait for {@link Pipeline.onDrain}. */
  send(message: Uint8Array): boolean;
  /** Ends the stream, after which the host calls {@link Pipeline.abort}. */
  end(status: GrpcStatus): void;
}

class PipelinedCall extends ServerCall {
  readonly metadata: RequestMetadata;
  readonly #slot: number;
  readonly #results: PipelineResults;
  readonly #onDone: () => void;
  /** What the call still waits for: its own end, the release of its slot, and its handler while that runs. */
  #pendingCount = 2;

  /** @param onDone Called once, when nothing refers to the call any more. */
  constructor(
    environment: CallEnvironment,
    method: GrpcMethod,
    slot: number,
    metadata: RequestMetadata,
    results: PipelineResults,
    onDone: () => void,
  ) {
    super(environment, method);
    this.metadata = metadata;
    this.#slot = slot;
    this.#results = results;
    this.#onDone = onDone;
  }

  start({ timeoutMs, message }: CallFields): void {
    this.environment.observer?.onStart?.(this.method, this.metadata.get("client-api-version"));
    if (timeoutMs > 0) this.startDeadline(timeoutMs);
    this.runRequest(message, 0, message.length);
  }

  cancel(): void {
    this.endEarly(cancelled, "cancelled");
  }

  protected write(message: EncodedMessage): boolean {
    return this.#results.addResponse(this.#slot, message);
  }

  protected writeStatus(status: GrpcStatus): void {
    if (status !== ok) this.#results.addStatus(this.#slot, status);
  }

  protected onHandling(isHandling: boolean): void {
    if (isHandling) this.#pendingCount++;
    else this.#countDown();
  }

  protected onFinished(): void {
    this.#countDown();
  }

  onSlotReleased(): void {
    this.#countDown();
  }

  #countDown(): void {
    if (--this.#pendingCount === 0) this.#onDone();
  }
}

export class Pipeline {
  readonly #environment: CallEnvironment;
  readonly #host: PipelineHost;
  readonly #results: PipelineResults;
  readonly #slotCount: number;
  /** A slot is in use until its last result has been sent, which bounds the results for a client that does not read. */
  readonly #slots: (PipelinedCall | "refused" | undefined)[] = [];
  #usedSlots = 0;
  /** Includes canceled calls whose handlers still run, so that canceling does not evade the limit. */
  #runningCalls = 0;
  #metadata: RequestMetadata = new Map();
  #callBytes = streamOverheadBytes;
  #state: "open" | "finishing" | "ended" = "open";

  constructor(environment: CallEnvironment, host: PipelineHost) {
    this.#environment = environment;
    this.#host = host;
    this.#slotCount = Math.min(maxSlotCount, Math.ceil(environment.limits.maxStreams / 2));
    this.#results = new PipelineResults(environment, {
      send: (message) => host.send(message),
      onAnswered: (slot) => this.#releaseSlot(slot),
      onIdle: () => this.#endIfFinished(),
    });
  }

  /** Whether the stream has ended and all handlers have finished. */
  get isDone(): boolean {
    return this.#state === "ended" && this.#runningCalls === 0;
  }

  /** Sends the settings. */
  start(): void {
    const settings = { slotCount: this.#slotCount, methods: this.#host.methods.map(({ path }) => path) };
    this.#host.send(PipelineResponse.encode({ settings, results: [], isLast: false }).finish());
  }

  /** Handles an encoded PipelineRequest, and returns the number of calls in it. */
  receive(message: Uint8Array): number {
    let request: ReturnType<typeof decodeRequest>;
    try {
      request = decodeRequest(message);
    } catch (error) {
      this.#host.end(undecodableRequest(error));
      return 0;
    }
    // Slots are released while calls start, so this is what bounds the work of one message.
    if (request.calls.length > this.#slotCount - this.#usedSlots) {
      this.#host.end({ code: Status.INTERNAL, details: "failed to start pipelined calls: they exceed the free slots" });
      return 0;
    }
    for (const slot of request.cancels) {
      const call = this.#slots[slot];
      if (call instanceof PipelinedCall && !call.isFinished) call.cancel();
      else this.#results.drop(slot, cancelled);
    }
    for (const call of request.calls) if (this.#state !== "ended") this.#startCall(call);
    return request.calls.length;
  }

  /** Refuses further calls, and ends the stream once the others have their results. */
  finish(): void {
    if (this.#state === "open") this.#state = "finishing";
    this.#endIfFinished();
  }

  /** Aborts all calls, because the stream has ended. */
  abort(kind: CallAbortKind): void {
    this.#state = "ended";
    for (const [slot, call] of this.#slots.entries()) {
      if (call instanceof PipelinedCall) call.abandon(kind);
      this.#releaseSlot(slot);
    }
    this.#results.close();
  }

  onDrain(): void {
    this.#results.onDrain();
  }

  /** Call about once a second. */
  sweep(nowMs: number): void {
    this.#results.sweep(nowMs);
  }

  #startCall(fields: CallFields): void {
    const { slot } = fields;
    const { methods, callsBudget } = this.#host;
    const method = methods[fields.method];
    if (method === undefined || slot >= this.#slotCount || this.#slots[slot] !== undefined) {
      const cause = method === undefined ? `method ${fields.method} is unknown` : `slot ${slot} is not available`;
      this.#host.end({ code: Status.INTERNAL, details: `failed to start a pipelined call: ${cause}` });
      return;
    }
    if (fields.metadata !== undefined) {
      this.#metadata = fields.metadata;
      this.#callBytes = streamOverheadBytes;
      for (const [name, value] of fields.metadata) this.#callBytes += headerOverheadBytes + name.length + value.length;
    }
    const callBytes = this.#callBytes;
    this.#usedSlots++;
    if (this.#state !== "open" || this.#runningCalls >= this.#slotCount || !callsBudget.tryReserve(callBytes)) {
      this.#slots[slot] = "refused";
      this.#results.addRefusal(slot);
      return;
    }
    this.#runningCalls++;
    const call = new PipelinedCall(this.#environment, method, slot, this.#metadata, this.#results, () => {
      this.#runningCalls--;
      callsBudget.release(callBytes);
    });
    this.#slots[slot] = call;
    call.start(fields);
  }

  #releaseSlot(slot: number): void {
    const call = this.#slots[slot];
    if (call === undefined) return;
    this.#slots[slot] = undefined;
    this.#usedSlots--;
    if (call !== "refused") call.onSlotReleased();
  }

  #endIfFinished(): void {
    if (this.#state !== "finishing" || this.#usedSlots > 0) return;
    this.#state = "ended";
    this.#host.send(PipelineResponse.encode({ settings: undefined, results: [], isLast: true }).finish());
    this.#host.end(ok);
  }
}
