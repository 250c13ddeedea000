// Waits and periodic timers on an injected clock.
import type { Clock, Timer } from "./clock.ts";

/** Calls `callback` every `intervalMs` until the timer is canceled, like `setInterval`. */
export function repeat(clock: Clock, intervalMs: number, callback: () => void): Timer {
  const tick = (): void => {
    timer = clock.setTimer(intervalMs, tick);
    callback();
  };
  let timer = clock.setTimer(intervalMs, tick);
  return { cancel: () => timer.cancel() };
}

/** Resolves after `delayMs`, or as soon as `signal` is aborted. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel();
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = clock.setTimer(delayMs, end);
    if (signal?.aborted) end();
    else signal?.addEventListener("abort", end);
  });
}

/** Settles like `work`, or resolves with undefined after `timeoutMs`. The work is not cancelled. */
export function raceTimeout<T>(clock: Clock, timeoutMs: number, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(timeoutMs, () => resolve(undefined));
    work.finally(() => timer.cancel()).then(resolve, reject);
  });
}

/** Yields to the event loop; see {@link Clock.nextTurn}. */
export const nextTurn = (clock: Pick<Clock, "nextTurn">): Promise<void> =>
  new Promise((resolve) => clock.nextTurn(resolve));
