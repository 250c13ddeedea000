import assert from "node:assert/strict";
import { test } from "node:test";
import { launch, launchNode, mustRun, run } from "./process.ts";
import { threadStates } from "./suspend.ts";
import { waitFor } from "./wait.ts";

const idle = "setInterval(() => {}, 1000);";

test("run returns the status and output; mustRun rejects a failure", async () => {
  const args = ["-e", "process.stdin.pipe(process.stdout); console.error('bad'); process.exitCode = 3"];
  const { status, stdout, stderr } = await run(process.execPath, args, { input: "é" });
  assert.deepEqual([status, stdout, stderr], [3, "é", "bad\n"]);
  await assert.rejects(mustRun(process.execPath, args), /exited with status 3\nbad/);
});

test("a missing program is reported", async () => {
  await assert.rejects(run("/no/such/program", []), { code: "ENOENT" });
  const child = launch("/no/such/program", []);
  await assert.rejects(child.waitForOutput("ready"), /ENOENT/);
  assert.deepEqual(await child.stop(), [null, null]);
});

test("waitForOutput rejects on timeout and on exit", async () => {
  await using child = launchNode(["-e", idle]);
  await assert.rejects(child.waitForOutput("ready", 1), /timed out after 1 ms/);
  child.signal("SIGKILL");
  await assert.rejects(child.waitForOutput("ready"), /exited with SIGKILL/);
});

test("stop escalates to SIGKILL", async () => {
  const program = `process.on("SIGTERM", () => {}); console.log("ready"); ${idle}`;
  const child = launchNode(["-e", program], { stopTimeoutMs: 1 });
  await child.waitForOutput("ready");
  assert.deepEqual(await child.stop(), [null, "SIGKILL"]);
});

test("a child is killed when its parent exits", async () => {
  const program = `const { launchNode } = await import(${JSON.stringify(new URL("./process.ts", import.meta.url))});
    console.log(String(launchNode(["-e", "${idle}"]).pid));
    process.exit();`;
  const pid = Number((await mustRun(process.execPath, ["--input-type=module", "-e", program])).stdout);
  assert(pid > 0);
  // The orphan stays a zombie if the container's init does not reap it.
  await waitFor("the child has exited", () => threadStates(pid).every((state) => "ZX".includes(state)));
});

test("a process group can be stopped after it has exited together with another child", async () => {
  const children = [0, 1].map(() => launch("sleep", ["1000"], { detached: true }));
  for (const child of children) child.signal("SIGKILL");
  // Block the event loop, so that Node reaps both at once.
  while (!children.flatMap(({ pid }) => threadStates(pid)).every((state) => "ZX".includes(state)));
  await Promise.race(children.map(({ exited }) => exited));
  await Promise.all(children.map((child) => child.stop()));
});
