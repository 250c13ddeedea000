// The timing of Raft ticks when timers fire late.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../../lib/time/clock.ts";
import { ReadyLoop, type ReadyLoopOptions } from "../../../../server/core/replica/ready-loop.ts";
import { ManualClock } from "../../transport/support/memory-link.ts";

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
  const node = { tick: () => timesMs.push(nowMs), hasReady: () => false, ticksUntilDue: 1 };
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

test("ticks without work wait for the next one with work, or for input", () => {
  const clock = new ManualClock();
  const startMs = clock.nowMs();
  const timesMs: number[] = [];
  let dueTick = 5;
  const node = {
    tick: () => timesMs.push(clock.nowMs() - startMs),
    hasReady: () => false,
    get ticksUntilDue(): number {
      if (timesMs.length >= dueTick) dueTick += 5;
      return dueTick - timesMs.length;
    },
  };
  const loop = new ReadyLoop({ node, clock, tickMs, beforeReady: () => undefined } as unknown as ReadyLoopOptions);
  loop.start();
  clock.advance(72);
  assert.deepEqual(timesMs, [50, 50, 50, 50, 50]);
  loop.catchUp();
  // The input makes the next tick due, as when the leader is suspected.
  dueTick = 8;
  loop.run();
  clock.advance(10);
  assert.deepEqual(timesMs.slice(5), [72, 72, 80]);
});
