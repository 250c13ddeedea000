// The server process: logging, startup failures, shutdown and loaded modules.
import assert from "node:assert/strict";
import {
  appendFileSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  statSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { createServer } from "node:net";
import { delimiter, join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import { createSystemLogger } from "../../../../lib/log/system-logger.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { connect } from "../../../../sdk/index.ts";
import { openAudit } from "../../../../server/member/audit.ts";
import { type LogSettings, openLogOutputs } from "../../../../tools/cli/serve/log-output.ts";
import { chooseFormat, minLevel, welcome } from "../../../../tools/cli/serve/serve.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { freeUrls, memberFlags } from "../../../support/members.ts";
import { quorateProgram, repositoryRoot, sourceProgram } from "../../../support/paths.ts";
import { launchNode, type TestProcess } from "../../../support/process.ts";
import { readyText } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, type ProcessResult, runProgram, runQuorate } from "../run-program.ts";

function scratch(t: TestContext): string {
  const dir = tempDir(t);
  return dir;
}

/** Returns flags for a single member on free ports. */
async function planMember(dataDir: string) {
  const urls = await freeUrls();
  return { flags: memberFlags({ ...urls, dataDir }), url: urls.clientUrl, peerUrl: urls.peerUrl };
}

interface Running {
  readonly child: TestProcess;
  readonly url: string;
  readonly flags: readonly string[];
  /** Everything on standard error so far. */
  log(): string;
  ended: Promise<ProcessResult>;
}

/** Starts a member and resolves once it logs that it is ready. */
async function startMember(
  t: TestContext,
  dataDir: string,
  more: readonly string[] = [],
  env: { readonly [name: string]: string } = {},
): Promise<Running> {
  const { flags, url } = await planMember(dataDir);
  return startWith(t, url, [...flags, ...more], env);
}

async function startWith(
  t: TestContext,
  url: string,
  flags: readonly string[],
  env: { readonly [name: string]: string } = {},
): Promise<Running> {
  const child = launchNode([quorateProgram, ...flags], { env: { ...cleanEnvironment(), ...env } });
  t.after(() => child.kill());
  const ended = child.closed.then(([status, signal]) => ({
    status,
    signal,
    stdout: child.stdoutBytes,
    stderr: child.stderr,
  }));
  await child.waitForOutput(readyText);
  return { child, url, flags, log: () => child.stderr, ended };
}

interface Line {
  readonly level: string;
  readonly ts: string;
  readonly caller: string;
  readonly msg: string;
  readonly [field: string]: unknown;
}

const linesOf = (log: string): readonly Line[] =>
  log
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Line);

test("--listen-client-urls alone starts a member on other ports, which another member can join", async (t) => {
  // Of three free ports, two are adjacent, even if they come from two blocks.
  const ports = await freePorts(3);
  const port = ports.find((one) => ports.includes(one + 1))!;
  const [url, peerUrl] = [`http://127.0.0.1:${port}`, `http://localhost:${port + 1}`];
  const env = { XDG_STATE_HOME: scratch(t) };
  await startWith(t, url, [`--listen-client-urls=${url}`], { ...env, QUORATE_DATA_DIR: join(scratch(t), "d") });
  await startMember(t, join(scratch(t), "d"), ["--name=second", `--join=${peerUrl}`], env);
  await using client = await connect(url);
  const { members } = await client.cluster.list();
  const first = members.find(({ name }) => name === "default");
  assert.deepEqual([members.length, first?.clientUrls, first?.peerUrls], [2, [url], [peerUrl]]);
});

test("--listen-client-urls alone moves a single member, but never cuts a member off from its peers", async (t) => {
  const freeUrls = async () => {
    const ports = await freePorts(3);
    const port = ports.find((one) => ports.includes(one + 1))!;
    return { url: `http://127.0.0.1:${port}`, peerUrl: `http://localhost:${port + 1}` };
  };
  const [before, after] = [await freeUrls(), await freeUrls()];
  const state = { XDG_STATE_HOME: scratch(t) };
  const env = { ...state, QUORATE_DATA_DIR: join(scratch(t), "d") };
  const start = ({ url }: typeof before) => startWith(t, url, [`--listen-client-urls=${url}`], env);
  await (await start(before)).child.kill("SIGKILL");
  const moved = await start(after);
  await using client = await connect(after.url);
  await waitFor("the new peer URL is registered", async () => {
    return (await client.cluster.list()).members[0]?.peerUrls.join() === after.peerUrl;
  });
  await startMember(t, join(scratch(t), "d"), ["--name=second", `--join=${after.peerUrl}`], state);
  await moved.child.kill("SIGKILL");
  await assert.rejects(
    start(before),
    new RegExp(`failed to derive the peer URL.*Set --listen-peer-urls=${after.peerUrl} `),
  );
  await start(after);
  await client.kv.put("key", "value");
});

