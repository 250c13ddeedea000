// The time of a member under test. It passes as it does for everybody, stands still while the member is paused, and goes
// ahead when a test says so.
//
// It never runs far past a timer that is due. A process that stood still, as test machines do, has lost no time by this
// clock: a member would else see the gap and let its leases live longer by as much, and who advances by a lease's time
// would find it alive.
import type { Clock, Timer } from "../lib/clock.ts";
import { Heap } from "../lib/heap.ts";
import { systemClock } from "../lib/system-clock.ts";

interface PendingTimer {
  readonly callback: () => void;
}

/** How late a timer may be. Members take twice as much for a sign that they stood still. */
const lateMsMax = 100;
/** The least that is advanced at a time: timers in between are late by up to that, and a long way takes fewer steps. */
const stepMsMin = 50;
/** No timer fires in the same turn, or one that sets itself anew would go on for ever. */
const delayMsMin = 1;

export class MemberClock implements Clock {
  readonly #system: Clock;
  readonly #timers = new Heap<PendingTimer>();
  #nowMs: number;
  /** When that was, by the system's clock. */
  #seenMs: number;
  #isStopped = false;
  #wake: Timer | undefined;
  /** The timer that it is for. */
  #wakeMs = Number.POSITIVE_INFINITY;

  /** @param system What passes when nobody does anything. */
  constructor(system: Clock = systemClock) {
    this.#system = system;
    this.#seenMs = system.nowMs();
    this.#nowMs = this.#seenMs;
  }

  nowMs(): number {
    const seenMs = this.#system.nowMs();
    const passedMs = this.#isStopped ? 0 : seenMs - this.#seenMs;
    const latestMs = (this.#timers.peek()?.rank ?? Number.POSITIVE_INFINITY) + lateMsMax;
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

  /** Lets time pass at once. Every timer on the way fires at its time, and what follows from it gets a turn. */
  async advance(byMs: number): Promise<void> {
    for (let leftMs = byMs; leftMs > 0; ) {
      this.#fireDue();
      const untilNextMs = (this.#timers.peek()?.rank ?? Number.POSITIVE_INFINITY) - this.nowMs();
      const stepMs = Math.min(leftMs, Math.max(stepMsMin, untilNextMs));
      this.#nowMs += stepMs;
      leftMs -= stepMs;
      this.#fireDue();
      await new Promise<void>((resolve) => this.#system.nextTurn(resolve));
    }
  }

  /** Time stands still from here on. */
  stop(): void {
    this.nowMs();
    this.#isStopped = true;
    this.#clearWake();
  }

  /** Time goes on from where it stood. Fine when it never stopped. */
  start(): void {
    this.nowMs();
    this.#isStopped = false;
    this.#setWake();
  }

  /** Nothing of it fires any more. */
  close(): void {
    this.#timers.clear();
    this.stop();
  }
}
