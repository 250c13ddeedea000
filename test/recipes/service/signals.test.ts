// Tests `exitOn` and `drainBeforeListeners`, the two ways in which an application lets a service handle its signals.
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";
import { connectService } from "../../../recipes/index.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { run } from "../../support/process.ts";

const recipesUrl = JSON.stringify(pathToFileURL(join(repositoryRoot, "recipes/index.ts")));
/** These services never need the cluster. */
const offline = { connection: { endpoints: "http://127.0.0.1:1", lazy: true } };
const connectSource = `async (options) =>
  (await import(${recipesUrl})).connectService({ ...${JSON.stringify(offline)}, exitOn: ["SIGINT", "SIGTERM"], ...options })`;

/** Runs `body` in a process that only an exit ends. `at(ms, signal)` delivers a signal at that time. */
async function runScript(body: string): Promise<[status: number | null, stdout: string]> {
  const script = `
    const connect = ${connectSource};
    const at = (ms, signal) => ((performance.now = () => ms), process.emit(signal));
    setInterval(() => {}, 1000);
    ${body}`;
  const { status, stdout } = await run(process.execPath, ["--input-type=module", "-e", script], { timeoutMs: 60_000 });
  return [status, stdout];
}

for (const [delayMs, second, expected] of [
  [500, "SIGINT", [0, "closed\n"]],
  [500, "SIGTERM", [0, "closed\n"]],
  [501, "SIGINT", [1, ""]],
  [501, "SIGTERM", [1, ""]],
] as const) {
  test(`with exitOn, ${second} ${delayMs} ms after SIGINT exits with ${expected[0]}`, async () => {
    const body = `(await connect()).on("close", () => console.log("closed")); at(0, "SIGINT"); at(${delayMs}, "${second}");`;
    assert.deepEqual(await runScript(body), expected);
  });
}

test("with exitOn, the process exits after its last service, and keeps the application's exit code", async () => {
  const body = `
    for (const drainDelay of [0, 200, 0]) (await connect({ drainDelay })).on("close", () => console.log("closed"));
    process.exitCode = 7;
    process.emit("SIGTERM");`;
  assert.deepEqual(await runScript(body), [7, "closed\n".repeat(3)]);
});

test("a service that the application closes removes the listeners of exitOn", async () => {
  const quorate = await connectService({ ...offline, exitOn: ["SIGHUP"] });
  assert.equal(process.listenerCount("SIGHUP"), 1);
  await quorate.close();
  assert.equal(process.listenerCount("SIGHUP"), 0);
});

test("signals that cannot take effect are rejected", async () => {
  await using quorate = await connectService(offline);
  for (const signals of ["SIGTERM", true, ["SIGTREM"], ["SIGKILL"], ["SIGSTOP"], ["exit"], [15]] as never[]) {
    await assert.rejects(connectService({ ...offline, exitOn: signals }), /invalid exitOn: expected signals/);
    assert.throws(() => quorate.drainBeforeListeners(signals), /invalid signals: expected signals/);
  }
  await assert.rejects(connectService({ ...offline, signals: [] } as never), /signals/);
  for (const times of [{ drainDelay: "26s" }, { name: "web", gracePeriod: 1000 }] as const) {
    await assert.rejects(connectService({ ...offline, ...times }), /invalid gracePeriod: it includes drainDelay/);
  }
  const [error] = await once(new Worker(`(${connectSource})()`, { eval: true }), "error");
  assert.match(error.message, /a worker thread receives no signals/);
});

test("drainBeforeListeners changes nothing if one of its signals has no listener", async (t) => {
  await using quorate = await connectService(offline);
  const listener = (): void => undefined;
  process.on("SIGINT", listener);
  t.after(() => process.off("SIGINT", listener));
  const before = process.listeners("SIGINT");
  assert.throws(() => quorate.drainBeforeListeners(["SIGINT", "SIGHUP"]), { code: "FAILED_PRECONDITION" });
  assert.deepEqual(process.listeners("SIGINT"), before);
});

test("drainBeforeListeners delays only the current listeners, and then restores them", async (t) => {
  await using quorate = await connectService({ ...offline, drainDelay: 0 });
  t.after(() => process.removeAllListeners("SIGHUP"));
  const calls: string[] = [];
  const listenerOf = (name: string) => (signal: string) => calls.push(`${name} ${signal} ${quorate.state}`);
  const [always, first, later] = [listenerOf("on"), listenerOf("once"), listenerOf("later")];
  process.on("SIGHUP", always).once("SIGHUP", first);
  quorate.drainBeforeListeners(["SIGHUP"]);
  process.on("SIGHUP", later);
  for (let count = 0; count < 2; count++) process.emit("SIGHUP", "SIGHUP");
  await quorate.drain();
  const expected = ["later SIGHUP running", "later SIGHUP running", "on SIGHUP stopping", "once SIGHUP stopping"];
  assert.deepEqual([calls, process.listeners("SIGHUP")], [expected, [later, always]]);
});
