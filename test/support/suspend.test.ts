import assert from "node:assert/strict";
import { test } from "node:test";
import { launchNode } from "./process.ts";
import { suspend, threadStates } from "./suspend.ts";

test("suspend resolves only when every thread has stopped", async () => {
  const program = `
    const { Worker } = require("node:worker_threads");
    new Worker("for (;;);", { eval: true }).once("online", () => console.log("ready"));`;
  await using spinner = launchNode(["-e", program]);
  await spinner.waitForOutput("ready");
  const { child } = spinner;
  for (let round = 0; round < 50; round++) {
    await suspend(child);
    assert.deepEqual(new Set(threadStates(child.pid!)), new Set(["T"]));
    child.kill("SIGCONT");
  }
});

test("suspend resolves if the process exits", async () => {
  const { child, exited } = launchNode(["-e", "setInterval(() => {}, 1000)"]);
  child.kill("SIGKILL");
  await suspend(child);
  await exited;
  await suspend(child);
  assert.deepEqual(threadStates(child.pid!), []);
});
