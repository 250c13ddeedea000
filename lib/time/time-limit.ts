// Limits a wait by a timeout and a signal. `limitWait` is the mechanism. `waitAtMost` applies it to work that continues
// afterwards, and `TimeLimit` to work that takes a signal.

import { Canceler, type CancelSignal, onAbort } from "../async/abort.ts";
import type { Clock, Timer } from "./clock.ts";

export interface LimitOptions {
  /** Ends the wait early. */
  readonly signal?: CancelSignal | undefined;
  /** Whether the wait keeps the process alive. Default: `false`. */
  readonly ref?: boolean;
}

/**
 * Calls `onEnd` once, when `timeoutMs` has elapsed or the signal aborts, and immediately if it already has. `timeoutMs` may be
 * `Infinity`. Cancel the returned timer if the wait ends for another reason.
 */
export function limitWait(
  clock: Clock,
  timeoutMs: number,
  { signal, ref = false }: LimitOptions,
  onEnd: (isTimeout: boolean) => void,
): Timer {
  if (signal?.aborted) {
    onEnd(false);
    return { cancel: () => undefined };
  }
  // The signal of a lock checks its deadline whenever it is read, so it can still abort while it is being listened to.
  let stopListening: (() => void) | undefined;
  const cancel = (): void => {
    timer?.cancel();
    stopListening?.();
  };
  const end = (isTimeout: boolean): void => {
    cancel();
    onEnd(isTimeout);
  };
  const needsTimer = ref || timeoutMs !== Number.POSITIVE_INFINITY;
  const timer = needsTimer ? clock.setTimer(timeoutMs, () => end(true), { ref }) : undefined;
  stopListening = onAbort(signal, () => end(false));
  return { cancel };
}

/**
 * Resolves with `undefined` if the timeout or the signal ends the wait, and otherwise settles like `promise`. The work is not
 * canceled, and the timer does not keep the process alive.
 */
export function waitAtMost<T>(
  clock: Clock,
  promise: Promise<T>,
  timeoutMs: number,
  signal?: CancelSignal,
): Promise<{ readonly value: T } | undefined> {
  let limit: Timer;
  return new Promise<{ readonly value: T } | undefined>((resolve, reject) => {
    limit = limitWait(clock, timeoutMs, { signal }, () => resolve(undefined));
    promise.then((value) => resolve({ value }), reject);
  }).finally(() => limit.cancel());
}

/** Like `AbortSignal.timeout`, on the given clock. It also aborts with the signal of its options, until it is disposed of. */
export class TimeLimit extends Canceler implements Disposable {
  readonly #limit: Timer;

  constructor(clock: Clock, timeoutMs: number, options: LimitOptions = {}) {
    super();
    this.#limit = limitWait(clock, timeoutMs, options, (isTimeout) => {
      this.abort(
        isTimeout ? new DOMException(`timed out after ${timeoutMs} ms`, "TimeoutError") : options.signal?.reason,
      );
    });
  }

  [Symbol.dispose](): void {
    this.#limit.cancel();
  }
}
