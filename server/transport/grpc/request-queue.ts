// The request stream of a client-streaming or bidirectional call. The handler either iterates it or attaches a sink.
// Unread messages are buffered undecoded, bounded by the stream's flow-control window and the receive budget, which
// applies backpressure to the client.

import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { ConnectionInfo } from "../call-context.ts";
import type { GrpcStatus } from "./grpc-status.ts";
import { type CompressionQueue, encodingFailure } from "./message-compression.ts";
import { type MessageSink, type PushSource, pushTo } from "./push-source.ts";

/** The queue's view of its call. */
export interface RequestQueueHost {
  readonly receiveBudget: MemoryBudget;
  readonly maxMessageBytes: number;
  readonly compression: CompressionQueue;
  readonly connection: ConnectionInfo;
  /** The request's `grpc-encoding` header. */
  readonly encoding: string;
  decode(bytes: Buffer, start: number, end: number): unknown;
  /** Called when the handler consumes a message. `messageBytes` is its size as received, for flow control. */
  onTaken(messageBytes: number): void;
  /** Called when a message cannot be decompressed or decoded. Must end the call, which closes the queue. */
  onFailure(fault: GrpcStatus | { readonly undecodable: unknown }): void;
}

/** A pending `next()` call. */
interface Waiter {
  readonly resolve: (result: IteratorResult<unknown, undefined>) => void;
  readonly reject: (error: unknown) => void;
}

interface Entry {
  readonly bytes: Buffer;
  readonly isCompressed: boolean;
  next: Entry | undefined;
}

/** Fixed cost charged per buffered message, so that a flood of empty messages is also bounded. */
const entryOverheadBytes = 128;

export class RequestQueue implements AsyncIterableIterator<unknown>, PushSource<unknown> {
  readonly #host: RequestQueueHost;
  /** A linked list, because a window holds 50,000 empty messages, and `shift` copies an array of that length. */
  #first: Entry | undefined = undefined;
  #last: Entry | undefined = undefined;
  #heldBytes = 0;
  #waiters: Waiter[] = [];
  /** Set if the handler consumes messages in push mode. */
  #sink: MessageSink<unknown> | undefined = undefined;
  #isSinkReady = false;
  /** The message being decompressed. It stays charged to the budget until decompression finishes. */
  #compressed: Buffer | undefined = undefined;
  #isEnded = false;
  #failure: unknown = undefined;

  constructor(host: RequestQueueHost) {
    this.#host = host;
  }

  /** Whether no messages are buffered. */
  get isEmpty(): boolean {
    return this.#first === undefined && this.#compressed === undefined;
  }

  /** Adds a message. Returns false if the receive budget is exhausted. */
  push(isCompressed: boolean, bytes: Buffer, start: number, end: number): boolean {
    if (this.#isEnded) return true;
    if (this.#isWanted && !isCompressed && this.isEmpty) {
      this.#deliver(bytes, start, end, end - start);
      return true;
    }
    const cost = end - start + entryOverheadBytes;
    if (!this.#host.receiveBudget.tryReserve(cost)) return false;
    this.#heldBytes += cost;
    // Copy the message, so that it does not retain the whole socket read while buffered.
    const entry = { bytes: Buffer.from(bytes.subarray(start, end)), isCompressed, next: undefined };
    if (this.#last === undefined) this.#first = entry;
    else this.#last.next = entry;
    this.#last = entry;
    this.#serve();
    return true;
  }

  /** Marks the end of the request stream. */
  end(): void {
    this.#isEnded = true;
    this.#serve();
  }

  /** Discards buffered messages. Readers receive `error`, or the end of the stream if it is undefined. */
  close(error: unknown): void {
    this.#isEnded = true;
    this.#failure = error;
    this.#first = this.#last = undefined;
    this.#compressed = undefined;
    this.#host.receiveBudget.release(this.#heldBytes);
    this.#heldBytes = 0;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) {
      if (error === undefined) waiter.resolve({ done: true, value: undefined });
      else waiter.reject(error);
    }
    const sink = this.#sink;
    this.#sink = undefined;
    sink?.end(error);
  }

  [pushTo](sink: MessageSink<unknown>): void {
    this.#sink = sink;
    this.#isSinkReady = true;
    sink.onReady = () => {
      this.#isSinkReady = true;
      this.#serve();
    };
    this.#serve();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<unknown, undefined>> {
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject });
      this.#serve();
    });
  }

  /** Called when the handler stops iterating. Later messages are dropped. */
  return(): Promise<IteratorResult<unknown, undefined>> {
    this.close(undefined);
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Whether a reader is ready for the next message. */
  get #isWanted(): boolean {
    return this.#sink === undefined ? this.#waiters.length > 0 : this.#isSinkReady;
  }

  #serve(): void {
    while (this.#isWanted && this.#compressed === undefined) {
      const entry = this.#first;
      if (entry === undefined) {
        if (this.#isEnded) this.close(this.#failure);
        return;
      }
      this.#first = entry.next;
      if (this.#first === undefined) this.#last = undefined;
      if (entry.isCompressed) this.#decompress(entry.bytes);
      else {
        this.#release(entry.bytes);
        this.#deliver(entry.bytes, 0, entry.bytes.length, entry.bytes.length);
      }
    }
  }

  #release(bytes: Buffer): void {
    const cost = bytes.length + entryOverheadBytes;
    this.#heldBytes -= cost;
    this.#host.receiveBudget.release(cost);
  }

  /**
   * Decodes a message and delivers it to the sink or the first waiter. `receivedBytes` is its size before
   * decompression.
   */
  #deliver(bytes: Buffer, start: number, end: number, receivedBytes: number): void {
    let message: unknown;
    try {
      message = this.#host.decode(bytes, start, end);
    } catch (error) {
      this.#host.onFailure({ undecodable: error });
      return;
    }
    this.#host.onTaken(receivedBytes);
    if (this.#sink === undefined) this.#waiters.shift()!.resolve({ done: false, value: message });
    else {
      // Clear the flag first, because the sink may call `onReady` from within `write`.
      this.#isSinkReady = false;
      if (this.#sink.write(message)) this.#isSinkReady = true;
    }
  }

  #decompress(bytes: Buffer): void {
    const fault = encodingFailure(this.#host.encoding);
    if (fault !== undefined) {
      this.#host.onFailure(fault);
      return;
    }
    this.#compressed = bytes;
    const take = (): Buffer | undefined => this.#compressed;
    this.#host.compression.decompress(this.#host.connection, take, this.#host.maxMessageBytes, (result) => {
      // The call ended during decompression, and `close` has already notified the readers.
      if (this.#compressed === undefined) return;
      this.#compressed = undefined;
      this.#release(bytes);
      if (!Buffer.isBuffer(result)) {
        this.#host.onFailure(result);
        return;
      }
      this.#deliver(result, 0, result.length, bytes.length);
      this.#serve();
    });
  }
}
