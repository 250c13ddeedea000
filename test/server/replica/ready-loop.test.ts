// The timing of Raft ticks when timers fire late.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../server/lib/clock.ts";
import { ReadyLoop, type ReadyLoopOptions } from "../../../server/replica/ready-loop.ts";

const tickMs = 10;

/** Returns the times of consecutive ticks, each of whose timers fires late by the given number of milliseconds. */
function tickTimes(latenessMs: readonly number[]): number[] {
  let nowMs = 0;
  const timers: { readonly dueMs: number; readonly callback: () => void }[] = [];
  const clock: Pick<Clock, "nowMs" | "setTimer"> = {
    nowMs: () => nowMs,
    setTimer(delayMs, callback) {
      timers.push({ dueMs: nowMs + delayMs, callback });
      return { cancel: () => undefined };
    },
  };
  const timesMs: number[] = [];
  const node = { tick: () => timesMs.push(nowMs), hasReady: () => false };
  new ReadyLoop({ node, clock, tickMs, beforeReady: () => undefined } as unknown as ReadyLoopOptions).start();
  for (const lateMs of latenessMs) {
    const { dueMs, callback } = timers.shift()!;
    nowMs = dueMs + lateMs;
    callback();
  }
  return timesMs;
}

test("the lateness of timers does not add up", () => {
  assert.deepEqual(tickTimes([2, 2, 3, 1, 0]), [12, 22, 33, 41, 50]);
});

test("a stall counts as one tick", () => {
  assert.deepEqual(tickTimes([0, 5000, 0, 0, 0]), [10, 5020, 5025, 5035, 5045]);
});
