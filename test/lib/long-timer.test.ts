// Tests a two-month timer with fake timers. It needs its own file, because the module captures `setTimeout` on load.
import assert from "node:assert/strict";
import { test } from "node:test";

const dayMs = 24 * 60 * 60 * 1000;

test("a long timer fires once after its full delay, and not if it is cancelled", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { systemClock } = await import("../../lib/time/system-clock.ts");
  let fired = 0;
  let cancelledFired = 0;
  systemClock.setTimer(60 * dayMs, () => fired++, { ref: false });
  const cancelled = systemClock.setTimer(60 * dayMs, () => cancelledFired++, { ref: true });
  for (let day = 1; day <= 90; day++) {
    t.mock.timers.tick(dayMs);
    if (day === 40) cancelled.cancel();
    if (day < 60) assert.equal(fired, 0, `day ${day}`);
  }
  assert.equal(fired, 1);
  assert.equal(cancelledFired, 0);
});
