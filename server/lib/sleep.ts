// Waits and periodic timers on an injected clock.
import { sleep as clientSleep } from "../../sdk/internal/clock.ts";
import type { Clock } from "./clock.ts";

export { nextTurn, repeat } from "../../sdk/internal/clock.ts";

/** Resolves after `delayMs`, or as soon as `signal` is aborted. It does not keep the process alive. */
export const sleep = (clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> =>
  clientSleep(clock, delayMs, signal, { ref: false });

/** Settles like `work`, or resolves with undefined after `timeoutMs`. The work is not cancelled. */
export function raceTimeout<T>(clock: Clock, timeoutMs: number, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(timeoutMs, () => resolve(undefined));
    work.finally(() => timer.cancel()).then(resolve, reject);
  });
}
