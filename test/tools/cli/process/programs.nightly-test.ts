// Commands that run a program signal and await all of its processes, keep a terminal working, and withhold credentials.
// The programs wait for files that the tests create, so that no test depends on timing.
import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, type TestContext, test } from "node:test";
import { ConfigReleases, generateEncryptionKey } from "../../../../recipes/index.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launch, type TestProcess } from "../../../support/process.ts";
import { requires } from "../../../support/requirements.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { type ConfigCluster, startConfigCluster } from "../config/config-cluster.ts";
import { cleanEnvironment, longTimeouts, runInProcess } from "../run-program.ts";

let cluster: ConfigCluster;
before(async () => {
  cluster = await startConfigCluster(quorateTarget(), []);
});
after(() => cluster.close());

/** Stops once the file `finish` exists. A second signal kills it. It exits if its directory is removed. */
const app = `
const { existsSync, rmSync, writeFileSync } = require("node:fs");
const mode = process.env.APP_MODE ?? "app";
writeFileSync("running", "", { flag: "wx" });
let isStopping = false;
for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => { isStopping = true; console.log(mode, "got", name); });
setInterval(() => {
  if (!existsSync("app.js")) process.exit(1);
  if (!isStopping || !existsSync("finish")) return;
  rmSync("running");
  console.log(mode, "finished");
  process.exit(0);
}, 10);
console.log(mode, "started", process.pid);
`;

const stateOf = (pid: number): string => {
  try {
    return /\) (\w) /.exec(readFileSync(`/proc/${pid}/stat`, "utf8"))![1]!;
  } catch {
    return "gone";
  }
};
const isRunning = (pid: number): boolean => !["gone", "Z"].includes(stateOf(pid));
const keysOf = (name: string): Promise<number> => cluster.root.kv.count({ prefix: `${name}/` });
const publish = (name: string, mode: string) => new ConfigReleases(cluster.root, name).publish({ mode });

function project(t: TestContext, startScript = "node app.js; true") {
  const dir = tempDir(t);
  const write = (name: string, text = ""): void => writeFileSync(join(dir, name), text, { mode: 0o755 });
  write("app.js", app);
  write("package.json", JSON.stringify({ scripts: { start: startScript } }));
  write("job.sh", "#!/bin/sh\nnode app.js\necho unreachable\n");
  write("quorate", `#!/bin/sh\nexec "${process.execPath}" "${quorateProgram}" "$@"\n`);
  const env = {
    ...{ ...cleanEnvironment(), ...longTimeouts, ...cluster.login, npm_config_update_notifier: "false" },
    ...{ QUORATECTL_ENDPOINTS: cluster.endpoint, QUORATECTL_USER: "root" },
  };
  const start = (program: string, args: readonly string[], more: object = {}): TestProcess => {
    const child = launch(program, args, { cwd: dir, env: { ...env, ...more }, stdin: "pipe" });
    t.after(() => child.kill());
    return child;
  };
  return {
    write,
    start,
    has: (name: string): boolean => existsSync(join(dir, name)),
    quorate: (args: readonly string[], more?: object): TestProcess => start("./quorate", args, more),
  };
}

async function appPid(child: TestProcess): Promise<number> {
  await child.waitForOutput(/started \d+\s/);
  return Number(/started (\d+)/.exec(child.output)![1]);
}

test("config exec --restart starts npm again only after the application has stopped", async (t) => {
  const { quorate, write } = project(t);
  await publish("config/npm", "one");
  const child = quorate(["config", "exec", "config/npm", "--restart", "--start-period=0s", "--", "npm", "start"]);
  await child.waitForOutput("one started");
  await publish("config/npm", "two");
  await child.waitForOutput("one got SIGTERM");
  write("finish");
  await child.waitForOutput(/one finished.*two started/s);
  child.signal("SIGTERM");
  await child.closed;
  assert.match(child.stdout, /two finished/);
});

// npm forwards the signal to its child, which is the application itself if the shell has replaced itself with it.
for (const script of ["node app.js; true", "exec node app.js"]) {
  test(`service register signals the application of the npm script "${script}" once, and waits for it`, async (t) => {
    const { quorate, write, has } = project(t, script);
    const child = quorate([
      "service",
      "register",
      "web",
      "--address=127.0.0.1:1",
      "--drain-delay=0",
      "--",
      "npm",
      "start",
    ]);
    await appPid(child);
    await child.waitForOutput("is registered");
    child.signal("SIGTERM");
    await child.waitForOutput("got SIGTERM");
    assert.equal(await keysOf("services/web"), 0);
    write("finish");
    await child.exited;
    assert(!has("running"), child.output);
  });
}