test("logs are JSON on stderr, and readiness is logged once", async (t) => {
  const member = await startMember(t, join(scratch(t), "d"), ["--name=a"]);
  await using client = await connect(member.url);
  await client.kv.put("k", "v");
  member.child.signal("SIGTERM");
  const { stdout, stderr } = await member.ended;
  assert.equal(stdout.length, 0);
  const lines = linesOf(stderr);
  for (const { level, ts, caller, msg } of lines) {
    assert(["debug", "info", "warn", "error", "fatal"].includes(level));
    assert.equal(new Date(ts).toISOString(), ts);
    assert.match(caller, /^[a-z-]+(\/[a-z0-9-]+)*$/);
    assert.notEqual(msg, "");
  }
  const ready = lines.filter(({ msg }) => msg === readyText);
  assert.equal(ready.length, 1);
  assert.equal(ready[0]!["name"], "a");
  assert.deepEqual(ready[0]!["client-urls"], [member.url]);
});

test("SIGTERM and SIGINT shut down gracefully and are re-raised", async (t) => {
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    const member = await startMember(t, join(scratch(t), "d"));
    await using client = await connect({ endpoints: member.url, lazy: true });
    await client.kv.put("k", "v");
    // An open watch must not delay shutdown.
    const watch = client.watch("k");
    await watch.ready;
    const startMs = performance.now();
    member.child.signal(signal);
    const ended = await member.ended;
    t.diagnostic(`${signal}: exited after ${Math.round(performance.now() - startMs)} ms`);
    assert.deepEqual([ended.status, ended.signal], [null, signal]);
    // If the last flush is also the first, it starts the store's writer thread.
    assert.deepEqual(
      linesOf(ended.stderr)
        .map(({ msg }) => String(msg))
        .filter((msg) => !msg.startsWith("opening the LMDB environment"))
        .slice(-2),
      ["received signal, stopping", "stopped"],
    );
  }
});

test("a second signal exits immediately", async (t) => {
  const member = await startMember(t, join(scratch(t), "d"));
  // Suspend the process so that both signals are pending when it resumes.
  await member.child.suspend();
  member.child.signal("SIGTERM");
  member.child.signal("SIGINT");
  member.child.signal("SIGCONT");
  const { signal, stderr } = await member.ended;
  assert(signal === "SIGTERM" || signal === "SIGINT");
  const said = linesOf(stderr).map(({ msg }) => msg);
  assert(said.includes("received signal, stopping"), stderr);
  assert(!said.includes("stopped"), stderr);
});

test("a killed member restarts with its data", async (t) => {
  const dir = join(scratch(t), "d");
  const first = await startMember(t, dir);
  {
    await using client = await connect(first.url);
    await client.kv.put("k", "v");
  }
  first.child.signal("SIGKILL");
  await first.ended;
  const second = await startWith(t, first.url, first.flags);
  await using client = await connect(second.url);
  assert.equal((await client.kv.get("k"))?.value, "v");
});

test("settings are read from a config file and the environment", async (t) => {
  const dir = scratch(t);
  const [clientPort, peerPort] = await freePorts(2);
  const url = `http://127.0.0.1:${clientPort}`;
  const file = join(dir, "etcd.conf.yml");
  const content = {
    name: "from-file",
    "data-dir": join(dir, "unused"),
    "listen-client-urls": url,
    "advertise-client-urls": url,
    "listen-peer-urls": `http://127.0.0.1:${peerPort}`,
    "initial-advertise-peer-urls": `http://127.0.0.1:${peerPort}`,
    "max-wals": 9,
  };
  writeFileSync(file, JSON.stringify(content));
  const env = { ETCD_CONFIG_FILE: file, QUORATE_DATA_DIR: join(dir, "d"), QUORATE_API_VERSION: "3.5.9" };
  const member = await startWith(t, url, [], env);
  assert(existsSync(join(dir, "d", "member")));
  assert(!existsSync(join(dir, "unused")));
  assert.match(member.log(), /max-wals in .*etcd\.conf\.yml=9 has no effect/);
  const response = (await (await fetch(`${url}/version`)).json()) as { readonly etcdserver: string };
  assert.equal(response.etcdserver, "3.5.9");
});

