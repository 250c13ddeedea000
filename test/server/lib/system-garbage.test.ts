// Tests of the V8 flags that adapt the heap to the memory budget.
import assert from "node:assert/strict";
import { test } from "node:test";
import { mustRun } from "../../support/process.ts";

const mebibyte = 1024 * 1024;

test("the young generation stays in proportion to the budget, also after a thread has started", async () => {
  const script = `
    import { once } from "node:events";
    import { setTimeout } from "node:timers/promises";
    import { getHeapSpaceStatistics } from "node:v8";
    import { Worker } from "node:worker_threads";
    import { limitGarbage } from "${new URL("../../../server/lib/system-garbage.js", import.meta.url)}";
    limitGarbage(64 * ${mebibyte});
    const kept = [];
    let maxBytes = 0;
    for (let round = 0; round < 30; round++) {
      if (round === 10) await once(new Worker("", { eval: true, execArgv: [] }), "exit");
      // Timers fire in order, so a check runs before every round.
      await setTimeout(30);
      kept.push(Array.from({ length: 20_000 }, (_, index) => ({ index })));
      maxBytes = Math.max(maxBytes, getHeapSpaceStatistics().find((space) => space.space_name === "new_space").space_size);
    }
    console.log(maxBytes);`;
  const { stdout } = await mustRun(process.execPath, ["--input-type=module", "--eval", script]);
  assert(Number(stdout) > 0 && Number(stdout) <= 8 * mebibyte, stdout);
});