// Unlike npm, these keep the process name of Node.js.
for (const manager of ["yarn", "pnpm.cjs"]) {
  test(`${manager} is not signaled, because it would forward a second signal to its script`, async (t) => {
    const { quorate, write } = project(t);
    const source = `
      const child = require("node:child_process").spawn("node", ["app.js"], { stdio: "inherit" });
      process.on("SIGTERM", () => (console.log("repeated"), child.kill()));`;
    write(manager, source);
    const child = quorate(["lock", manager, "--", "node", `./${manager}`]);
    await appPid(child);
    child.signal("SIGTERM");
    await child.waitForOutput("got SIGTERM");
    write("finish");
    await child.closed;
    assert.match(child.stdout, /app finished/);
    assert.doesNotMatch(child.stdout, /repeated/);
  });
}

test("service register stops what a crashed wrapper leaves behind", async (t) => {
  const { quorate, write, has } = project(t);
  const wrapper = "node app.js & read line; exit 3";
  const child = quorate(["service", "register", "crash", "--address=127.0.0.1:1", "--", "sh", "-c", wrapper]);
  await appPid(child);
  await child.waitForOutput("is registered");
  child.child.stdin!.write("\n");
  await child.waitForOutput("got SIGTERM");
  await waitFor("the instance is deregistered", async () => (await keysOf("services/crash")) === 0);
  write("finish");
  assert.deepEqual([await child.exited, has("running")], [[3, null], false]);
});

for (const [kind, command] of [
  ["a script", ["./job.sh"]],
  ["another process group", ["bash", "-c", "set -m; node app.js & wait"]],
] as const) {
  test(`lock is held after SIGTERM until the child in ${kind} has stopped`, async (t) => {
    const { quorate, write, has } = project(t);
    const holder = quorate(["lock", "job", "--", ...command]);
    await appPid(holder);
    const next = quorate(["lock", "job", "--", "sh", "-c", "test ! -e running"]);
    holder.signal("SIGTERM");
    await holder.waitForOutput("got SIGTERM");
    await waitFor("the next command waits", async () => (await keysOf("job")) === 2);
    write("finish");
    assert.deepEqual([await holder.exited, has("running"), await next.exited], [[1, null], false, [0, null]]);
  });
}

test("lock waits for a background command, and on SIGINT stops it even if it ignores SIGINT", async (t) => {
  const child = project(t).quorate(["lock", "background", "--", "sh", "-c", "sleep 100 & echo started $!"]);
  const pid = await appPid(child);
  await child.waitForOutput("waiting for the processes that it started");
  assert.equal(await keysOf("background"), 1);
  child.signal("SIGINT");
  await child.exited;
  assert.deepEqual([isRunning(pid), await keysOf("background"), /SIGKILL/.test(child.stderr)], [false, 0, false]);
});

test("a program that does not stop is killed: after --stop-timeout, when the lock is lost, and when lock is killed", async (t) => {
  const start = async (name: string, flag: string) => {
    const child = project(t).quorate(["lock", name, flag, "--", "./job.sh"]);
    return { child, pid: await appPid(child) };
  };
  const [slow, lost, killed] = await Promise.all([
    start("slow", "--stop-timeout=10ms"),
    start("lost", "--stop-timeout=1h"),
    start("killed", "--stop-timeout=1h"),
  ]);
  slow.child.signal("SIGTERM");
  await cluster.root.lease.revoke((await cluster.root.kv.list({ prefix: "lost/" })).items[0]!.leaseId);
  killed.child.signal("SIGKILL");
  await Promise.all([slow.child.exited, lost.child.exited]);
  assert.deepEqual([isRunning(slow.pid), isRunning(lost.pid)], [false, false]);
  await lost.child.waitForOutput(/Error: .*lost/);
  await waitFor("the watchdog kills the program", () => !isRunning(killed.pid));
});

test("on a signal, watch stops its command before it exits", async (t) => {
  const { quorate, write, has } = project(t);
  const { revision } = await cluster.root.kv.put("watched", "");
  const child = quorate(["watch", "watched", `--rev=${revision}`, "--", "./job.sh"]);
  await appPid(child);
  child.signal("SIGTERM");
  await child.waitForOutput("got SIGTERM");
  write("finish");
  assert.deepEqual([await child.exited, has("running")], [[null, "SIGTERM"], false]);
});

