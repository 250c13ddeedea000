// The clock of a test server. It follows real time, stops while the server is paused, and can be advanced by a test.
//
// It never runs far past a due timer, which hides event loop stalls (common on CI machines). Otherwise the member would
// detect the stall and extend its leases, and a lease would survive advancing the clock by its TTL.

import type { Clock, Timer } from "../lib/clock.ts";
import { Heap } from "../lib/heap.ts";
import { nextTurn } from "../lib/sleep.ts";
import { systemClock } from "../lib/system-clock.ts";

interface PendingTimer {
  readonly callback: () => void;
}

/** Maximum lateness of a timer. A member treats twice this delay as a stall. */
const maxLateMs = 100;
/** Minimum step of `advance`. Timers may fire this late, but long durations need fewer steps. */
const stepMsMin = 50;
/** Minimum timer delay. With zero, a timer that reschedules itself would fire in an endless loop. */
const delayMsMin = 1;

export class MemberClock implements Clock {
  readonly #system: Clock;
  readonly #timers = new Heap<PendingTimer>();
  #nowMs: number;
  /** The system clock's time when `#nowMs` was last updated. */
  #seenMs: number;
  #isStopped = false;
  #wake: Timer | undefined;
  /** The due time that `#wake` was set for. */
  #wakeMs = Number.POSITIVE_INFINITY;

  /** @param system The underlying clock. */
  constructor(system: Clock = systemClock) {
    this.#system = system;
    this.#seenMs = system.nowMs();
    this.#nowMs = this.#seenMs;
  }

  nowMs(): number {
    const seenMs = this.#system.nowMs();
    const passedMs = this.#isStopped ? 0 : seenMs - this.#seenMs;
    const latestMs = (this.#timers.peek()?.rank ?? Number.POSITIVE_INFINITY) + maxLateMs;
    this.#nowMs = Math.max(this.#nowMs, Math.min(this.#nowMs + passedMs, latestMs));
    this.#seenMs = seenMs;
    return this.#nowMs;
  }

  wallMs(): number {
    return this.#system.wallMs();
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer: PendingTimer = { callback };
    this.#timers.set(timer, this.nowMs() + Math.max(delayMsMin, delayMs));
    this.#setWake();
    return { cancel: () => void this.#timers.delete(timer) };
  }

  nextTurn(callback: () => void): void {
    this.#system.nextTurn(callback);
  }

  #setWake(): void {
    const next = this.#timers.peek();
    if (this.#isStopped || next === undefined || next.rank >= this.#wakeMs) return;
    this.#wake?.cancel();
    this.#wakeMs = next.rank;
    this.#wake = this.#system.setTimer(next.rank - this.nowMs(), () => this.#fireDue());
  }

  #clearWake(): void {
    this.#wake?.cancel();
    this.#wake = undefined;
    this.#wakeMs = Number.POSITIVE_INFINITY;
  }

  #fireDue(): void {
    this.#clearWake();
    const nowMs = this.nowMs();
    try {
      for (let next = this.#timers.peek(); next !== undefined && next.rank <= nowMs; next = this.#timers.peek()) {
        this.#timers.delete(next.item);
        next.item.callback();
      }
    } finally {
      this.#setWake();
    }
  }

  /** Advances the clock without waiting. Timers fire in order, with an event loop iteration after each step. */
  async advance(byMs: number): Promise<void> {
    for (let leftMs = byMs; leftMs > 0; ) {
      this.#fireDue();
      const untilNextMs = (this.#timers.peek()?.rank ?? Number.POSITIVE_INFINITY) - this.nowMs();
      const stepMs = Math.min(leftMs, Math.max(stepMsMin, Math.ceil(untilNextMs)));
      this.#nowMs += stepMs;
      leftMs -= stepMs;
      this.#fireDue();
      await nextTurn(this.#system);
    }
  }

  /** Freezes the clock at a whole millisecond, so that `advance` adds its steps without rounding errors. */
  stop(): void {
    this.#nowMs = Math.ceil(this.nowMs());
    this.#isStopped = true;
    this.#clearWake();
  }

  /** Resumes from the time at which the clock was stopped. Does nothing if it is running. */
  start(): void {
    this.nowMs();
    this.#isStopped = false;
    this.#setWake();
  }

  /** Cancels all timers and stops the clock. */
  close(): void {
    this.#timers.clear();
    this.stop();
  }
}
