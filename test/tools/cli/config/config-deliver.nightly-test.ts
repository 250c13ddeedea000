// `quorate config render` and `quorate config exec`, with auth enabled.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { generateEncryptionKey } from "../../../../recipes/index.ts";
import { targets } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { type ConfigCluster, startConfigCluster } from "./config-cluster.ts";

/** Creates a template and a reload command that logs the file, and fails if it contains `bad`. */
function createFiles(t: TestContext, text: string) {
  const dir = tempDir(t);
  const [template, output, log] = [join(dir, "template"), join(dir, "output"), join(dir, "log")];
  writeFileSync(template, text);
  writeFileSync(log, "");
  return {
    dir,
    output,
    flags: ["--template", template, "--output", output],
    reload: `--reload-command=cat ${output} >>${log}; ! grep -q bad ${output}`,
    read: (): string => readFileSync(output, "utf8"),
    reloads: (): string => readFileSync(log, "utf8"),
  };
}

/** Prints its variables and signals. It exits at once in the mode `crash`, and ignores SIGTERM in the mode `stuck`. */
const program = `
[ "$APP_MODE" = crash ] && exit 5
trap 'echo HUP' HUP
trap '[ "$APP_MODE" = stuck ] || exit 42' TERM
echo "started $APP_MODE"
while :; do sleep 1000 & wait; done
`;

