// The source of time. Code reads the time and sets timers only through it, so that tests and the simulator can replace it.

/** A pending timer. */
export interface Timer {
  /** Stops the timer. Does nothing if it has fired or was canceled. */
  cancel(): void;
}

/** A source of time. See {@link ClientOptions.clock}. */
export interface Clock {
  /** Returns monotonic time in milliseconds, like `performance.now()`. */
  nowMs(): number;
  /** Returns Unix time in milliseconds, like `Date.now()`. It may jump in either direction. */
  wallMs(): number;
  /**
   * Calls `callback` once, after `delayMs`, which may be as long as `Infinity`.
   *
   * @param options `ref`: whether the timer keeps the process alive. Default `false`.
   * @returns The timer.
   */
  setTimer(
    delayMs: number,
    callback: () => void,
    options?: { readonly ref?: boolean },
  ): {
    /** Stops the timer. Does nothing once it has fired or was canceled. */
    cancel(): void;
  };
  /** Calls `callback` after pending I/O has been handled, like `setImmediate`. */
  nextTurn(callback: () => void): void;
  /**
   * Reports work on another thread. The clock of a test server waits for it, instead of skipping ahead to a timeout.
   *
   * @internal
   */
  reportThreadWork?(work: Promise<unknown>): void;
}