test("a check leaves no process behind, and a reload command ends with its command", async (t) => {
  const { quorate, write } = project(t);
  const check = "--check-command=sleep 100 & echo started $! >&2; exit 1";
  await publish("config/reload", "one");
  write("template", "{{mode}}");
  write("finish");
  const checked = quorate(["service", "register", "checked", "--address=127.0.0.1:1", "--check-timeout=1m", check]);
  const render = ["config", "render", "config/reload", "--template=template", "--output=output"];
  const reloading = quorate([...render, "--reload-command=./job.sh"]);
  let stored = "";
  await waitFor("the check has failed", async () => {
    stored = (await cluster.root.kv.list({ prefix: "checked/" })).items.map(({ value }) => value).join();
    return /started \d+/.test(stored + checked.output);
  });
  assert(!isRunning(Number(/started (\d+)/.exec(stored + checked.output)![1])));
  const pid = await appPid(reloading);
  await reloading.kill();
  await waitFor("the watchdog stops the reload command", () => !isRunning(pid));
});

test("as PID 1, lock waits for an orphan but not for its zombie", requires("unshare"), async (t) => {
  const { start, write, has } = project(t);
  const namespace = ["--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"];
  const job = "(until [ -e finish ]; do sleep 0.01; done; touch done) &";
  const child = start("unshare", [...namespace, "./quorate", "lock", "init", "--", "sh", "-c", job]);
  await child.waitForOutput("waiting for the processes that it started");
  write("finish");
  assert.deepEqual([await child.exited, has("done")], [[0, null], true]);
});

test("no child process inherits credentials unless --pass-env names them", async (t) => {
  const { quorate, write } = project(t);
  const env = {
    ...{
      QUORATECTL_ENCRYPTION_KEYS: generateEncryptionKey(),
      ETCDCTL_USER: "root:password",
      ETCDCTL_PASSWORD: "password",
    },
    ...{ QUORATE_TOKEN: "join", ETCD_DISCOVERY_PASSWORD: "password", AWS_PROFILE: "own" },
  };
  const script =
    "echo saw $(env | grep -oE '^(QUORATE|ETCD|AWS)[A-Z_]*(USER|PASSWORD|KEYS|TOKEN|PROFILE|ENDPOINTS)' | sort) .";
  const program = ["--", "sh", "-c", script];
  const { revision } = await cluster.root.kv.put("event", "");
  await publish("config/env", "one");
  write("template", "{{mode}}");
  const commands = [
    ["lock", "env", ...program],
    ["watch", "event", `--rev=${revision}`, ...program],
    ["service", "register", "env", "--address=127.0.0.1:1", ...program],
    ["service", "register", "env", "--address=127.0.0.1:2", `--check-command=${script} >/proc/$PPID/cwd/seen`],
    ["config", "exec", "config/env", ...program],
    ["config", "render", "config/env", "--template=template", "--output=output", `--reload-command=${script}`],
  ];
  const seenBy = async (args: readonly string[]): Promise<string> => {
    const child = quorate(args, env);
    await child.waitForOutput(/saw .*\.|^services\/env\/127/m);
    const isCheck = args.some((arg) => arg.startsWith("--check-command"));
    const output = isCheck ? readFileSync(`/proc/${child.pid}/cwd/seen`, "utf8") : child.output;
    await child.kill("SIGTERM");
    return /saw (.*) \./.exec(output)![1]!;
  };
  for (const args of commands) assert.equal(await seenBy(args), "AWS_PROFILE QUORATECTL_ENDPOINTS", args.join(" "));
  const passed = await seenBy(["lock", "env", "--pass-env=QUORATECTL_USER", ...program]);
  assert.equal(passed, "AWS_PROFILE QUORATECTL_ENDPOINTS QUORATECTL_USER");
  const unused = await runInProcess(["lock", "env", "--pass-env=QUORATECTL_USER"]);
  assert.deepEqual([unused.status, unused.stderr], [128, "Error: --pass-env requires a command\n"]);
});

