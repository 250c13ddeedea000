// A manually advanced clock. Timers fire in deadline order, with ties in creation order. The microtask queue is drained
// between timers.
import type { Clock, Timer } from "../../lib/time/clock.ts";

interface PendingTimer {
  readonly dueMs: number;
  readonly callback: () => void;
}

export class VirtualClock implements Clock {
  #nowMs: number;
  readonly #wallStartMs: number;
  readonly #timers = new Set<PendingTimer>();
  #turns: (() => void)[] = [];

  constructor(startMs = 0, wallStartMs = 1_700_000_000_000) {
    this.#nowMs = startMs;
    this.#wallStartMs = wallStartMs;
  }

  nowMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return this.#wallStartMs + this.#nowMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer: PendingTimer = { dueMs: this.#nowMs + Math.max(0, delayMs), callback };
    this.#timers.add(timer);
    return { cancel: () => this.#timers.delete(timer) };
  }

  nextTurn(callback: () => void): void {
    this.#turns.push(callback);
  }

  /** The deadline of the next timer, if any. */
  get nextDueMs(): number | undefined {
    return this.#next()?.dueMs;
  }

  #next(): PendingTimer | undefined {
    let next: PendingTimer | undefined;
    for (const timer of this.#timers) if (next === undefined || timer.dueMs < next.dueMs) next = timer;
    return next;
  }

  /** Runs pending microtasks and `nextTurn` callbacks without advancing the time. */
  async settle(): Promise<void> {
    await microtasks();
    while (this.#turns.length > 0) {
      const turns = this.#turns;
      this.#turns = [];
      for (const turn of turns) {
        turn();
        await microtasks();
      }
    }
  }

  /** Advances the time and fires the timers that become due. */
  async advance(byMs: number): Promise<void> {
    const endMs = this.#nowMs + byMs;
    await this.settle();
    for (let next = this.#next(); next !== undefined && next.dueMs <= endMs; next = this.#next()) {
      this.#timers.delete(next);
      this.#nowMs = Math.max(this.#nowMs, next.dueMs);
      next.callback();
      await this.settle();
    }
    this.#nowMs = endMs;
  }

  /** Advances the time without firing timers, as during an event loop stall. */
  stall(forMs: number): void {
    this.#nowMs += forMs;
  }
}

/** Resolves after the microtask queue has drained. */
export function microtasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
