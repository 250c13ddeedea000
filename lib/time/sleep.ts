// Waits and periodic timers on an injected clock.

import type { Clock } from "./clock.ts";
import { sleep, waitAtMost } from "./timers.ts";

/** Resolves after `delayMs`, or as soon as `signal` is aborted. It does not keep the process alive. */
export const sleepUnref = (clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> =>
  sleep(clock, delayMs, signal, { ref: false });

/** Settles like `work`, or resolves with undefined after `timeoutMs` or when `signal` is aborted. The work is not cancelled. */
export function raceTimeout<T>(
  clock: Clock,
  timeoutMs: number,
  work: Promise<T>,
  signal?: AbortSignal,
): Promise<T | undefined> {
  return waitAtMost(clock, work, timeoutMs, signal).then((result) => result?.value);
}
