// Sends the results of a pipeline's calls. Results that are ready together share a message, and large responses are sent
// in parts, round-robin. A response that has to wait is charged to the send quota and dropped by the same rules as one
// on its own stream, so that only its own call fails.
import { Status } from "nice-grpc-common";
import { queueMicrotask } from "../../../lib/async/microtask.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import { PipelineResult } from "../../../proto/gen/quoratepb/pipeline.ts";
import { DrainRate } from "../drain-rate.ts";
import type { EncodedMessage } from "./encoded-message.ts";
import type { GrpcStatus } from "./grpc-status.ts";
import { encodeResults, type ResultFields } from "./pipeline-codec.ts";
import type { CallEnvironment } from "./server-call.ts";

/** The maximum size of a part, and the size from which a message takes no more results. */
const partBytes = 32 * 1024;
/** Approximate size of a result without its message. */
const resultOverheadBytes = 16;

const fieldsOf = (result: Partial<PipelineResult>): Uint8Array =>
  PipelineResult.encode(PipelineResult.fromPartial(result)).finish();
const hasMore = fieldsOf({ hasMore: true });
const isRefused = fieldsOf({ isRefused: true });

const tooSlow: GrpcStatus = {
  code: Status.UNAVAILABLE,
  details: "failed to send the response: the client reads it too slowly, and other clients need the memory",
};

/** A response that is charged to the send quota. */
class HeldResult {
  readonly slot: number;
  readonly budget: MemoryBudget;
  readonly rate = new DrainRate();
  sentBytes = 0;
  leftBytes: number;
  /** The first sweep since the last part was sent. */
  stalledSinceMs: number | undefined;
  /** The unsent chunks, last first. A chunk stays charged until all of it is sent. */
  readonly #chunks: Uint8Array[];
  #sentOfNext = 0;

  constructor(slot: number, { chunks, sizeBytes }: EncodedMessage, budget: MemoryBudget) {
    this.slot = slot;
    this.budget = budget;
    this.leftBytes = sizeBytes;
    this.#chunks = chunks.toReversed();
  }