/** Starts an interactive shell on a pseudoterminal. */
function terminal(t: TestContext) {
  const files = project(t);
  const shell = files.start("script", ["-qc", "exec bash --norc -i", "/dev/null"], { TERM: "dumb", HISTFILE: "" });
  return { ...files, shell, type: (text: string) => void shell.child.stdin!.write(text) };
}

test(
  "on a terminal, a program reads stdin and /dev/tty, is suspended by Ctrl-Z, and gets Ctrl-C once",
  requires("script"),
  async (t) => {
    const { shell, type, write } = terminal(t);
    write("ask.sh", '#!/bin/sh\necho asking; read a; read b </dev/tty; echo "read $a $b" >/dev/tty; ./job.sh\n');
    type('./quorate lock tty --ttl=60 -- ./ask.sh; echo "status $?"\n');
    await shell.waitForOutput("asking");
    type("one\ntwo\n");
    await shell.waitForOutput("read one two");
    const pid = await appPid(shell);
    type("\x1a");
    await shell.waitForOutput("status 148");
    await waitFor("the program is suspended", () => stateOf(pid) === "T");
    type('fg; echo "status $?"\n');
    await waitFor("the program continues", () => stateOf(pid) !== "T");
    type("\x03");
    await shell.waitForOutput("got SIGINT");
    assert.equal(await keysOf("tty"), 1);
    write("finish");
    await shell.waitForOutput(/app finished.*status 1\s/s);
  },
);

/** Kills the command when its program is running, but `spawn` has not returned. */
const killInSpawn = `
const childProcess = require("node:child_process");
const { spawn } = childProcess;
delete process.env.NODE_OPTIONS;
childProcess.spawn = (file, ...args) => {
  const child = spawn(file, ...args);
  if (file !== "sleep") return child;
  require("node:fs").writeSync(1, "started " + child.pid + "\\n");
  process.kill(process.pid, "SIGKILL");
};
require("node:module").syncBuiltinESMExports();
`;

test(
  "a program is stopped if lock is killed while it starts the program, with or without a terminal",
  requires("script"),
  async (t) => {
    const { shell, type, write, quorate } = terminal(t);
    write("kill.cjs", killInSpawn);
    type("NODE_OPTIONS=--require=./kill.cjs ./quorate lock early-tty -- sleep 300\n");
    const child = quorate(["lock", "early", "--", "sleep", "300"], { NODE_OPTIONS: "--require=./kill.cjs" });
    const pids = await Promise.all([appPid(shell), appPid(child)]);
    await waitFor("the watchdogs stop the programs", () => !pids.some(isRunning));
  },
);

test(
  "on a terminal, a signal reaches the program's orphans, but no other process of the job",
  requires("script"),
  async (t) => {
    const { shell, type, write } = terminal(t);
    write("orphan.sh", '#!/bin/sh\n(node app.js &); echo "lock is $PPID."; sleep 100\n');
    type(`./quorate lock orphans -- ./orphan.sh | (cat; echo "pipe $?")\n`);
    await appPid(shell);
    await shell.waitForOutput(/lock is \d+\./);
    process.kill(Number(/lock is (\d+)/.exec(shell.output)![1]), "SIGTERM");
    await shell.waitForOutput("got SIGTERM");
    assert.equal(await keysOf("orphans"), 1);
    write("finish");
    await shell.waitForOutput(/app finished.*pipe 0/s);
  },
);

test(
  "on a terminal, service register suspends its program on Ctrl-Z, and drains before it forwards Ctrl-C",
  requires("script"),
  async (t) => {
    const { shell, type, write } = terminal(t);
    write("ask.sh", '#!/bin/sh\necho asking; read a; echo "read $a"; ./job.sh\n');
    type("./quorate service register drained --address=127.0.0.1:1 --ttl=60s --drain-delay=1h -- ./ask.sh\n");
    await shell.waitForOutput("asking");
    type("one\n");
    await shell.waitForOutput("read one");
    const pid = await appPid(shell);
    await shell.waitForOutput("is registered");
    type("\x1a");
    await shell.waitForOutput("Stopped");
    await waitFor("the program is suspended", () => stateOf(pid) === "T");
    type("fg\n");
    await waitFor("the program continues", () => stateOf(pid) !== "T");
    type("\x03");
    await waitFor("the instance is deregistered", async () => (await keysOf("services/drained")) === 0);
    assert.doesNotMatch(shell.output, /got SIGINT/);
    write("finish");
    type("\x03");
    await shell.waitForOutput(/got SIGINT.*app finished/s);
  },
);
