// Tests of the cutoff of a shutdown. Time is frozen, and each test chooses the order in which the timers fire.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Shutdown } from "../../recipes/service/shutdown.ts";
import { ShutdownStep } from "../../recipes/service/stoppable.ts";
import { connect } from "../../sdk/index.ts";
import { createDeferred } from "../../sdk/internal/abort.ts";
import { systemClock } from "../../sdk/internal/clock.ts";

const gracePeriodMs = 10_000;
const cutoffMs = 8000;
/** A step that starts before the cutoff also gets half of the time after it. */
const stepLimitMs = 9000;

async function createShutdown(t: TestContext) {
  const timers = new Set<{ readonly delayMs: number; readonly callback: () => void }>();
  t.mock.method(process, "emitWarning", () => undefined);
  t.mock.method(systemClock, "nowMs", () => 0);
  t.mock.method(systemClock, "setTimer", (delayMs: number, callback: () => void) => {
    const timer = { delayMs, callback };
    timers.add(timer);
    return { cancel: () => void timers.delete(timer) };
  });
  const shutdown = new Shutdown({
    client: await connect({ endpoints: "http://127.0.0.1:1", lazy: true }),
    signal: new AbortController().signal,
    drainDelayMs: 0,
    isAlwaysDelayed: false,
    gracePeriodMs,
    abandonRegistration: async () => undefined,
    closeRecipes: async () => undefined,
    onState: () => undefined,
  });
  const fireTimers = (delayMs: number): void => {
    const due = [...timers].filter((timer) => timer.delayMs === delayMs);
    assert.notEqual(due.length, 0, `no timer of ${delayMs} ms is pending`);
    for (const timer of due) {
      timers.delete(timer);
      timer.callback();
    }
  };
  return { shutdown, fireTimers };
}

test("a step whose timer fires before the cutoff's is abandoned after the cutoff, which runs once", async (t) => {
  const { shutdown, fireTimers } = await createShutdown(t);
  const stopping = createDeferred<void>();
  const worker = {
    shutdown() {
      stopping.resolve();
      return new Promise(() => undefined);
    },
    forceShutdown: t.mock.fn(),
  };
  shutdown.workers.push(new ShutdownStep(worker, "workers[0]"));
  const drained = shutdown.drain();
  await stopping.promise;
  fireTimers(stepLimitMs);
  await drained;
  assert.equal(worker.forceShutdown.mock.callCount(), 1);
  fireTimers(cutoffMs);
  await shutdown.close();
  assert.equal(worker.forceShutdown.mock.callCount(), 1);
  assert.equal(shutdown.failures.length, 2);
  assert.match(shutdown.failures[0]!, /^failed to shut down in time: .* still waiting for workers\[0\]\./);
  assert.match(shutdown.failures[1]!, /^failed to stop workers\[0\]: it did not finish/);
});

test("a framework's hook that hangs after the shutdown has ended is reported without a cutoff", async (t) => {
  const { shutdown, fireTimers } = await createShutdown(t);
  const worker = { shutdown: async () => undefined, forceShutdown: t.mock.fn() };
  shutdown.workers.push(new ShutdownStep(worker, "workers[0]"));
  await shutdown.drain();
  const application = shutdown.step("the application", () => new Promise(() => undefined));
  await shutdown.close();
  fireTimers(stepLimitMs);
  await application;
  assert.deepEqual(shutdown.failures, [
    "failed to stop the application: it did not finish within the grace period of 10000 ms",
  ]);
  assert.equal(worker.forceShutdown.mock.callCount(), 0);
});
