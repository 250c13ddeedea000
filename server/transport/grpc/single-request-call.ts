// Unary and server-streaming calls, which take exactly one request message. The handler starts when the client
// half-closes the stream. Usually the message and END_STREAM arrive in one DATA frame, and nothing is copied.
import { Status } from "nice-grpc-common";
import { readUint32 } from "../../../lib/bytes/wire-get.ts";
import { GrpcCall } from "./grpc-call.ts";
import type { GrpcStatus } from "./grpc-status.ts";
import { MessageAssembler, type MessageSink, messagePrefixBytes } from "./message-assembler.ts";
import { encodingFailure } from "./message-compression.ts";
import {
  assemblyFailureStatus,
  missingRequest,
  noReceiveMemory,
  secondRequest,
  truncatedRequest,
} from "./request-errors.ts";

export class SingleRequestCall extends GrpcCall implements MessageSink {
  #assembler: MessageAssembler | undefined = undefined;
  /** The request message, buffered until the client half-closes the stream. Charged to the receive budget. */
  #held: Buffer | undefined = undefined;
  #isHeldCompressed = false;
  #hasRun = false;
  #waitingSinceMs: number | undefined = undefined;
  #withdrawOffer: (() => void) | undefined = undefined;

  get isWaitingForRequest(): boolean {
    return !this.#hasRun && !this.isFinished;
  }

  onData(bytes: Buffer, start: number, end: number, isLast: boolean): void {
    const length = end - start;
    // Replenish the window immediately: at most one message is buffered, bounded by the size limit and the budget.
    if (!isLast) this.stream.consumed(length);
    if (this.isFinished) return;
    const isComplete =
      isLast &&
      this.#assembler === undefined &&
      length >= messagePrefixBytes &&
      bytes[start] === 0 &&
      readUint32(bytes, start + 1) === length - messagePrefixBytes &&
      length - messagePrefixBytes <= this.environment.limits.maxReceiveMessageBytes;
    if (isComplete) {
      this.#run(bytes, start + messagePrefixBytes, end);
      return;
    }
    const { receiveBudget, limits } = this.environment;
    this.#assembler ??= new MessageAssembler(receiveBudget, limits.maxReceiveMessageBytes);
    const fault = this.#assembler.push(bytes, start, end, this);
    if (fault !== undefined) this.reject(assemblyFailureStatus(fault, limits.maxReceiveMessageBytes));
    else if (isLast) this.onEnd();
  }

  onMessage(isCompressed: boolean, bytes: Buffer, start: number, end: number): boolean {
    if (this.#held !== undefined) {
      this.reject(secondRequest);
      return false;
    }
    if (!this.environment.receiveBudget.tryReserve(end - start)) {
      this.reject(noReceiveMemory);
      return false;
    }
    // Copy a message that is part of a larger buffer, so that it does not retain that buffer.
    this.#held = end - start === bytes.buffer.byteLength ? bytes : Buffer.from(bytes.subarray(start, end));
    this.#isHeldCompressed = isCompressed;
    return true;
  }

  onEnd(): void {
    if (this.isFinished) return;
    if (this.#assembler?.isMidMessage === true) this.reject(truncatedRequest);
    else if (this.#held === undefined) this.reject(missingRequest);
    else if (this.#isHeldCompressed) this.#runCompressed();
    else {
      const message = this.#held;
      this.#release();
      this.#run(message, 0, message.length);
    }
  }

  onSweep(nowMs: number): void {
    if (this.#hasRun || this.isFinished) return;
    this.#waitingSinceMs ??= nowMs;
    // A slow upload must not keep memory from other clients.
    if (this.#assembler !== undefined) {
      this.#withdrawOffer ??= this.environment.receiveBudget.offerForEviction(() => this.reject(noReceiveMemory));
    }
    const { requestTimeoutMs } = this.environment.limits;
    if (nowMs - this.#waitingSinceMs < requestTimeoutMs) return;
    const status: GrpcStatus = {
      code: Status.DEADLINE_EXCEEDED,
      details: `timed out after ${requestTimeoutMs} ms waiting for the request message`,
    };
    this.reject(status);
  }

  protected releaseRequest(): void {
    this.#release();
  }

  #release(): void {
    this.#withdrawOffer?.();
    this.#assembler?.release();
    if (this.#held !== undefined) this.environment.receiveBudget.release(this.#held.length);
    this.#held = undefined;
  }

  #runCompressed(): void {
    const fault = encodingFailure(this.requestEncoding);
    if (fault !== undefined) {
      this.reject(fault);
      return;
    }
    this.#hasRun = true;
    const { compression, limits } = this.environment;
    const take = (): Buffer | undefined => this.#held;
    compression.decompress(this.connection, take, limits.maxReceiveMessageBytes, (result) => {
      if (this.isFinished) return;
      this.#release();
      if (Buffer.isBuffer(result)) this.#run(result, 0, result.length);
      else this.reject(result);
    });
  }

  #run(bytes: Buffer, start: number, end: number): void {
    this.#hasRun = true;
    this.runRequest(bytes, start, end);
  }
}
