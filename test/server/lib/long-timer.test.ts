// Tests a two-month timer with fake timers. It needs its own file, because the module captures `setTimeout` on load.
import assert from "node:assert/strict";
import { test } from "node:test";

const dayMs = 24 * 60 * 60 * 1000;

test("a long timer fires once after its full delay, and not if it is cancelled", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { SystemTimer } = await import("../../../server/lib/system/system-timer.ts");
  let fired = 0;
  let cancelledFired = 0;
  new SystemTimer(60 * dayMs, () => fired++, { keepsProcessAlive: false });
  const cancelled = new SystemTimer(60 * dayMs, () => cancelledFired++, { keepsProcessAlive: true });
  for (let day = 1; day <= 90; day++) {
    t.mock.timers.tick(dayMs);
    if (day === 40) cancelled.cancel();
    if (day < 60) assert.equal(fired, 0, `day ${day}`);
  }
  assert.equal(fired, 1);
  assert.equal(cancelledFired, 0);
});