async function expectStartupFailure(
  args: readonly string[],
  env: { readonly [name: string]: string } = {},
): Promise<Line> {
  const { status, stderr, stdout } = await runQuorate(args, { env });
  assert.equal(status, 1, stderr);
  assert.equal(stdout.length, 0);
  const last = linesOf(stderr).at(-1)!;
  assert.equal(last.level, "fatal");
  assert(typeof last["advice"] === "string" && last["advice"] !== "", `no advice: ${stderr}`);
  return last;
}

test("a locked data directory is rejected, and the error names its owner", async (t) => {
  const dir = join(scratch(t), "d");
  const member = await startMember(t, dir);
  const { flags } = await planMember(dir);
  const { msg, advice } = await expectStartupFailure(flags);
  assert.match(msg, new RegExp(`is in use by process ${member.child.pid}`));
  assert.match(String(advice), /--data-dir/);
});

test("joining an unreachable cluster is reported", async (t) => {
  const [port] = await freePorts(1);
  const { flags, peerUrl } = await planMember(scratch(t));
  const others = `default=${peerUrl},gone=http://127.0.0.1:${port}`;
  const joining = [...flags, "--initial-cluster", others, "--initial-cluster-state", "existing"];
  const { status, stderr } = await runQuorate(joining);
  assert.equal(status, 1, stderr);
  assert.match(stderr, /failed to join the cluster: no member responded/);
});

test("an address in use is reported", async (t) => {
  const { flags, url } = await planMember(join(scratch(t), "d"));
  const port = Number(new URL(url).port);
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  t.after(() => server.close());
  const { msg, advice } = await expectStartupFailure(flags);
  assert.match(msg, /address already in use/);
  assert.match(String(advice), new RegExp(`port ${port}.*--listen-client-urls`));
});

test("unusable data directories and etcd data directories are rejected", async (t) => {
  const dir = scratch(t);
  writeFileSync(join(dir, "file"), "");
  const { flags } = await planMember(join(dir, "file"));
  assert.match((await expectStartupFailure(flags)).msg, /failed to open the data directory/);

  mkdirSync(join(dir, "etcd", "member", "wal"), { recursive: true });
  const etcds = await planMember(join(dir, "etcd"));
  const { status, stderr } = await runQuorate(etcds.flags);
  assert.equal(status, 1);
  assert.match(stderr, /contains the data of an etcd member; choose another --data-dir/);
});

test("a corrupt WAL prevents startup", async (t) => {
  const dir = join(scratch(t), "d");
  const member = await startMember(t, dir);
  {
    await using client = await connect(member.url);
    for (let index = 0; index < 50; index++) await client.kv.put(`k${index}`, "x".repeat(100));
  }
  member.child.signal("SIGKILL");
  await member.ended;
  const path = join(
    dir,
    "member",
    "log",
    readdirSync(join(dir, "member", "log")).find((name) => name.endsWith(".log"))!,
  );
  flipBit(path, readFileSync(path).indexOf("k25"));
  const { msg, advice } = await expectStartupFailure(member.flags);
  assert.match(msg, /the WAL in .* is corrupt/);
  assert.match(String(advice), /If the other members have a quorum, replace.*Losing the quorum/);
});

function flipBit(path: string, at: number): void {
  assert(at > 0);
  const file = openSync(path, "r+");
  const byte = Buffer.alloc(1);
  readSync(file, byte, 0, 1, at);
  byte[0]! ^= 1;
  writeSync(file, byte, 0, 1, at);
  closeSync(file);
}

test("invalid flags are all reported with status 2; help and version exit with status 0", async () => {
  const wrong = await runQuorate(["--heartbeat-interval=x", "stray", "--nope"]);
  assert.deepEqual([wrong.status, wrong.stdout.length], [2, 0]);
  assert.match(wrong.stderr, /3 errors/);
  for (const args of [["--help"], ["serve", "--help"], ["help", "serve"], ["-h"]]) {
    const { status, stdout, stderr } = await runQuorate(args);
    assert.deepEqual([status, stderr], [0, ""]);
    assert.equal(stdout.includes("--listen-client-urls"), args.includes("serve"));
    assert.equal(stdout.includes("Keys and leases:"), !args.includes("serve"));
  }
  const version = await runQuorate(["--version"], { env: { QUORATE_API_VERSION: "3.4.5" } });
  assert.equal(version.status, 0);
  assert.match(
    version.stdout.toString(),
    /^Quorate Version: \d+\.\d+\.\d+\S*\netcd Version: 3\.4\.5\nGit SHA: \S+\nFeature Versions: \d+ to \d+\nStorage Schema Version: \d+\nNode\.js Version: v\d+\S+\nOS\/Arch: \w+\/\w+\n$/,
  );
});