for (const target of targets()) {
  describe(target.name, () => {
    let cluster: ConfigCluster;
    before(async () => {
      cluster = await startConfigCluster(target, [
        "once",
        "watched",
        "env",
        "restarted",
        "crashed",
        "signalled",
        "missing",
      ]);
    });
    after(() => cluster.close());

    test("render writes a private file, reloads only after a change, and keeps the file after a failure", async (t) => {
      const { publish, run } = cluster;
      const [name, env] = ["config/once", { QUORATECTL_ENCRYPTION_KEYS: generateEncryptionKey() }];
      const files = createFiles(t, "{{password}} {{mode}}\n");
      const render = (...flags: string[]) =>
        run("app", ["render", name, ...files.flags, files.reload, ...flags], { env });
      const empty = await run("app", ["render", "config/missing", ...files.flags]);
      assert.deepEqual([empty.status, existsSync(files.output)], [3, false], empty.stderr);

      await publish(name, { password: "a&<b>", mode: "one" }, ["--secret=password"], env);
      assert.deepEqual(await render(), { status: 0, stdout: "", stderr: `updated ${files.output}\n` });
      assert.deepEqual([files.read(), statSync(files.output).mode & 0o777], ["a&<b> one\n", 0o600]);
      assert.match((await render("--mode=0664")).stderr, /is up to date/);
      assert.deepEqual([files.reloads(), statSync(files.output).mode & 0o777], ["a&<b> one\n", 0o664]);

      await publish(name, { password: "***" });
      const missing = await render();
      assert.equal(missing.status, 3);
      assert.match(missing.stderr, /failed to render .*template: no value for mode\n$/);
      await publish(name, { password: "***", mode: "bad" });
      const failed = await render();
      assert.equal(failed.status, 1);
      assert.match(failed.stderr, /failed to reload .*output: the command exited with status 1\n$/);
      assert.deepEqual([files.read(), files.reloads()], ["a&<b> one\n", "a&<b> one\na&<b> bad\na&<b> one\n"]);
      assert.deepEqual(readdirSync(files.dir).sort(), ["log", "output", "template"]);
      const slow = ["render", name, ...files.flags, "--reload-command=sleep 1000", "--reload-timeout=10ms"];
      assert.match((await run("app", slow, { env })).stderr, /timed out/);
      const below = ["--template", join(files.dir, "template"), "--output", join(files.output, "child")];
      assert.equal((await run("app", ["render", name, ...below], { env })).status, 6);
    });

    test("render reads plain keys, follows a link, and reloads after it was killed before the reload", async (t) => {
      const files = createFiles(t, "{{http.port}}\n");
      writeFileSync(join(files.dir, "target"), "old\n");
      symlinkSync("target", files.output);
      await cluster.root.kv.put("plain/tree/http/port", "80");
      await cluster.root.kv.put("plain/document", "http:\n  port: 81\n");
      const args = ["render", "plain/tree/", "--source=prefix", ...files.flags];
      const killed = cluster.start(t, "app", [...args, "--reload-command=kill -KILL $PPID"]);
      assert.deepEqual([await killed.closed, files.read()], [[null, "SIGKILL"], "80\n"], killed.stderr);
      for (let i = 0; i < 2; i++) await cluster.run("app", [...args, files.reload]);
      await cluster.run("app", ["render", "plain/document", "--source=key", ...files.flags, files.reload]);
      assert.deepEqual([files.reloads(), lstatSync(files.output).isSymbolicLink()], ["80\n81\n", true]);
    });

    test("render restores the file if it is interrupted during a reload that fails", async (t) => {
      const files = createFiles(t, "{{mode}}\n");
      writeFileSync(files.output, "old\n");
      await cluster.root.kv.put("plain/interrupted", "mode: bad");
      const reload = `--reload-command=grep -q old ${files.output} || { kill -TERM $PPID; sleep 0.3; exit 1; }`;
      const { status } = await cluster.run("app", [
        "render",
        "plain/interrupted",
        "--source=key",
        ...files.flags,
        reload,
      ]);
      assert.deepEqual([status, files.read()], [1, "old\n"]);
    });

    test("render --watch is a canary: a missing value, a failed reload or a failed check rolls back", async (t) => {
      const { publish, start, waitForInstances } = cluster;
      const name = "config/watched";
      const files = createFiles(t, "{{mode}}\n");
      await publish(name, { mode: "one" });
      const check = [`--check-command=! grep -q sick ${files.output}`, "--check-interval=20ms", "--check-timeout=20s"];
      const flags = [...files.flags, files.reload, "--watch", "--instance=proxy", "--labels=zone=eu", ...check];
      const renderer = start(t, "app", ["render", name, ...flags]);
      const canary = ["--canary-labels=zone=eu", "--auto-promote"];
      for (const [values, reason] of [
        [{ typo: "two" }, /no value for mode/],
        [{ mode: "bad" }, /the command exited with status 1/],
        [{ mode: "sick" }, /unhealthy|health check/],
      ] as const) {
        await waitForInstances(name, "proxy 1 applied");
        const { status, stderr } = await publish(name, values, [...canary, "--bake-time=1h", "--timeout=1m"]);
        assert.equal(status, 8, stderr);
        assert.match(stderr, reason);
      }
      await waitForInstances(name, "proxy 1 applied");
      const { status, stderr } = await publish(name, { mode: "two" }, [...canary, "--bake-time=0s"]);
      assert.equal(status, 0, stderr);
      assert.equal(files.reloads(), "one\nbad\none\nsick\none\ntwo\n");
      assert.deepEqual(await renderer.stop(), [0, null]);
      assert.deepEqual((await cluster.json(["status", name]))["instances"], []);
    });

    test("render --watch retries a failed reload of plain keys", async (t) => {
      const files = createFiles(t, "{{mode}}\n");
      const blocker = join(files.dir, "blocker");
      await cluster.root.kv.put("plain/retried/mode", "one");
      const args = ["render", "plain/retried/", ...files.flags, `${files.reload} && test ! -e ${blocker}`, "--watch"];
      assert.match((await cluster.run("app", args)).stderr, /add --source prefix/);
      const renderer = cluster.start(t, "app", [...args, "--source=prefix"]);
      await renderer.waitForOutput("watching");
      writeFileSync(blocker, "");
      await cluster.root.kv.put("plain/retried/mode", "two");
      await renderer.waitForOutput("rejected a configuration update");
      rmSync(blocker);
      await waitFor("the retry succeeds", () => renderer.stderr.includes("valid again"), 60_000);
      assert.equal(files.read(), "two\n");
    });

    test("render keeps its file while the source is empty, and does not start with one", async (t) => {
      const files = createFiles(t, "{{mode}}\n");
      await cluster.root.kv.put("plain/emptied/mode", "one");
      const args = ["render", "plain/emptied/", "--source=prefix", ...files.flags];
      const renderer = cluster.start(t, "app", [...args, "--watch"]);
      await renderer.waitForOutput("watching");
      await cluster.root.kv.delete("plain/emptied/mode");
      await renderer.waitForOutput("the source is required");
      for (const source of [["plain/emptied/", "--source=prefix"], ["plain/none", "--source=key"], ["plain/none"]]) {
        const { status, stderr } = await cluster.run("app", ["render", ...source, ...files.flags]);
        assert.deepEqual([status === 0, /the source is required/.test(stderr)], [false, true], stderr);
      }
      assert.equal(files.read(), "one\n");
      await cluster.root.kv.put("plain/emptied/mode", "two");
      await renderer.waitForOutput("valid again");
      assert.equal(files.read(), "two\n");
    });

    test("exec passes values but not keys, returns the exit status, and starts from its cache", async (t) => {
      const { publish, run, start } = cluster;
      const [name, env] = ["config/env", { QUORATECTL_ENCRYPTION_KEYS: generateEncryptionKey() }];
      const dir = tempDir(t);
      const [cache, result] = [join(dir, "cache"), join(dir, "result")];
      await publish(name, { db: { password: "hunter2", maxIdle: 5 } }, ["--secret=db.password"], env);
      const script =
        'echo "$APP_DB__PASSWORD $APP_DB__MAX_IDLE keys=$QUORATECTL_ENCRYPTION_KEYS"; read line; echo $line; exit 7';
      const args = ["exec", name, "--cache-file", cache, "--", "/bin/sh", "-c"];
      const child = start(t, "app", [...args, script], { env: { ...env, APP_DB__MAX_IDLE: "1" }, input: "stdin\n" });
      assert.deepEqual([await child.closed, child.stdout], [[7, null], "hunter2 5 keys=\nstdin\n"], child.stderr);
      assert(!readFileSync(cache, "utf8").includes("hunter2"));

      const offline = ["exec", "--endpoints=127.0.0.1:1", "--command-timeout=100ms", "--env-prefix=", ...args.slice(1)];
      const cached = await run("app", [...offline, `echo $DB__PASSWORD >${result}`], { env });
      assert.deepEqual([cached.status, readFileSync(result, "utf8")], [0, "hunter2\n"], cached.stderr);
      await publish(name, { baseURL: "new" }, [], env);
      const listed = await run("app", ["exec", name, "--", "/bin/sh", "-c", `env | grep ^APP_ | sort >${result}`], {
        env: { ...env, APP_BASE_URL: "old", APP_OTHER: "kept" },
      });
      assert.equal(readFileSync(result, "utf8"), "APP_OTHER=kept\nAPP_baseURL=new\n", listed.stderr);
      await publish(name, { Home: "setting" }, [], env);
      await run("app", ["exec", name, "--env-prefix=", "--", "/bin/sh", "-c", `echo $HOME $Home >${result}`], {
        env: { ...env, HOME: dir },
      });
      assert.equal(readFileSync(result, "utf8"), `${dir} setting\n`);
      const absent = await run("app", ["exec", name, "--", join(dir, "absent")], { env });
      assert.equal(absent.status, 1);
      assert.match(absent.stderr, /^Error: failed to run .*absent: .*ENOENT/);
    });

    test("exec --restart restarts on a change, and returns to the previous values if the program crashes", async (t) => {
      const { publish, start, waitForInstances } = cluster;
      const name = "config/restarted";
      await publish(name, { mode: "stuck" });
      const flags = ["--restart", "--instance=app", "--start-period=1h", "--stop-timeout=100ms"];
      const child = start(t, "app", ["exec", name, ...flags, "--", "/bin/sh", "-c", program]);
      await child.waitForOutput("started stuck\n");
      await waitForInstances(name, "app 1 applied");
      const { status, stderr } = await publish(name, { mode: "crash" }, ["--canary-instances=app", "--auto-promote"]);
      assert.equal(status, 8, stderr);
      assert.match(stderr, /the program exited with status 5 within the start period/);
      await child.waitForOutput(() => child.stdout === "started stuck\nstarted stuck\n");
      child.signal("SIGHUP");
      await child.waitForOutput("HUP\n");
      await publish(name, { mode: "two" }, ["--wait=false"]);
      await child.waitForOutput("started two\n");
      child.signal("SIGTERM");
      assert.deepEqual(await child.closed, [42, null]);
      assert.equal(child.stdout, "started stuck\nstarted stuck\nHUP\nstarted two\n");
    });

    test("exec forwards a signal that arrives between the program's start and the first report", async (t) => {
      const name = "config/signalled";
      await cluster.publish(name, { mode: "one" });
      const script = "trap 'exit 42' TERM; kill -TERM $PPID; while :; do sleep 0.05; done";
      const child = cluster.start(t, "app", ["exec", name, "--restart", "--", "/bin/sh", "-c", script]);
      assert.deepEqual(await child.closed, [42, null], child.stderr);
    });

    test("a signal ends render and exec while --encryption-keys-file is a pipe that blocks", async (t) => {
      const { dir, flags } = createFiles(t, "");
      for (const [command, ...rest] of [
        ["render", ...flags],
        ["exec", "--", "/bin/true"],
      ] as const) {
        const pipe = join(dir, command);
        execFileSync("mkfifo", [pipe]);
        const child = cluster.start(t, "app", [command, "config/once", `--encryption-keys-file=${pipe}`, ...rest]);
        // Opening a pipe for writing waits until the command has opened it for reading.
        const writer = await open(pipe, "w");
        child.signal("SIGTERM");
        await writer.close();
        assert.deepEqual(await child.closed, [null, "SIGTERM"], child.stderr);
      }
    });

    test("a program that crashes later does not deregister, so a rollout sees its instance disappear", async (t) => {
      const [name, flag] = ["config/crashed", join(tempDir(t), "crash")];
      await cluster.publish(name, { mode: "one" });
      const script = `until [ -e ${flag} ]; do sleep 0.05; done; exit 3`;
      const args = ["exec", name, "--restart", "--instance=app", "--", "/bin/sh", "-c", script];
      const finished = cluster.run("app", args, { env: { PATH: process.env["PATH"] } });
      await cluster.waitForInstances(name, "app 1 applied");
      const canary = await cluster.publish(name, { mode: "one", unused: null }, [
        "--canary-instances=app",
        "--bake-time=1h",
      ]);
      assert.equal(canary.status, 0, canary.stderr);
      await cluster.waitForInstances(name, "app 2 baking");
      writeFileSync(flag, "");
      assert.equal((await finished).status, 3);
      const [report] = await cluster.root.kv.keys({ prefix: `${name}/reports/instances/` });
      const leaseId = report && (await cluster.root.kv.get(report.key))?.leaseId;
      // Do not wait for the TTL.
      if (leaseId !== undefined) await cluster.root.lease.revoke(leaseId);
      const { status, stderr } = await cluster.run("deploy", ["finish", name]);
      assert.equal(status, 8);
      assert.match(stderr, /app disappeared without shutting down/);
    });

    test("exec --restart follows plain keys, and ends when the program exits after its start period", async (t) => {
      const log = join(tempDir(t), "log");
      writeFileSync(log, "");
      await cluster.root.kv.put("plain/exec/status", "0");
      const script = `echo $APP_STATUS $$ >>${log}; exec sleep 1000`;
      const args = ["exec", "plain/exec/", "--source=prefix", "--restart", "--start-period=0s"];
      const finished = cluster.run("app", [...args, "--", "/bin/sh", "-c", script], {
        env: { PATH: process.env["PATH"] },
      });
      const runs = (): string[][] =>
        readFileSync(log, "utf8")
          .split("\n")
          .slice(0, -1)
          .map((line) => line.split(" "));
      await waitFor("the program has started", () => runs().length === 1);
      await cluster.root.kv.put("plain/exec/status", "9");
      await waitFor("the program has restarted", () => runs()[1]?.[0] === "9");
      // A round trip outlasts the timer of the start period.
      await cluster.root.kv.put("plain/other", "");
      process.kill(Number(runs()[1]![1]), "SIGKILL");
      assert.equal((await finished).status, 137);
    });
  });
}
