// The behavior whose implementation differs between Linux, macOS and Windows. These tests use no shell syntax or signal
// other than SIGKILL, so that they run on all three.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startShellCommand } from "../../../../tools/cli/process/program.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launchNode, mustRun, run } from "../../../support/process.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";

function dirWithSpace(t: TestContext): string {
  const dir = join(tempDir(t), "my project");
  mkdirSync(dir);
  return dir;
}

test("a member keeps its data through a defragmentation, a crash and a restore", async (t) => {
  const cwd = dirWithSpace(t);
  const [url, peerUrl] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
  const quorate = (...args: string[]) => mustRun(process.execPath, [quorateProgram, ...args], { cwd });
  const serve = (dataDir: string) =>
    launchNode(
      [quorateProgram, `--data-dir=${dataDir}`, `--listen-client-urls=${url}`, `--listen-peer-urls=${peerUrl}`],
      { cwd, stopSignal: "SIGKILL" },
    );
  const open = () => connect({ endpoints: [url], connectTimeout: "60s" });
  {
    await using _member = serve("data");
    await using client = await open();
    await client.kv.put("before", "1");
    await quorate("defrag", `--endpoints=${url}`);
    // Windows refuses to remove the files of a generation that is still open.
    assert.deepEqual(readdirSync(join(cwd, "data", "member", "store")), ["gen-2"]);
    await client.kv.put("after", "2");
  }
  {
    await using _member = serve("data");
    await using _client = await open();
    await quorate("snapshot", "save", "snapshot.db", `--endpoints=${url}`);
  }
  await quorate("snapshot", "restore", "snapshot.db", "--data-dir=restored", "--exact");
  await using _member = serve("restored");
  await using client = await open();
  assert.equal((await client.kv.get("before"))?.value, "1");
  assert.equal((await client.kv.get("after"))?.value, "2");
});

/** Starts `quorate lock -- npm start` with a program that runs forever, and resolves when the program has started. */
async function lockNpmStart(t: TestContext, endpoint: string) {
  const cwd = dirWithSpace(t);
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ scripts: { start: "node app.cjs" } }));
  writeFileSync(join(cwd, "app.cjs"), 'console.log("running"); setInterval(() => {}, 1000);');
  const lock = launchNode([quorateProgram, "lock", "job", `--endpoints=${endpoint}`, "--", "npm", "start"], { cwd });
  await lock.waitForOutput("running");
  return lock;
}

// In both tests, the output pipes close only when every process that inherited them has exited.
test("the processes of `npm start` end when the lock is lost", { timeout: 120_000 }, async (t) => {
  await using server = await startTestServer();
  await using client = await connect({ endpoints: [server.endpoint] });
  await using lock = await lockNpmStart(t, server.endpoint);
  await client.kv.delete({ prefix: "job/" });
  const [status] = await lock.closed;
  assert.notEqual(status, 0);
  assert.match(lock.stderr, /lost/);
});

test("the processes of `npm start` end when the command is killed", { timeout: 120_000 }, async (t) => {
  await using server = await startTestServer();
  await using lock = await lockNpmStart(t, server.endpoint);
  await lock.kill();
  await lock.closed;
});

test("a program gets its arguments unchanged, and a missing one is reported", async (t) => {
  await using server = await startTestServer();
  const cwd = dirWithSpace(t);
  const lock = (...command: string[]) =>
    run(process.execPath, [quorateProgram, "lock", "job", `--endpoints=${server.endpoint}`, "--", ...command], { cwd });
  const args = ["two words", 'a "quote"', "%PATH% & $HOME"];
  const script = "console.log(JSON.stringify(process.argv.slice(1))); process.exitCode = 7";
  const found = await lock(process.execPath, "-e", script, ...args);
  assert.deepEqual([found.status, JSON.parse(found.stdout)], [7, args]);

  const missing = await lock("no-such-program");
  // On Windows, the status and the message come from cmd.exe.
  assert.notEqual(missing.status, 0);
  assert.match(missing.stderr, /no-such-program/);
});

test("a reload command reports its status, and a server that it started outlives this program", async (t) => {
  const cwd = dirWithSpace(t);
  const [request, response] = [join(cwd, "request"), join(cwd, "response")];
  const server = `setInterval(() => {
    if (!fs.existsSync(${JSON.stringify(request)})) return;
    fs.renameSync(${JSON.stringify(request)}, ${JSON.stringify(response)});
    process.exit();
  }, 20);`;
  // Windows cannot remove the working directory of a process.
  const reload = `const options = { detached: true, stdio: "ignore", cwd: require("node:os").tmpdir() };
    require("node:child_process").spawn(process.execPath, ["-e", ${JSON.stringify(server)}], options).unref();
    process.exitCode = 1;`;
  writeFileSync(join(cwd, "reload.cjs"), reload);
  const module = new URL("../../../../tools/cli/process/program.ts", import.meta.url);
  const main = `import { startShellCommand } from ${JSON.stringify(module)};
    const options = { environment: process.env, leftovers: "leave", warn: console.log };
    const { child, ended } = await startShellCommand("node reload.cjs", new AbortController().signal, options);
    await ended;
    console.log("status " + child.exitCode);`;
  const { output } = await run(process.execPath, ["--input-type=module", "-e", main], { cwd });
  writeFileSync(request, "");
  await waitFor("the server responds", () => existsSync(response));
  assert.equal(output, "status 1\n");
});

test("the error of a shell that cannot start omits the command line", async () => {
  // Node.js rejects this variable on every platform.
  const options = { environment: { INVALID: "\0" }, leftovers: "stop", warn: assert.fail } as const;
  await assert.rejects(startShellCommand("echo SECRET", new AbortController().signal, options), {
    message: /^failed to run the shell: (?!.*SECRET).*INVALID/s,
  });
});