test("logs are written to the configured outputs", async (t) => {
  const dir = scratch(t);
  const path = join(dir, "quorate.log");
  const { flags, url } = await planMember(join(dir, "d"));
  const outputs = [`--log-outputs=${path},stdout`, "--log-format=console"];
  const child = launchNode([quorateProgram, ...flags, ...outputs], { env: cleanEnvironment() });
  t.after(() => child.kill());
  await child.waitForOutput(readyText);
  // The member keeps logging, and a line reaches the file before it is read from the pipe.
  await waitFor("both outputs have the same lines", () => readFileSync(path, "utf8") === child.stdout);
  const { stdout, stderr } = child;
  assert.equal(stderr, "");
  assert.match(stdout, new RegExp(`^\\S+Z\\tinfo\\tcli/serve\\t${readyText}\\t\\{.*${url}`, "m"));
  const second = await runQuorate([...flags, `--log-outputs=${path}`]);
  assert.match(second.stderr, /^quorate: .* is in use by process \d+\n/, "who typed it does not see the log");
});

test("log rotation renames full files and limits the number of backups", async (t) => {
  const dir = scratch(t);
  const path = join(dir, "q.log");
  appendFileSync(path, "from before\n");
  const rotation = { maxSizeBytes: 100, maxAgeDays: 0, maxBackups: 2, isLocalTime: false, compresses: false };
  const write = openLogOutputs({ level: "info", format: "json", outputs: [path], rotation });
  for (let index = 0; index < 40; index++) {
    write(`line ${index} ${"x".repeat(30)}\n`);
    // Rotated file names have millisecond resolution.
    const untilMs = Date.now() + 2;
    while (Date.now() < untilMs);
  }
  const names = readdirSync(dir).sort();
  assert.equal(names.length, 3, names.join(" "));
  for (const name of names) assert(statSync(join(dir, name)).size <= 100);
  assert.match(readFileSync(path, "utf8"), /line 39/);
  assert.match(names[0]!, /^q-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log$/);

  const compressing = openLogOutputs({
    ...{ level: "info", format: "json", outputs: [path] },
    rotation: { ...rotation, maxBackups: 1, compresses: true },
  });
  compressing(`${"y".repeat(99)}\n`);
  compressing("the newest\n");
  const compressed = (): string | undefined => readdirSync(dir).find((name) => name.endsWith(".log.gz"));
  await waitFor("the rotated file is compressed", () => compressed() !== undefined && readdirSync(dir).length <= 2);
  assert.match(gunzipSync(readFileSync(join(dir, compressed()!))).toString(), /y{99}|line 39/);
});

test("npm start prints the listen address and next steps, even without a terminal", async (t) => {
  const member = await startMember(t, join(scratch(t), "d"), [], { npm_lifecycle_event: "start" });
  member.child.signal("SIGTERM");
  const { stdout, stderr } = await member.ended;
  assert(stdout.toString().includes(member.url));
  assert.match(stdout.toString(), / put greeting hello\n/);
  assert.equal(linesOf(stderr).filter(({ msg }) => msg === readyText).length, 1);
});

test("a terminal gets next steps, and other outputs get JSON", () => {
  const settings: LogSettings = { level: "info", format: undefined, outputs: ["stderr"], rotation: undefined };
  assert.equal(chooseFormat(settings, true), "friendly");
  assert.equal(chooseFormat(settings, false), "json");
  assert.equal(chooseFormat({ ...settings, format: "json" }, true), "json");
  assert.equal(chooseFormat({ ...settings, outputs: ["a.log"] }, true), "json");
  assert.equal(minLevel(settings, "friendly"), "warn");
  assert.equal(minLevel({ ...settings, level: "debug" }, "friendly"), "debug");
  const text = welcome(
    { name: "a", dataDir: "a.quorate", clientUrls: ["http://127.0.0.1:2379"], metricsUrls: [] },
    "quorate",
  );
  assert.match(text, new RegExp(readyText));
  assert.match(text, /\n {2}quorate put greeting hello\n/);
  const other = welcome(
    { name: "a", dataDir: "d", clientUrls: ["http://0.0.0.0:1"], metricsUrls: ["http://x:2"] },
    "q",
  );
  assert.match(other, /\n {2}q --endpoints=http:\/\/127\.0\.0\.1:1 put greeting hello\n/);
  assert.match(other, /metrics {4}http:\/\/x:2/);
});

