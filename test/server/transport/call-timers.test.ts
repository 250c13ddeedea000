import assert from "node:assert/strict";
import { test } from "node:test";
import { CallTimers } from "../../../server/transport/grpc/call-timers.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

test("calls that finish quickly share one timer, and leave none behind", async (t) => {
  const clock = new VirtualClock();
  const setTimer = t.mock.method(clock, "setTimer");
  const timers = new CallTimers(clock);
  for (let i = 0; i < 100; i++) timers.set(0, 5000 + i, assert.fail).cancel();
  await clock.advance(10_000);
  assert.equal(setTimer.mock.callCount(), 1);
});

test("a timer fires on time, wherever it falls between checks", async () => {
  const clock = new VirtualClock();
  const timers = new CallTimers(clock);
  const latenessMs: number[] = [];
  for (let round = 0; round < 10; round++) {
    const nowMs = clock.nowMs();
    for (const delayMs of [0, 199, 200, 201, 5000])
      timers.set(nowMs, delayMs, () => latenessMs.push(clock.nowMs() - nowMs - delayMs));
    await clock.advance(70);
  }
  await clock.advance(5000);
  assert.deepEqual(latenessMs, Array(50).fill(0));
});

test("canceling after a check stops that timer, and not the one that took its slot", async (t) => {
  const clock = new VirtualClock();
  const timers = new CallTimers(clock);
  const first = timers.set(0, 1000, assert.fail);
  await clock.advance(500);
  const onSecond = t.mock.fn();
  timers.set(500, 1000, onSecond);
  first.cancel();
  await clock.advance(1000);
  assert.equal(onSecond.mock.callCount(), 1);
});
