import type { Clock } from "./clock.ts";
import { sleep } from "./timers.ts";

/** Resolves after `delayMs`, or as soon as `signal` is aborted. It does not keep the process alive. */
export const sleepUnref = (clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> =>
  sleep(clock, delayMs, signal, { ref: false });
