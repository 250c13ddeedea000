// A standing wait may never end, as in a loop over a watch or the campaign of a standby instance. It keeps a running
// process alive, but not one that is shutting down, because many applications end by emptying the event loop.

import { keepAliveDuring, keepProcessAlive, type Timer } from "./clock.ts";
import { sharedState } from "./copies.ts";
import { isInsideWork } from "./guarded-work.ts";

/** A `background` wait counts until the stop signal. The application may need one for `work`, so it has the grace period. */
type Purpose = "background" | "work";

const stateOf = (purpose: Purpose) =>
  sharedState(globalThis, `${purpose} waits`, () => ({ isRef: true, timers: new Set<Timer>() }));

/** Like {@link keepProcessAlive}, until {@link unrefStandingWaits} is called. */
export function startStandingWait(purpose: Purpose = isInsideWork() ? "work" : "background"): Timer {
  const { isRef, timers } = stateOf(purpose);
  const timer = keepProcessAlive();
  if (isRef) timers.add(timer);
  else timer.cancel();
  return { cancel: () => void (timers.delete(timer) && timer.cancel()) };
}

export const standingWait = <T>(promise: Promise<T>, purpose?: Purpose): Promise<T> =>
  keepAliveDuring(promise, startStandingWait(purpose));

export function unrefStandingWaits(purpose: Purpose): void {
  const state = stateOf(purpose);
  // A later background wait is the next turn of a loop, whereas later work shows that the application has not finished.
  if (purpose === "background") state.isRef = false;
  for (const timer of state.timers) timer.cancel();
}
