// V8's flags are no public API, so this observes their effect in a real process.
import assert from "node:assert/strict";
import { test } from "node:test";
import { mustRun } from "../support/process.ts";

const urlOf = (path: string): URL => new URL(`../../${path}`, import.meta.url);

/** Runs `body`, in which `callsUntilOptimized()` counts the calls after which a new function has TurboFan's code. */
async function run(body: string): Promise<[number, number, ...number[]]> {
  const script = `
    import { optimizeEarly, paceOptimizer } from "${urlOf("lib/process/system-optimizer.ts")}";
    import { VirtualClock } from "${urlOf("test/support/virtual-clock.ts")}";
    const clock = new VirtualClock();
    const counts = [];
    const point = { x: 1 };
    function callsUntilOptimized() {
      // Equal source texts would share their code.
      const sum = new Function("point", \`let total = \${counts.length};\${"total += point.x;".repeat(30)} return total;\`);
      let calls = 0;
      do sum(point);
      while (++calls < 20_000 && !%ActiveTierIsTurbofan(sum));
      counts.push(calls);
    }
    %NeverOptimizeFunction(callsUntilOptimized);
    ${body}
    console.log(JSON.stringify(counts));`;
  const flags = ["--allow-natives-syntax", "--single-threaded", "--input-type=module"];
  return JSON.parse((await mustRun(process.execPath, [...flags, "-e", script])).stdout);
}

test("after startup, V8 optimizes a function within 100 calls instead of thousands", async () => {
  const [usual, early] = await run(`
    optimizeEarly(clock);
    callsUntilOptimized();
    await clock.advance(1000);
    callsUntilOptimized();`);
  assert(usual > 16_000, `${usual} calls by default`);
  assert(early < 100, `${early} calls`);
});

test("a paced optimizer waits longer the higher the load is, up to V8's default, which it restores", async () => {
  const [usual, ...paced] = await run(`
    let requests = 0;
    const stop = paceOptimizer(clock, () => requests);
    callsUntilOptimized();
    for (const perSecond of [0, 500, 100_000, 1]) {
      requests += perSecond;
      await clock.advance(1000);
      callsUntilOptimized();
    }
    stop();
    await clock.advance(1000);
    callsUntilOptimized();`);
  const savedThousands = paced.map((calls) => Math.round(Math.abs(usual - calls) / 1000));
  assert.deepEqual(savedThousands, [16, 14, 0, 16, 0], `${usual} calls by default, and then ${paced}`);
});
