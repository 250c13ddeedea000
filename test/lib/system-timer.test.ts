// Delays beyond the 31-bit limit of Node's timers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../lib/time/system-clock.ts";
import { sleep } from "../support/wait.ts";

const dayMs = 24 * 60 * 60 * 1000;

test("a one-month timer does not fire immediately", async () => {
  let fired = 0;
  const timers = [30 * dayMs, 2 ** 31, 2 ** 40, Number.POSITIVE_INFINITY].map((delayMs) =>
    systemClock.setTimer(delayMs, () => fired++),
  );
  await sleep(50);
  for (const timer of timers) timer.cancel();
  assert.equal(fired, 0);
});
