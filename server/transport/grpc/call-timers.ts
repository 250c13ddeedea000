// Timers for the deadlines of calls. Almost every call finishes long before its deadline, and a Node.js timer is expensive
// to set and cancel when each has a different delay. A call therefore gets one only if it is still running at the next check.
import type { Clock, Timer } from "../../../lib/time/clock.ts";

/** A shorter delay gets its timer at once, so that none fires late. */
const checkDelayMs = 200;

interface PendingTimer {
  readonly dueMs: number;
  readonly callback: () => void;
  started: Timer | undefined;
}

export class CallTimers {
  readonly #clock: Clock;
  /** The timers that were set since the last check. Canceling one clears its slot, so that its call can be collected. */
  #pending: (PendingTimer | undefined)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `callback` once, at least `delayMs` after `nowMs`, which the caller has just read from the clock. */
  set(nowMs: number, delayMs: number, callback: () => void): Timer {
    if (delayMs <= checkDelayMs) return this.#clock.setTimer(Math.ceil(delayMs), callback);
    const timer: PendingTimer = { dueMs: nowMs + delayMs, callback, started: undefined };
    const slot = this.#pending.push(timer) - 1;
    if (slot === 0) this.#scheduleCheck();
    return {
      cancel: () => {
        if (this.#pending[slot] === timer) this.#pending[slot] = undefined;
        else timer.started?.cancel();
      },
    };
  }

  #scheduleCheck(): void {
    this.#clock.setTimer(checkDelayMs, () => {
      const nowMs = this.#clock.nowMs();
      for (const timer of this.#pending) {
        if (timer === undefined) continue;
        timer.started = this.#clock.setTimer(Math.max(0, Math.ceil(timer.dueMs - nowMs)), timer.callback);
      }
      this.#pending = [];
    });
  }
}
