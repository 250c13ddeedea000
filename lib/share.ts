/** One client's part of a limited resource. The resource enforces its own total; a share keeps one client from taking all of it. */
export interface Share {
  /**
   * Returns whether the client may take `amount` more. A rejection is reported, so the caller must act on it.
   * @param isSmall The connection or stream that asks holds little. It may exceed the limit somewhat, so that it still works
   *   while others of the same client hold the share.
   */
  admit(amount: number, isSmall: boolean): boolean;
  /** Records that the client has taken `amount`, even beyond the limit. */
  take(amount: number): void;
  release(amount: number): void;
}

/** A share whose user can wait for it. */
export interface WaitableShare extends Share {
  readonly isFull: boolean;
  /** Whether at least half of the share is in use. */
  readonly isUnderPressure: boolean;
  /** Whether a callback of {@link onPressureRelieved} is pending. */
  readonly isAwaited: boolean;
  /** Calls `callback` once, at the next release that leaves less than half of the share in use. */
  onPressureRelieved(callback: () => void): void;
}
