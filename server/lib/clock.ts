// The clock interface. Server code reads the time and sets timers only through it, so that tests and the simulator can
// inject their own. The real implementation is in system-clock.ts.

/** A pending timer. `cancel` is idempotent and may be called after the timer has fired. */
export interface Timer {
  cancel(): void;
}

export interface Clock {
  /** Monotonic time in milliseconds, possibly fractional. */
  nowMs(): number;
  /** Unix time in milliseconds, for logs and IDs. It may jump, so correctness must not depend on it. */
  wallMs(): number;
  /** Calls `callback` once, after at least `delayMs`. */
  setTimer(delayMs: number, callback: () => void): Timer;
  /** Calls `callback` in a later event loop iteration, after pending I/O has been handled (like `setImmediate`). */
  nextTurn(callback: () => void): void;
  /** Reports work on another thread. The clock of a test server waits for it, instead of skipping ahead to a timeout. */
  reportThreadWork?(work: Promise<unknown>): void;
}
