import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import type { Clock } from "../../lib/time/clock.ts";
import { systemClock } from "../../lib/time/system-clock.ts";
import { limitWait, TimeLimit, waitAtMost } from "../../lib/time/time-limit.ts";

/** Returns a clock whose timers fire only when the test says so. */
function manualClock(): { readonly clock: Clock; readonly timers: Set<() => void>; elapse(): void } {
  const timers = new Set<() => void>();
  const setTimer: Clock["setTimer"] = (_delayMs, callback) => {
    timers.add(callback);
    return { cancel: () => void timers.delete(callback) };
  };
  const elapse = (): void => {
    for (const callback of timers) callback();
  };
  return { clock: { ...systemClock, setTimer }, timers, elapse };
}

for (const [first, expected] of [
  ["timeout", [true]],
  ["signal", [false]],
  ["cancel", []],
] as const) {
  test(`a limit ends at most once, and leaves no timer or listener: ${first} first`, () => {
    const { clock, timers, elapse } = manualClock();
    const controller = new AbortController();
    const ends: boolean[] = [];
    const limit = limitWait(clock, 10, controller, (isTimeout) => ends.push(isTimeout));
    const events = { timeout: elapse, signal: () => controller.abort(), cancel: limit.cancel };
    events[first]();
    assert.deepEqual([timers.size, getEventListeners(controller.signal, "abort").length], [0, 0]);
    for (const event of Object.values(events)) event();
    assert.deepEqual(ends, expected);
  });
}

test("an endless limit has a timer only to keep the process alive", () => {
  const { clock, timers } = manualClock();
  limitWait(clock, Number.POSITIVE_INFINITY, {}, () => assert.fail("ended"));
  assert.equal(timers.size, 0);
  limitWait(clock, Number.POSITIVE_INFINITY, { ref: true }, () => assert.fail("ended"));
  assert.equal(timers.size, 1);
});

test("waitAtMost tells a result from the end of the wait", async () => {
  const { clock, timers, elapse } = manualClock();
  const never = new Promise<never>(() => undefined);
  assert.deepEqual(await waitAtMost(clock, Promise.resolve(undefined), 10), { value: undefined });
  await assert.rejects(waitAtMost(clock, Promise.reject(new Error("broken")), 10), /broken/);
  assert.equal(await waitAtMost(clock, never, 10, AbortSignal.abort()), undefined);
  assert.equal(timers.size, 0);
  const waiting = waitAtMost(clock, never, 10);
  elapse();
  assert.equal(await waiting, undefined);
});

test("the reason of a time limit says what has ended it", () => {
  const { clock, elapse } = manualClock();
  assert.equal(new TimeLimit(clock, 10, { signal: AbortSignal.abort("stop") }).signal.reason, "stop");
  const { signal } = new TimeLimit(clock, 10);
  elapse();
  assert.equal(String(signal.reason), "TimeoutError: timed out after 10 ms");
});

test("a signal that aborts between two of its reads ends the wait once, and leaves no timer", () => {
  const { clock, timers } = manualClock();
  const controller = new AbortController();
  let reads = 0;
  Object.defineProperty(controller.signal, "aborted", { get: () => ++reads > 1 });
  const ends: boolean[] = [];
  limitWait(clock, 10, controller, (isTimeout) => ends.push(isTimeout));
  assert.deepEqual([ends, timers.size], [[false], 0]);
});
