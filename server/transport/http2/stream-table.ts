// Tracks a connection's open streams, its recently closed streams, and handlers that outlive their stream. All stream
// closures go through this class.

import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import { writeRstStream, writeWindowUpdate } from "../frame-writer.ts";
import { type ErrorCode, errorCode } from "../http2-constants.ts";
import { streamOverheadBytes } from "../limits.ts";
import { type AbortCause, H2Stream, type StreamHost } from "./h2-stream.ts";
import type { Sender } from "./sender.ts";

/** A connection's memory budgets for open streams and for their headers. */
export interface StreamBudgets {
  readonly streams: MemoryBudget;
  readonly headers: MemoryBudget;
}

export class StreamTable implements StreamHost {
  readonly sender: Sender;
  /** The highest stream ID that the client has used. */
  lastId = 0;
  /** Total number of streams opened on this connection. */
  openedCount = 0;
  /** Incremented about once a second. */
  sweepCount = 0;
  readonly #maxStreams: number;
  readonly #headersBudget: MemoryBudget;
  readonly #streamsBudget: MemoryBudget;
  readonly #onIdle: () => void;
  readonly #open = new Map<number, H2Stream>();
  readonly #closed = new ClosedStreams();
  /** Handlers still running for closed streams. They count against the stream limit until they finish. */
  #orphans = 0;

  /** @param onIdle Called whenever the number of open streams drops to zero. */
  constructor(sender: Sender, maxStreams: number, budgets: StreamBudgets, onIdle: () => void) {
    this.sender = sender;
    this.#maxStreams = maxStreams;
    this.#headersBudget = budgets.headers;
    this.#streamsBudget = budgets.streams;
    this.#onIdle = onIdle;
  }

  get openCount(): number {
    return this.#open.size;
  }

  get isFull(): boolean {
    return this.#open.size + this.#orphans >= this.#maxStreams;
  }

  get(id: number): H2Stream | undefined {
    return this.#open.get(id);
  }

  /** Returns how a stream was closed, or undefined if it was never opened or its record has been evicted. */
  closeReasonOf(id: number): CloseReason | undefined {
    return this.#closed.closeReasonOf(id);
  }

  values(): IterableIterator<H2Stream> {
    return this.#open.values();
  }

  /** Opens a stream, or returns undefined if a memory budget is exhausted. The caller updates {@link lastId}. */
  open(id: number, sendWindow: number, receiveWindow: number, headersBytes: number): H2Stream | undefined {
    if (!this.#streamsBudget.tryReserve(streamOverheadBytes)) return undefined;
    if (headersBytes > 0 && !this.#headersBudget.tryReserve(headersBytes)) {
      this.#streamsBudget.release(streamOverheadBytes);
      return undefined;
    }
    const stream = new H2Stream(id, this, sendWindow, receiveWindow);
    stream.headersBytes = headersBytes;
    stream.openedAtSweep = this.sweepCount;
    this.openedCount += 1;
    this.#open.set(id, stream);
    return stream;
  }

  /** Returns whether the stream has been open for at least two sweeps (one to two seconds). */
  isLongLived(stream: H2Stream): boolean {
    return this.sweepCount - stream.openedAtSweep >= 2;
  }

  /** Sends RST_STREAM and records that the server closed the stream. */
  reject(id: number, code: ErrorCode): void {
    this.#closed.add(id, "by-us");
    this.sendReset(id, code);
  }

  /** Sends RST_STREAM without recording the closure. */
  sendReset(id: number, code: ErrorCode): void {
    writeRstStream(this.sender.output, id, code);
    this.sender.scheduleFlush();
  }

  /** Called when END_STREAM is received. */
  onReceivedEnd(stream: H2Stream): void {
    stream.isReceiving = false;
    if (!stream.isSending) this.#remove(stream, "complete");
  }

  onSent(stream: H2Stream): void {
    if (!stream.isReceiving) {
      this.#remove(stream, "complete");
      // V8 replaces the table of a Map as entries come and go, and the discarded tables keep their streams alive until
      // the next full collection. Without this, most calls would be promoted to the old generation with their requests.
      stream.owner = undefined;
      return;
    }
    // The response finished before the request did. Ask the client to stop sending (RFC 9113 section 8.1).
    this.sendReset(stream.id, errorCode.noError);
    this.#remove(stream, "by-us");
  }

  reset(stream: H2Stream, code: ErrorCode): void {
    this.reject(stream.id, code);
    this.#remove(stream, undefined);
  }

  /** Resets the stream because of a stream error, and notifies its owner. */
  fail(stream: H2Stream, code: ErrorCode): void {
    this.reset(stream, code);
    stream.owner?.onAbort("protocol");
  }

  /** Closes the stream after the client sent RST_STREAM. */
  cancel(stream: H2Stream): void {
    this.#remove(stream, "reset-by-client");
    stream.owner?.onAbort("cancelled");
  }

  /** Aborts all streams when the connection closes. */
  abortAll(cause: AbortCause): void {
    for (const stream of [...this.#open.values()]) {
      this.#remove(stream, "by-us");
      stream.owner?.onAbort(cause);
    }
  }

  sendWindowUpdate(streamId: number, increment: number): void {
    writeWindowUpdate(this.sender.output, streamId, increment);
    this.sender.scheduleFlush();
  }

  onOrphanDone(stream: H2Stream): void {
    this.#orphans -= 1;
    this.#releaseMemory(stream);
  }

  #releaseMemory(stream: H2Stream): void {
    this.#streamsBudget.release(streamOverheadBytes);
    if (stream.headersBytes > 0) this.#headersBudget.release(stream.headersBytes);
  }

  #remove(stream: H2Stream, reason: CloseReason | undefined): void {
    this.#open.delete(stream.id);
    if (reason !== undefined) this.#closed.add(stream.id, reason);
    if (stream.isBusy) this.#orphans += 1;
    else this.#releaseMemory(stream);
    stream.close();
    if (this.#open.size === 0) this.#onIdle();
  }
}

// Records how the most recent streams were closed. This determines whether a frame on a closed stream was already in
// flight and can be ignored, or is a protocol error.

/** How a stream was closed. */
type CloseReason =
  /** The server closed the stream while the client could still send. Frames in flight are ignored. */
  | "by-us"
  /** The client sent RST_STREAM. */
  | "reset-by-client"
  /** Both sides sent END_STREAM. */
  | "complete";

const capacity = 128;

class ClosedStreams {
  /** A ring buffer that grows on demand, because a connection that only watches may never close a stream. */
  readonly #ids: number[] = [];
  readonly #reasons: CloseReason[] = [];
  #next = 0;

  add(streamId: number, reason: CloseReason): void {
    this.#ids[this.#next] = streamId;
    this.#reasons[this.#next] = reason;
    this.#next = (this.#next + 1) % capacity;
  }

  /** Returns undefined if the stream was never opened or its record has been evicted. */
  closeReasonOf(streamId: number): CloseReason | undefined {
    const slot = this.#ids.indexOf(streamId);
    return slot === -1 ? undefined : this.#reasons[slot];
  }
}
