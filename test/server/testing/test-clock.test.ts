// Tests the test server's clock, which follows the system clock and can be stopped and advanced.
import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClock } from "../../../server/testing/test-clock.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

interface Watched {
  readonly clock: TestClock;
  readonly fired: string[];
  note(name: string, delayMs: number): void;
}

function watched(system: VirtualClock): Watched {
  const clock = new TestClock(system);
  const fired: string[] = [];
  return { clock, fired, note: (name, delayMs) => void clock.setTimer(delayMs, () => fired.push(name)) };
}

/** Advances the member's clock while the system clock is frozen but still runs event loop iterations. */
async function advance(system: VirtualClock, clock: TestClock, byMs: number): Promise<void> {
  await TestClock.advance([clock], byMs, () => system.settle());
}

test("the clock follows the system clock, and timers fire in order", async () => {
  const system = new VirtualClock(1000);
  const { clock, fired, note } = watched(system);
  note("b", 20);
  note("a", 10);
  clock.setTimer(15, () => fired.push("never")).cancel();
  await system.advance(15);
  assert.deepEqual(fired, ["a"]);
  assert.equal(clock.nowMs(), 1015);
  await system.advance(5);
  assert.deepEqual(fired, ["a", "b"]);
});

test("advance fires all due timers, including those set while advancing", async () => {
  const system = new VirtualClock();
  const { clock, note, fired } = watched(system);
  const times: number[] = [];
  const tick = (): void => {
    times.push(clock.nowMs());
    clock.setTimer(500, tick);
  };
  clock.setTimer(500, tick);
  note("later", 10_001);
  await advance(system, clock, 10_000);
  assert.deepEqual(
    times,
    Array.from({ length: 20 }, (_, index) => (index + 1) * 500),
  );
  assert.deepEqual(fired, []);
  assert.equal(system.nowMs(), 0);
  // Existing timers are now due relative to the advanced time.
  await system.advance(1);
  assert.deepEqual(fired, ["later"]);
});

test("the clock is frozen between stop and start", async () => {
  const system = new VirtualClock();
  const { clock, fired, note } = watched(system);
  note("a", 10);
  await system.advance(4);
  clock.stop();
  await system.advance(1000);
  assert.deepEqual([clock.nowMs(), fired.length], [4, 0]);
  clock.start();
  await system.advance(5);
  assert.deepEqual(fired, []);
  await system.advance(1);
  assert.deepEqual(fired, ["a"]);
});

test("a process stall barely advances the clock", async () => {
  const system = new VirtualClock();
  const { clock, fired, note } = watched(system);
  note("a", 10);
  system.stall(5000);
  assert.equal(clock.nowMs(), 110);
  await system.advance(0);
  assert.deepEqual(fired, ["a"]);
  // Without pending timers, the clock is not held back.
  system.stall(5000);
  assert.equal(clock.nowMs(), 5110);
});

test("a timer callback that throws does not prevent other timers from firing", async () => {
  const system = new VirtualClock();
  const { clock, fired, note } = watched(system);
  clock.setTimer(5, () => {
    throw new Error("planned");
  });
  note("a", 5);
  await assert.rejects(system.advance(5), /planned/);
  await system.advance(1);
  assert.deepEqual(fired, ["a"]);
});

test("a stopped clock advances by exactly the requested time", async () => {
  // Fractional times, as in production. Adding to them rounds when the sum crosses a power of two.
  for (let startMs = 1000.1; startMs < 1010; startMs += 0.7) {
    const system = new VirtualClock(startMs);
    const { clock, note } = watched(system);
    for (const delayMs of [100.3, 400.7, 900.9]) note("", delayMs);
    clock.stop();
    const stoppedMs = clock.nowMs();
    await advance(system, clock, 1250);
    assert.equal(clock.nowMs() - stoppedMs, 1250);
  }
});
