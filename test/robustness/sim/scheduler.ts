// The simulator's event queue and virtual time. Time jumps from one event to the next, and the microtask queue is
// drained between events, so the order of execution depends only on the seed.

/** A scheduled event. Cancelling it twice, or after it has run, has no effect. */
export interface Scheduled {
  cancel(): void;
}

class Event implements Scheduled {
  readonly timeMs: number;
  readonly order: number;
  run: (() => void) | undefined;

  constructor(timeMs: number, order: number, run: () => void) {
    this.timeMs = timeMs;
    this.order = order;
    this.run = run;
  }

  cancel(): void {
    this.run = undefined;
  }

  isBefore(other: Event): boolean {
    return this.timeMs < other.timeMs || (this.timeMs === other.timeMs && this.order < other.order);
  }
}

export class Scheduler {
  /** A min-heap ordered by due time. */
  readonly #heap: Event[] = [];
  #order = 0;
  #nowMs = 0;
  #eventCount = 0;
  /**
   * Set by an event to end the real event loop turn after it. Node reports a rejection as unhandled only then, so
   * otherwise one that gets its handler in a later event goes unnoticed, although it would crash a real process.
   */
  endsTurn = false;

  /** Milliseconds since the start of the simulation. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** The number of events run so far. */
  get eventCount(): number {
    return this.#eventCount;
  }

  /** Schedules `run` after `delayMs`. Events due at the same time run in FIFO order. */
  after(delayMs: number, run: () => void): Scheduled {
    const event = new Event(this.#nowMs + Math.max(0, delayMs), this.#order++, run);
    this.#push(event);
    return event;
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.after(delayMs, resolve));
  }

  /**
   * Runs events until `isDone` returns true, the queue is empty, or the time reaches `endMs`. Rejects if an event
   * throws.
   */
  run(endMs: number, isDone: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const step = (): void => {
        const event = isDone() ? undefined : this.#pop(endMs);
        if (event === undefined) {
          resolve();
          return;
        }
        this.#nowMs = event.timeMs;
        this.#eventCount++;
        try {
          event.run?.();
        } catch (error) {
          reject(error);
          return;
        }
        if (this.endsTurn) setImmediate(step);
        else queueMicrotask(next);
        this.endsTurn = false;
      };
      // A tick queued from a microtask runs only after the microtask queue has drained.
      const next = (): void => process.nextTick(step);
      next();
    });
  }

  #push(event: Event): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const above = (at - 1) >>> 1;
      const parent = heap[above] as Event;
      if (!event.isBefore(parent)) break;
      heap[at] = parent;
      at = above;
    }
    heap[at] = event;
  }

  /** The next event that was not cancelled. */
  #pop(endMs: number): Event | undefined {
    for (;;) {
      const first = this.#heap[0];
      if (first === undefined || first.timeMs > endMs) return undefined;
      this.#removeFirst();
      if (first.run !== undefined) return first;
    }
  }

  #removeFirst(): void {
    const heap = this.#heap;
    const last = heap.pop() as Event;
    if (heap.length === 0) return;
    let at = 0;
    for (;;) {
      let below = 2 * at + 1;
      if (below >= heap.length) break;
      if (below + 1 < heap.length && (heap[below + 1] as Event).isBefore(heap[below] as Event)) below++;
      const child = heap[below] as Event;
      if (!child.isBefore(last)) break;
      heap[at] = child;
      at = below;
    }
    heap[at] = last;
  }
}
