import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { suspend, threadStates } from "./suspend.ts";

test("suspend resolves only when every thread has stopped", async (t) => {
  const program = `
    const { Worker } = require("node:worker_threads");
    new Worker("for (;;);", { eval: true }).once("online", () => console.log("ready"));`;
  const child = spawn(process.execPath, ["-e", program], { stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => child.kill("SIGKILL"));
  await once(child.stdout, "data");
  for (let round = 0; round < 50; round++) {
    await suspend(child);
    assert.deepEqual(new Set(threadStates(child.pid!)), new Set(["T"]));
    child.kill("SIGCONT");
  }
});

test("suspend resolves if the process exits", async () => {
  const child = spawn(process.execPath, ["-e", "setInterval(() => {}, 1000)"], { stdio: "ignore" });
  const exited = once(child, "exit");
  child.kill("SIGKILL");
  await suspend(child);
  await exited;
  await suspend(child);
  assert.deepEqual(threadStates(child.pid!), []);
});
