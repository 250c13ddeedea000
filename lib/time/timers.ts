// Waits and timers on a `Clock`.

import type { CancelSignal } from "../async/abort.ts";
import type { Clock, Timer } from "./clock.ts";
import { limitWait } from "./time-limit.ts";

/** Longest delay that `setTimeout` accepts. A longer one would fire immediately. */
export const maxTimerMs = 2 ** 31 - 1;

/** Returns a `setTimer` that uses the timers of `host`. It splits delays above {@link maxTimerMs} into stages. */
export function longTimersOf(host: Pick<typeof globalThis, "setTimeout" | "clearTimeout">): Clock["setTimer"] {
  return (delayMs, callback, options) => {
    let timer: NodeJS.Timeout;
    const start = (leftMs: number): void => {
      if (leftMs > maxTimerMs) timer = host.setTimeout(start, maxTimerMs, leftMs - maxTimerMs);
      else timer = host.setTimeout(callback, leftMs);
      if (!options?.ref) timer.unref();
    };
    // A deadline may have passed, and Node.js warns about a negative delay.
    start(Math.max(0, delayMs));
    return { cancel: () => host.clearTimeout(timer) };
  };
}

/**
 * Resolves after `ms`, or as soon as `signal` aborts. It never rejects: check the signal to tell the two apart.
 *
 * @param options.ref Whether the timer keeps the process alive. Default `true`, as in `node:timers/promises`.
 */
export function sleep(clock: Clock, ms: number, signal?: CancelSignal, { ref = true } = {}): Promise<void> {
  return new Promise((resolve) => {
    limitWait(clock, ms, { signal, ref }, () => resolve());
  });
}

/** Resolves after pending I/O has been handled. */
export const nextTurn = (clock: Pick<Clock, "nextTurn">): Promise<void> =>
  new Promise((resolve) => clock.nextTurn(resolve));

/** Calls `callback` every `intervalMs` until the timer is canceled, like `setInterval`. */
export function repeat(clock: Clock, intervalMs: number, callback: () => void, { ref = false } = {}): Timer {
  const tick = (): void => {
    timer = clock.setTimer(intervalMs, tick, { ref });
    callback();
  };
  let timer = clock.setTimer(intervalMs, tick, { ref });
  return { cancel: () => timer.cancel() };
}
