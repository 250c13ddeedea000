// Time-slices the input of clients. When thousands of sockets are readable, Node.js serves all of them, repeatedly, before it
// runs a timer, and Raft messages wait behind them. A fleet that reconnects could thus cause an election, whose errors would
// make it reconnect again. Small reads beyond the slice therefore wait for a later iteration. So do all reads of a user that has a
// share, because a large one can hold hundreds of requests. Users take turns, and so do the connections of each.
//
// Short iterations also matter because libuv accepts only one connection per iteration. While connections arrive,
// deferred input therefore waits for up to another slice.

import { type Tenant, TenantQueue } from "../../../lib/collections/tenant-queue.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Clock } from "../../../lib/time/clock.ts";

export interface InputTarget {
  readonly tenant: Tenant;
  /**
   * Processes up to `maxBytes` of the chunks that were deferred, and passes each to {@link InputQueue.release} when it is done.
   * Returns whether more are left.
   */
  receiveDeferred(maxBytes: number): boolean;
}

/** Time budget for input in one event loop iteration. */
const turnMs = 4;
/** A slice is timed only after this many reads, so that a lone client rarely costs an extra iteration. */
const untimedReads = 16;
/** What a connection may process in one turn. Without a tenant, a larger chunk is never deferred. */
export const stepBytes = 4096;
const chunkOverheadBytes = 192;

/** A chunk counts twice, because a paused socket reads ahead by about as much. */
const memoryOf = (chunk: Uint8Array): number => 2 * chunk.length + chunkOverheadBytes;

export class InputQueue {
  readonly #clock: Clock;
  readonly #waiting = new TenantQueue<InputTarget>();
  readonly #pool: MemoryBudget;
  #reads = 0;
  /** The end of the current slice. It is set while a turn is scheduled. */
  #endMs: number | undefined;
  #hasAccepted = false;
  /** The end of the slice for accepting connections, once it has begun. */
  #acceptEndMs: number | undefined;

  /** @param pool Limits the deferred input. What does not fit is processed at once. */
  constructor(clock: Clock, pool: MemoryBudget) {
    this.#clock = clock;
    this.#pool = pool;
  }

  /** Whether input waits for a later iteration. */
  get isBacklogged(): boolean {
    return !this.#waiting.isEmpty;
  }

  /**
   * Returns whether `target` must keep the chunk until it is called back. If not, it must process its deferred chunks and
   * then this one.
   * @param isWaiting Whether the target already has deferred chunks.
   */
  defer(target: InputTarget, chunk: Uint8Array, isWaiting: boolean): boolean {
    const { tenant } = target;
    if (this.#waiting.isEmpty) {
      this.#reads += tenant === undefined ? 1 : Math.ceil((chunk.length * untimedReads) / stepBytes);
      if (this.#reads <= untimedReads) return false;
      const nowMs = this.#clock.nowMs();
      if (this.#endMs === undefined) this.#schedule(nowMs + turnMs);
      if (nowMs < this.#endMs!) return false;
    }
    if (tenant === undefined && chunk.length > stepBytes) return false;
    if (!this.#pool.tryReserve(memoryOf(chunk))) return false;
    if (!isWaiting) this.#waiting.push(tenant, target);
    return true;
  }

  /** Reports that a listener has accepted a connection, so more may be waiting. */
  onAccepted(): void {
    this.#hasAccepted = this.isBacklogged;
  }

  release(chunk: Uint8Array): void {
    this.#pool.release(memoryOf(chunk));
  }

  #schedule(endMs: number): void {
    this.#endMs = endMs;
    this.#clock.nextTurn(this.#onTurn);
  }

  readonly #onTurn = (): void => {
    const waiting = this.#waiting;
    const nowMs = this.#clock.nowMs();
    const endMs = nowMs + turnMs;
    const isAccepting = this.#hasAccepted && nowMs < (this.#acceptEndMs ??= endMs);
    this.#hasAccepted = false;
    if (isAccepting) {
      this.#clock.nextTurn(this.#onTurn);
      return;
    }
    this.#acceptEndMs = undefined;
    this.#endMs = undefined;
    this.#reads = 0;
    for (let target = waiting.shift(); target !== undefined; target = waiting.shift()) {
      if (target.receiveDeferred(stepBytes)) waiting.push(target.tenant, target);
      if (this.#clock.nowMs() >= endMs) break;
    }
    if (!waiting.isEmpty) this.#schedule(endMs);
  };
}
