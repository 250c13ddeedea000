// A standing wait has no end of its own, as in a loop over a watch or the campaign of a standby instance. It keeps a
// running process alive, but not one that is shutting down, because many applications end by emptying the event loop.

import { keepProcessAlive, type Timer } from "./clock.ts";
import { sharedState } from "./copies.ts";

const state = () => sharedState(globalThis, "standing waits", () => ({ isRef: true, timers: new Set<Timer>() }));

/** Like {@link keepProcessAlive}, until {@link unrefStandingWaits} is called. */
export function startStandingWait(): Timer {
  const { isRef, timers } = state();
  const timer = keepProcessAlive();
  if (isRef) timers.add(timer);
  else timer.cancel();
  return { cancel: () => void (timers.delete(timer) && timer.cancel()) };
}

export function standingWait<T>(promise: Promise<T>): Promise<T> {
  const timer = startStandingWait();
  return promise.finally(() => timer.cancel());
}

export function unrefStandingWaits(): void {
  state().isRef = false;
  for (const timer of state().timers) timer.cancel();
}
