// The clock of a test server or of its clients. It follows real time, and can be stopped, and advanced by a test.
//
// It never runs far past a due timer, which hides event loop stalls (common on CI machines). Otherwise the member would
// detect the stall and extend its leases, and a lease would survive advancing the clock by its TTL.

import { Heap } from "../../lib/collections/heap.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { keepProcessAlive } from "../../lib/time/keep-process-alive.ts";
import { systemClock } from "../../lib/time/system-clock.ts";

interface PendingTimer {
  readonly callback: () => void;
  /** Set for a timer that keeps the process alive. */
  readonly processRef: Timer | undefined;
}

/** Maximum lateness of a timer. A member treats twice this delay as a stall. */
const maxLateMs = 100;
/** Minimum step of `advance`. Timers may fire this late, but long durations need fewer steps. */
const stepMsMin = 50;
/** Minimum timer delay. With zero, a timer that reschedules itself would fire in an endless loop. */
const delayMsMin = 1;

export class TestClock implements Clock {
  readonly #system: Clock;
  readonly #timers = new Heap<PendingTimer>();
  #nowMs: number;
  /** The system clock's time when `#nowMs` was last updated. */
  #seenMs: number;
  /** Wall time minus monotonic time. It is fixed, so that a hidden stall does not look like a jump of the wall clock. */
  #wallOffsetMs: number;
  #isStopped = false;
  /** During `advance` the clock ignores real time, so that the result does not depend on the speed of the machine. */
  #isAdvancing = false;
  readonly #threadWork = new Set<Promise<unknown>>();
  /** The number of `nextTurn` calls so far. While it grows, the clock's user is busy. */
  turns = 0;
  /** Whether a timer has ever been set. */
  isUsed = false;
  #wake: Timer | undefined;
  /** The due time that `#wake` was set for. */
  #wakeMs = Number.POSITIVE_INFINITY;

  /** @param system The underlying clock. */
  constructor(system: Clock = systemClock) {
    this.#system = system;
    this.#seenMs = system.nowMs();
    this.#nowMs = this.#seenMs;
    this.#wallOffsetMs = system.wallMs() - this.#nowMs;
  }

  nowMs(): number {
    const seenMs = this.#system.nowMs();
    const passedMs = this.#isStopped || this.#isAdvancing ? 0 : seenMs - this.#seenMs;
    const latestMs = (this.#timers.peek()?.rank ?? Number.POSITIVE_INFINITY) + maxLateMs;
    this.#nowMs = Math.max(this.#nowMs, Math.min(this.#nowMs + passedMs, latestMs));
    this.#seenMs = seenMs;
    return this.#nowMs;
  }

  wallMs(): number {
    return Math.floor(this.nowMs() + this.#wallOffsetMs);
  }

  /** Sets the wall clock. Timers are not affected. */
  setWallMs(wallMs: number): void {
    this.#wallOffsetMs = wallMs - Math.floor(this.nowMs());
  }

  setTimer(delayMs: number, callback: () => void, options?: { readonly ref?: boolean }): Timer {
    const timer: PendingTimer = { callback, processRef: options?.ref ? keepProcessAlive() : undefined };
    this.isUsed = true;
    this.#timers.set(timer, this.nowMs() + Math.max(delayMsMin, delayMs));
    this.#setWake();
    return { cancel: () => this.#remove(timer) };
  }

  #remove(timer: PendingTimer): void {
    this.#timers.delete(timer);
    timer.processRef?.cancel();
  }

  nextTurn(callback: () => void): void {
    this.turns += 1;
    this.#system.nextTurn(callback);
  }

  reportThreadWork(work: Promise<unknown>): void {
    const forget = (): boolean => this.#threadWork.delete(done);
    const done: Promise<unknown> = work.then(forget, forget);
    this.#threadWork.add(done);
  }

  #setWake(): void {
    const next = this.#timers.peek();
    if (this.#isStopped || this.#isAdvancing || next === undefined || next.rank >= this.#wakeMs) return;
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
        this.#remove(next.item);
        next.item.callback();
      }
    } finally {
      this.#setWake();
    }
  }

  /**
   * Advances the clocks together without waiting. Their timers fire in order, and `settle` is awaited after each step,
   * so that what a timer started can finish before more time passes.
   *
   * @param getMoving Returns the clocks that take part in the next step. A timer may change that, by pausing the server.
   */
  static async advance(
    clocks: readonly TestClock[],
    byMs: number,
    settle: () => Promise<void>,
    getMoving = () => clocks,
  ): Promise<void> {
    for (const clock of clocks) clock.#setAdvancing(true);
    try {
      for (let leftMs = byMs, stepMs = 0; ; leftMs -= stepMs) {
        for (const clock of getMoving()) clock.#nowMs += stepMs;
        for (const clock of getMoving()) clock.#fireDue();
        await TestClock.#settleThreads(clocks, settle);
        if (leftMs <= 0) return;
        const untilNextMs = Math.min(
          ...getMoving().map((clock) => (clock.#timers.peek()?.rank ?? Infinity) - clock.#nowMs),
        );
        stepMs = Math.min(leftMs, Math.max(stepMsMin, Math.ceil(untilNextMs)));
      }
    } finally {
      for (const clock of clocks) clock.#setAdvancing(false);
    }
  }

  static async #settleThreads(clocks: readonly TestClock[], settle: () => Promise<void>): Promise<void> {
    for (;;) {
      await settle();
      const work = clocks.flatMap((clock) => [...clock.#threadWork]);
      if (work.length === 0) return;
      const processRef = keepProcessAlive();
      await Promise.all(work);
      processRef.cancel();
    }
  }

  #setAdvancing(isAdvancing: boolean): void {
    this.nowMs();
    this.#isAdvancing = isAdvancing;
    this.#clearWake();
    this.#setWake();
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
