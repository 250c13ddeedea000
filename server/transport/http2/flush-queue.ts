// Batches socket writes. Connections with pending output are flushed together after the event loop's I/O phase, so each
// socket gets one write however many calls completed. Flushing is time-sliced, because writing large responses to many
// sockets would block the event loop.
import type { Clock } from "../../../lib/time/clock.ts";

export interface Flushable {
  /** Writes all pending output to the socket. */
  flush(): void;
}

/** Time budget for flushing in one event loop iteration. */
const turnMs = 4;
/** Number of flushes between clock reads. Eight small flushes take a fraction of a millisecond. */
const flushesPerClockCheck = 8;

export class FlushQueue {
  /** Whether the last flush ran out of time. */
  isBacklogged = false;
  readonly #clock: Clock;
  #waiting: Flushable[] = [];
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Schedules a flush of `target`. The caller must not add a target that is already queued. */
  add(target: Flushable): void {
    this.#waiting.push(target);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.nextTurn(this.#flushAll);
  }

  readonly #flushAll = (): void => {
    this.#isScheduled = false;
    const targets = this.#waiting;
    this.#waiting = [];
    const endMs = targets.length > flushesPerClockCheck ? this.#clock.nowMs() + turnMs : Number.POSITIVE_INFINITY;
    for (let i = 0; i < targets.length; i++) {
      if (i % flushesPerClockCheck === 0 && i > 0 && this.#clock.nowMs() >= endMs) {
        // Keep the remaining targets ahead of those added during this flush.
        this.#waiting = [...targets.slice(i), ...this.#waiting];
        this.#schedule();
        this.isBacklogged = true;
        return;
      }
      targets[i]!.flush();
    }
    this.isBacklogged = false;
  };
}
