// Time-slices the input of clients. When thousands of sockets are readable, Node.js serves all of them, repeatedly, before it
// runs a timer, and Raft messages wait behind them. A fleet that reconnects could thus cause an election, whose errors would
// make it reconnect again. Small reads beyond the slice therefore wait for a later iteration, in FIFO order.
//
// Short iterations also matter because libuv accepts only one connection per iteration.
import type { Clock } from "../../lib/clock.ts";

export interface InputTarget {
  /** Processes the chunks that were deferred, and passes each to {@link InputQueue.release}. */
  receiveDeferred(): void;
}

/** Time budget for input in one event loop iteration. */
const turnMs = 4;
/** A slice is timed only after this many reads, so that a lone client rarely costs an extra iteration. */
const untimedReads = 16;
/** Larger chunks are never deferred. Each connection limits those by itself. */
const maxChunkBytes = 4096;
const chunkOverheadBytes = 192;
const maxDeferredBytes = 4 * 1024 * 1024;

export class InputQueue {
  readonly #clock: Clock;
  #waiting: InputTarget[] = [];
  #deferredBytes = 0;
  #reads = 0;
  /** The end of the current slice. It is set while a turn is scheduled. */
  #endMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether input waits for a later iteration. */
  get isBacklogged(): boolean {
    return this.#waiting.length > 0;
  }

  /**
   * Returns whether `target` must keep the chunk until it is called back. If not, it must process its deferred chunks and
   * then this one.
   * @param isWaiting Whether the target already has deferred chunks.
   */
  defer(target: InputTarget, chunk: Uint8Array, isWaiting: boolean): boolean {
    if (this.#waiting.length === 0) {
      if (++this.#reads <= untimedReads) return false;
      const nowMs = this.#clock.nowMs();
      if (this.#endMs === undefined) this.#schedule(nowMs + turnMs);
      if (nowMs < this.#endMs!) return false;
    }
    if (chunk.length > maxChunkBytes || this.#deferredBytes >= maxDeferredBytes) return false;
    this.#deferredBytes += chunk.length + chunkOverheadBytes;
    if (!isWaiting) this.#waiting.push(target);
    return true;
  }

  release(chunk: Uint8Array): void {
    this.#deferredBytes -= chunk.length + chunkOverheadBytes;
  }

  #schedule(endMs: number): void {
    this.#endMs = endMs;
    this.#clock.nextTurn(this.#onTurn);
  }

  readonly #onTurn = (): void => {
    const waiting = this.#waiting;
    const endMs = this.#clock.nowMs() + turnMs;
    this.#endMs = undefined;
    this.#reads = 0;
    let count = 0;
    while (count < waiting.length && (count === 0 || this.#clock.nowMs() < endMs)) waiting[count++]!.receiveDeferred();
    this.#waiting = waiting.slice(count);
    if (this.#waiting.length > 0) this.#schedule(endMs);
  };
}
