// Lets a caller that waits for a permit follow a limit that changes at run time. Its key holds the limit with which it
// joined, so it leaves the queue and joins again.

import type { Clock } from "../../lib/time/clock.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import { AbortError, type CallOptions } from "../../sdk/index.ts";
import { callOptionNames, checkOptions } from "../../sdk/internal/options.ts";

/** A function announces no change, so it is polled. */
const pollMs = 1000;

/** Calls `acquire` again whenever the result of `readLimit` changes while it waits, within the caller's timeout. */
export async function acquireFollowing<Held>(
  clock: Clock,
  readLimit: () => number,
  options: CallOptions,
  acquire: (options: CallOptions) => Promise<Held>,
): Promise<Held> {
  checkOptions(options, callOptionNames);
  const endMs = clock.nowMs() + toMs(options.timeout ?? 0, "timeout");
  for (let { timeout } = options; ; timeout &&= Math.max(1, Math.ceil(endMs - clock.nowMs()))) {
    using change = watchLimit(clock, readLimit);
    const signal = options.signal === undefined ? change.signal : AbortSignal.any([options.signal, change.signal]);
    try {
      return await acquire({ timeout, signal });
    } catch (error) {
      // With an unknown outcome, the earlier key may still exist.
      const hasLeft = error instanceof AbortError && error.outcome !== "unknown";
      if (!hasLeft || !change.signal.aborted || options.signal?.aborted) throw error;
    }
  }
}

/** All waiters of a process poll at the same times, so that they leave and join in their order. */
function watchLimit(clock: Clock, readLimit: () => number): { readonly signal: AbortSignal } & Disposable {
  const changed = new AbortController();
  const limit = readLimit();
  const isCurrent = (): boolean => {
    try {
      return readLimit() === limit;
    } catch {
      // The next attempt reads the limit again, and rejects with that error.
      return false;
    }
  };
  const schedule = () => clock.setTimer(pollMs - (clock.nowMs() % pollMs), poll);
  function poll(): void {
    if (isCurrent()) timer = schedule();
    else changed.abort();
  }
  let timer = schedule();
  return { signal: changed.signal, [Symbol.dispose]: () => timer.cancel() };
}