  nextPart(): ResultFields {
    const messageBytes = Math.min(this.leftBytes, partBytes);
    const message: Uint8Array[] = [];
    let finishedBytes = 0;
    for (let wanted = messageBytes; wanted > 0;) {
      const chunk = this.#chunks.at(-1)!;
      const piece = chunk.subarray(this.#sentOfNext, this.#sentOfNext + wanted);
      message.push(piece);
      wanted -= piece.length;
      this.#sentOfNext += piece.length;
      if (this.#sentOfNext < chunk.length) break;
      finishedBytes += this.#chunks.pop()!.length;
      this.#sentOfNext = 0;
    }
    this.sentBytes += messageBytes;
    this.leftBytes -= messageBytes;
    this.stalledSinceMs = undefined;
    this.budget.release(finishedBytes);
    return { slot: this.slot, fields: this.leftBytes > 0 ? hasMore : undefined, message, messageBytes };
  }

  /** Releases what has not been sent. */
  release(): void {
    this.budget.release(this.leftBytes + this.#sentOfNext);
  }
}

export interface ResultsHost {
  /** Sends an encoded PipelineResponse. Returns false if the next one must wait for {@link PipelineResults.onDrain}. */
  send(message: Uint8Array): boolean;
  /** Called when the last result of a call is about to be sent. */
  onAnswered(slot: number): void;
  /** Called when all results have been sent. */
  onIdle(): void;
}

export class PipelineResults {
  readonly #environment: CallEnvironment;
  readonly #host: ResultsHost;
  /**
   * Results that are not charged to the send quota, and go first: statuses, and less than two parts' worth of small
   * responses. A refusal is only its slot, because a member refuses calls when it has no memory for them.
   */
  readonly #ready: (ResultFields | number)[] = [];
  #readyBytes = 0;
  /** By slot, in the order in which they are served. */
  readonly #held = new Map<number, HeldResult>();
  #isBlocked = false;
  #isScheduled = false;
  #isFlushing = false;
  #isClosed = false;

  constructor(environment: CallEnvironment, host: ResultsHost) {
    this.#environment = environment;
    this.#host = host;
  }

  /** Returns false if the send quota is exhausted. */
  addResponse(slot: number, response: EncodedMessage): boolean {
    const { chunks: message, sizeBytes: messageBytes } = response;
    if (!this.#isBlocked && messageBytes <= partBytes && this.#readyBytes < partBytes) {
      this.#add({ slot, fields: undefined, message, messageBytes });
      return true;
    }
    const { sendQuota } = this.#environment;
    const budget = sendQuota.budgetFor(messageBytes);
    if (!sendQuota.take(budget, messageBytes)) return false;
    this.#held.set(slot, new HeldResult(slot, response, budget));
    this.#schedule();
    return true;
  }

  addStatus(slot: number, { code, details }: GrpcStatus): void {
    this.#add({ slot, fields: fieldsOf({ status: code, details }), message: [], messageBytes: 0 });
  }

  addRefusal(slot: number): void {
    this.#add(slot);
  }

  /** Replaces the rest of a waiting response, if there is one, with a status. */
  drop(slot: number, status: GrpcStatus): void {
    const held = this.#held.get(slot);
    if (held === undefined) return;
    this.#held.delete(slot);
    held.release();
    this.addStatus(slot, status);
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#flush();
  }

  /** Call about once a second. A client that reads nothing at all loses the whole stream after the stall timeout. */
  sweep(nowMs: number): void {
    const { sendQuota, limits } = this.#environment;
    for (const held of [...this.#held.values()]) {
      held.rate.sample(held.sentBytes, held.leftBytes);
      held.stalledSinceMs ??= nowMs;
      const isBlockingOthers = held.rate.isTooSlow && sendQuota.isContended(held.budget);
      if (isBlockingOthers) sendQuota.markSlow();
      const isStalled = nowMs - held.stalledSinceMs >= limits.congestedStallTimeoutMs;
      if (isBlockingOthers || (isStalled && sendQuota.isServerCongested(held.budget))) this.drop(held.slot, tooSlow);
    }
  }

  /** Discards all results. None may be added afterwards. */
  close(): void {
    this.#isClosed = true;
    this.#ready.length = 0;
    const held = [...this.#held.values()];
    this.#held.clear();
    for (const result of held) result.release();
  }

  #add(result: ResultFields | number): void {
    this.#ready.push(result);
    this.#readyBytes += sizeOf(result);
    if (this.#readyBytes >= partBytes) this.#flush();
    else this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#isBlocked) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  /** Releasing memory can start a read, and sending can report a drain, so this is reentered. */
  #flush(): void {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    while (!this.#isBlocked && (this.#ready.length > 0 || this.#held.size > 0)) {
      const message = encodeResults(this.#takeResults());
      this.#isBlocked = !this.#host.send(message);
    }
    this.#isFlushing = false;
    if (!this.#isClosed && this.#ready.length === 0 && this.#held.size === 0) this.#host.onIdle();
  }

  /** Takes the results of the next message. Held responses get a part of every message, so that they cannot starve. */
  #takeResults(): ResultFields[] {
    let count = 0;
    let readyBytes = 0;
    while (count < this.#ready.length && readyBytes < partBytes) readyBytes += sizeOf(this.#ready[count++]!);
    this.#readyBytes -= readyBytes;
    const results = this.#ready.splice(0, count).map((ready) => (typeof ready === "number" ? refusalOf(ready) : ready));
    for (let heldBytes = 0; this.#held.size > 0 && heldBytes < partBytes;) {
      const held = this.#held.values().next().value!;
      this.#held.delete(held.slot);
      const part = held.nextPart();
      if (held.leftBytes > 0) this.#held.set(held.slot, held);
      heldBytes += sizeOf(part);
      results.push(part);
    }
    for (const { slot, fields } of results) if (fields !== hasMore) this.#host.onAnswered(slot);
    return results;
  }
}

const refusalOf = (slot: number): ResultFields => ({ slot, fields: isRefused, message: [], messageBytes: 0 });

const sizeOf = (result: ResultFields | number): number =>
  resultOverheadBytes + (typeof result === "number" ? 0 : (result.fields?.length ?? 0) + result.messageBytes);
