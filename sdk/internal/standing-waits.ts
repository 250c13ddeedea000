// A standing wait may never end, as in a loop over a watch or the campaign of a standby instance. It keeps a running
// process alive, but not one that is shutting down, because many applications end by emptying the event loop.

import { workStorages } from "./async-context.ts";
import { keepProcessAlive, type Timer } from "./clock.ts";
import { sharedState } from "./copies.ts";

/** A `background` wait counts until the stop signal. The application may need one for `work`, so it has the grace period. */
type Purpose = "background" | "work";

const stateOf = (purpose: Purpose) =>
  sharedState(globalThis, `${purpose} waits`, () => ({ isRef: true, timers: new Set<Timer>() }));

const purposeOfCaller = (): Purpose => ([...workStorages()].some((scope) => scope.getStore()) ? "work" : "background");

/** Like {@link keepProcessAlive}, until {@link unrefStandingWaits} is called. */
export function startStandingWait(purpose = purposeOfCaller()): Timer {
  const { isRef, timers } = stateOf(purpose);
  const timer = keepProcessAlive();
  if (isRef) timers.add(timer);
  else timer.cancel();
  return { cancel: () => void (timers.delete(timer) && timer.cancel()) };
}

export function standingWait<T>(promise: Promise<T>): Promise<T> {
  const timer = startStandingWait();
  return promise.finally(() => timer.cancel());
}

export function unrefStandingWaits(purpose: Purpose): void {
  const state = stateOf(purpose);
  // A later background wait is the next turn of a loop, whereas later work shows that the application has not finished.
  if (purpose === "background") state.isRef = false;
  for (const timer of state.timers) timer.cancel();
}