test("human-readable logs omit timestamps, and structured logs include error causes", () => {
  const lines: string[] = [];
  const make = (format: "json" | "console" | "friendly") =>
    createSystemLogger({ level: "info", format, write: (line) => lines.push(line) }, "quorate").child("a/b");
  const error = new Error("outer", { cause: new Error("inner") });
  make("friendly").log("warn", "careful", { what: "x", user: undefined, error });
  assert.equal(lines.pop(), "warn: careful what=x error=outer\n");
  make("json").log("error", "failed", { id: 2n ** 64n, error, level: "no", msg: "no" });
  const parsed = JSON.parse(lines.pop()!) as Line;
  assert.deepEqual([parsed.level, parsed.msg, parsed["id"]], ["error", "failed", "18446744073709551616"]);
  assert.match(String(parsed["error"]), /outer[\s\S]*caused by: Error: inner/);
  make("json").log("debug", "left out");
  assert.equal(lines.length, 0);
});

test("the log level does not drop audit events, except on a terminal", () => {
  for (const format of ["json", "console", "friendly"] as const) {
    const lines: string[] = [];
    const serverLog = createSystemLogger({ level: "fatal", format, write: (line) => lines.push(line) }, "quorate");
    const audit = openAudit({ name: "a", slowCallMs: 300 }, serverLog, systemClock, noMetrics);
    audit.logger.log("info", "saved backup", { audit: "backup.save" });
    audit.close();
    assert.match(lines.join(""), format === "friendly" ? /^$/ : /^.*audit event.*backup\.save.*\n$/);
  }
});

test("systemd is notified when the member is ready", async (t) => {
  const dir = scratch(t);
  const program = join(dir, "systemd-notify");
  writeFileSync(program, `#!/bin/sh\necho "$@" "$NOTIFY_SOCKET" > ${join(dir, "notified")}\n`, { mode: 0o755 });
  const env = { NOTIFY_SOCKET: join(dir, "socket"), PATH: `${dir}${delimiter}${process.env["PATH"]}` };
  const member = await startMember(t, join(dir, "d"), [], env);
  await waitFor(
    "systemd is notified",
    () => existsSync(join(dir, "notified")) && readFileSync(join(dir, "notified"), "utf8") !== "",
  );
  assert.equal(readFileSync(join(dir, "notified"), "utf8"), `--ready --pid=${member.child.pid} ${env.NOTIFY_SOCKET}\n`);
});

/** Runs the program and returns its stderr, which lists every loaded module. */
async function modulesOf(args: readonly string[], dir: string, until?: string): Promise<string> {
  const [hooks, register] = [join(dir, "hooks.mjs"), join(dir, "register.mjs")];
  const load =
    "export function load(url, context, next) { writeSync(2, 'loads ' + url + String.fromCharCode(10)); return next(url, context); }";
  writeFileSync(hooks, `import { writeSync } from "node:fs";\n${load}\n`);
  writeFileSync(
    register,
    `import { register } from "node:module";\nregister(${JSON.stringify(pathToFileURL(hooks))});\n`,
  );
  const { stderr } = await runProgram(process.execPath, [sourceProgram, ...args], {
    env: { NODE_OPTIONS: `--import=${pathToFileURL(register)}` },
    onStart: (child) => {
      if (until === undefined) return;
      child.onLine("stderr", (line) => {
        if (line.includes(until)) child.signal("SIGTERM");
      });
    },
  });
  assert.match(stderr, /loads file:/);
  return stderr.replaceAll(pathToFileURL(`${repositoryRoot}/`).href, "");
}

test("client commands load no server modules, and a member loads no unused modules", async (t) => {
  const dir = scratch(t);
  const { flags, url } = await planMember(join(dir, "d"));
  const client = await modulesOf(["--endpoints", url, "--dial-timeout=1ms", "get", "a"], dir);
  const inServer = /loads (.*\/(lmdb|prom-client|yaml)\/|(tools\/(?!cli)|server\/(?!config|pki\/pki-paths)|recipes\/))/;
  assert.doesNotMatch(client, inServer);
  const member = await modulesOf(flags, dir, readyText);
  assert.match(member, /loads server\/server\.ts/);
  // The check of --service-prefix needs the SDK's errors, but no client.
  assert.doesNotMatch(
    member,
    /loads (.*\/yaml\/|sdk\/(?!(errors|version|internal\/(copies|service-prefix))\.ts)|recipes\/|tools\/cli\/(client|commands|printers)\/(?!parse-command|read-input|global-flags|command-error|command-description))/,
  );
});
