// Splits a stream's DATA payloads into length-prefixed gRPC messages. A message contained in a single payload is passed
// on without copying. Other messages are buffered, and the buffer grows with the bytes received, not with the declared
// length.

import { readUint32 } from "../../../lib/bytes/wire-get.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";

export interface MessageSink {
  /** Receives one message, not yet decompressed. `bytes` is never overwritten. Return false to stop parsing. */
  onMessage(isCompressed: boolean, bytes: Buffer, start: number, end: number): boolean;
}

/** The reason why a message could not be assembled. */
export type AssemblyFailure =
  | { readonly kind: "too-large"; readonly sizeBytes: number }
  | { readonly kind: "bad-flag"; readonly flag: number }
  | { readonly kind: "no-memory" };

export const messagePrefixBytes = 5;
/** Initial buffer size for a message that spans several DATA frames. */
const firstBufferBytes = 1024;

export class MessageAssembler {
  readonly #budget: MemoryBudget;
  readonly #maxMessageBytes: number;
  readonly #prefix = Buffer.alloc(messagePrefixBytes);
  #prefixBytes = 0;
  /** Buffer for the incomplete message. Its full capacity is charged to the budget. */
  #buffer: Buffer | undefined;
  #bufferedBytes = 0;
  #messageBytes = 0;
  #withdrawOffer: (() => void) | undefined;

  constructor(budget: MemoryBudget, maxMessageBytes: number) {
    this.#budget = budget;
    this.#maxMessageBytes = maxMessageBytes;
  }

  /** Whether a message has been partially received. */
  get isMidMessage(): boolean {
    return this.#prefixBytes > 0;
  }

  push(bytes: Buffer, start: number, end: number, sink: MessageSink): AssemblyFailure | undefined {
    let at = start;
    for (;;) {
      while (this.#prefixBytes < messagePrefixBytes) {
        if (at === end) return undefined;
        this.#prefix[this.#prefixBytes++] = bytes[at++]!;
        if (this.#prefixBytes < messagePrefixBytes) continue;
        const fault = this.#checkPrefix();
        if (fault !== undefined) return fault;
      }
      const wanted = this.#messageBytes - this.#bufferedBytes;
      const available = Math.min(wanted, end - at);
      if (this.#buffer === undefined && available === wanted) {
        this.#prefixBytes = 0;
        at += wanted;
        if (!sink.onMessage(this.#prefix[0] === 1, bytes, at - wanted, at)) return undefined;
        continue;
      }
      if (available === 0) return undefined;
      if (!this.#append(bytes, at, available)) return { kind: "no-memory" };
      at += available;
      if (available < wanted) return undefined;
      const message = this.#buffer!.subarray(0, this.#messageBytes);
      this.#prefixBytes = 0;
      this.release();
      if (!sink.onMessage(this.#prefix[0] === 1, message, 0, message.length)) return undefined;
    }
  }

  /** Lets other connections take the memory of the incomplete message, if any. `evict` must call {@link release}. */
  offerForEviction(evict: () => void): void {
    if (this.#buffer !== undefined) this.#withdrawOffer ??= this.#budget.offerForEviction(evict);
  }

  /** Discards the incomplete message and releases its memory. */
  release(): void {
    this.#withdrawOffer?.();
    this.#withdrawOffer = undefined;
    if (this.#buffer !== undefined) this.#budget.release(this.#buffer.length);
    this.#buffer = undefined;
    this.#bufferedBytes = 0;
  }

  #checkPrefix(): AssemblyFailure | undefined {
    const flag = this.#prefix[0]!;
    if (flag > 1) return { kind: "bad-flag", flag };
    this.#messageBytes = readUint32(this.#prefix, 1);
    if (this.#messageBytes > this.#maxMessageBytes) return { kind: "too-large", sizeBytes: this.#messageBytes };
    return undefined;
  }

  /**
   * Appends to the buffer, doubling it as needed up to the message length. Returns false if the budget is exhausted.
   */
  #append(bytes: Buffer, at: number, length: number): boolean {
    const needed = this.#bufferedBytes + length;
    const capacity = this.#buffer?.length ?? 0;
    if (needed > capacity) {
      const wanted = Math.min(this.#messageBytes, Math.max(needed, capacity * 2, firstBufferBytes));
      if (!this.#budget.tryReserve(wanted - capacity)) return false;
      const larger = Buffer.allocUnsafeSlow(wanted);
      this.#buffer?.copy(larger, 0, 0, this.#bufferedBytes);
      this.#buffer = larger;
    }
    bytes.copy(this.#buffer!, this.#bufferedBytes, at, at + length);
    this.#bufferedBytes = needed;
    return true;
  }
}
