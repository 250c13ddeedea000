// Tests of how garbage collection adapts to the memory budget.
import assert from "node:assert/strict";
import { test } from "node:test";
import { mustRun } from "../../support/process.ts";

const mebibyte = 1024 * 1024;
const moduleUrl = new URL("../../../server/lib/system/system-garbage.ts", import.meta.url);

test("the young generation stays in proportion to the budget, also after a thread has started", async () => {
  const script = `
    import { setImmediate, setTimeout } from "node:timers/promises";
    import { getHeapSpaceStatistics } from "node:v8";
    import { Worker } from "node:worker_threads";
    import { limitGarbage } from "${moduleUrl}";
    limitGarbage(64 * ${mebibyte}, () => 0);
    const kept = [];
    let maxBytes = 0;
    for (let round = 0; round < 30; round++) {
      if (round === 10) {
        // A collection between the start of the thread and the next check would double the young generation once. So it is
        // emptied first, and this thread blocks until a check is due. Timers run right after immediates.
        await setImmediate();
        gc({ type: "minor" });
        const workerData = new Int32Array(new SharedArrayBuffer(4));
        const code = "const { workerData } = require('node:worker_threads'); workerData[0] = 1; Atomics.notify(workerData, 0)";
        new Worker(code, { eval: true, execArgv: [], workerData });
        Atomics.wait(workerData, 0, 0);
        Atomics.wait(workerData, 0, 1, 30);
      }
      // Timers fire in order, so a check runs before every round.
      await setTimeout(30);
      kept.push(Array.from({ length: 20_000 }, (_, index) => ({ index })));
      maxBytes = Math.max(maxBytes, getHeapSpaceStatistics().find((space) => space.space_name === "new_space").space_size);
    }
    console.log(maxBytes);`;
  const { stdout } = await mustRun(process.execPath, ["--expose-gc", "--input-type=module", "--eval", script]);
  assert(Number(stdout) > 0 && Number(stdout) <= 8 * mebibyte, stdout);
});

test("a large response is collected once it is released, before anything else is allocated", async () => {
  const script = `
    import { setTimeout } from "node:timers/promises";
    import { limitGarbage } from "${moduleUrl}";
    const response = Array.from({ length: 100 }, () => Buffer.allocUnsafe(${mebibyte}));
    limitGarbage(64 * ${mebibyte}, () => response.length * ${mebibyte});
    // Timers fire in order, so a check runs during each wait.
    await setTimeout(30);
    response.length = 0;
    await setTimeout(30);
    console.log(process.memoryUsage().arrayBuffers);`;
  const { stdout } = await mustRun(process.execPath, ["--input-type=module", "--eval", script]);
  assert(Number(stdout) > 0 && Number(stdout) < 10 * mebibyte, stdout);
});

test("checks return to the normal interval while large buffers do not change", async () => {
  const script = `
    import { setTimeout } from "node:timers/promises";
    import { limitGarbage } from "${moduleUrl}";
    const kept = Buffer.allocUnsafe(100 * ${mebibyte});
    let checks = 0;
    limitGarbage(64 * ${mebibyte}, () => (checks++, kept.length));
    for (const delayMs of [30, 30, 300, 30]) await setTimeout(delayMs);
    checks = 0;
    const startMs = performance.now();
    await setTimeout(250);
    console.log((performance.now() - startMs) / checks);`;
  const { stdout } = await mustRun(process.execPath, ["--input-type=module", "--eval", script]);
  // A busy machine only lengthens the interval.
  assert(Number(stdout) > 15, stdout);
});

test("far below the budget, the heap is kept small only under a light load", async () => {
  // The script controls the clock and the utilization, so the speed of the machine does not matter.
  const script = `
    import { syncBuiltinESMExports } from "node:module";
    import v8, { getHeapSpaceStatistics } from "node:v8";
    import { systemClock } from "${import.meta.resolve("../../../lib/time/system-clock.ts")}";
    import { limitGarbage } from "${moduleUrl}";
    let nowMs = 0, check, utilization;
    systemClock.nowMs = () => nowMs;
    systemClock.setTimer = (_, callback) => {
      check = callback;
      return { cancel() {} };
    };
    performance.eventLoopUtilization = () => ({ idle: 3000, active: 0, utilization });
    const stop = limitGarbage(4096 * ${mebibyte}, () => 0);
    nowMs += 1000;
    const run = (load) => {
      utilization = load;
      check();
      const recent = [];
      let oldBytes = 0;
      const spaceOf = (name) => getHeapSpaceStatistics().find((space) => space.space_name === name);
      for (let round = 0; round < 2000; round++, check()) {
        recent[round % 400] = Array.from({ length: 2000 }, (_, index) => ({ index }));
        oldBytes = Math.max(oldBytes, spaceOf("old_space").space_used_size);
      }
      return { youngBytes: spaceOf("new_space").space_size, oldBytes };
    };
    const [light, heavy] = [run(0.1), run(0.9)];
    let percent;
    v8.setFlagsFromString = (flag) => (percent = /percent=(.*)/.exec(flag)?.[1] ?? percent);
    syncBuiltinESMExports();
    const percents = [];
    for (utilization of [0.3, 0.2, 0.3, 0.6]) {
      check();
      percents.push(Number(percent));
    }
    stop();
    percents.push(Number(percent));
    console.log(JSON.stringify([light, heavy, percents]));`;
  const flags = ["--expose-gc", "--predictable", "--input-type=module"];
  const { stdout } = await mustRun(process.execPath, [...flags, "--eval", script]);
  const [light, heavy, percents] = JSON.parse(stdout);
  assert(light.youngBytes <= 4 * mebibyte, stdout);
  assert(heavy.youngBytes > 4 * mebibyte && heavy.oldBytes > 1.5 * light.oldBytes, stdout);
  assert.deepEqual(percents, [300, 20, 20, 300, 0]);
});
