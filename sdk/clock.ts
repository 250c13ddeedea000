// The source of time of a client, which tests can replace.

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
}
