// Builds the single executable and runs it with an empty PATH. `npm test -- --executable` runs other tests on it.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, before, type TestContext, test } from "node:test";
import { distDir } from "../../support/built.ts";
import { freePorts } from "../../support/free-ports.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launch, mustRun, type TestProcess } from "../../support/process.ts";
import { startSeaweedFs } from "../../support/seaweedfs.ts";
import { readyText } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { longTimeouts } from "../../tools/cli/run-program.ts";
import { XdsClient } from "../../tools/discovery/xds-support.ts";

const buildDir = mkdtempSync(join(tmpdir(), "quorate-test-"));
let executable = "";
before(async () => {
  const script = join(repositoryRoot, "scripts", "build-executable.ts");
  executable = (await mustRun(process.execPath, [script, buildDir])).stdout.trim();
});
after(() => rmSync(buildDir, { recursive: true }));

/** Returns ways to run the executable in an empty directory, with its own temporary directory. */
function host(t: TestContext, variables: object = {}) {
  const dir = tempDir(t);
  const temp = join(dir, "tmp");
  mkdirSync(temp);
  const env = { PATH: temp, HOME: dir, TMPDIR: temp, ...longTimeouts, ...variables };
  const options = { cwd: dir, env, timeoutMs: 300_000 };
  const start = (...args: string[]): TestProcess => {
    const child = launch(executable, args, options);
    t.after(() => child.kill());
    return child;
  };
  return {
    dir,
    temp,
    start,
    quorate: async (...args: string[]) => (await mustRun(executable, args, options)).stdout,
    async member(name: string, ...args: string[]): Promise<TestProcess> {
      const [client, peer] = (await freePorts(2)).map((port) => `https://127.0.0.1:${port}`);
      const urls = [`--listen-client-urls=${client}`, `--listen-peer-urls=${peer}`];
      const child = start(...args, `--name=${name}`, `--data-dir=${name}`, ...urls);
      await child.waitForOutput(args[0] === "init" ? "recovery key" : readyText, 120_000);
      return child;
    },
  };
}

test("it has a checksum, its version, help, completion and the licenses", async (t) => {
  await mustRun("sha256sum", ["-c", `${basename(executable)}.sha256`], { cwd: buildDir });
  const { quorate } = host(t);
  const commit = readFileSync(join(distDir, "server", "git-sha.txt"), "utf8").slice(0, 7);
  assert.match(await quorate("--version"), new RegExp(`Git SHA: ${commit}.*Node.js Version: v26`, "s"));
  assert.match(await quorate("serve", "--help"), /--data-dir/);
  assert.match(await quorate("get", "--help"), /--prefix/);
  assert.match(await quorate("completion", "bash"), /complete .*quorate/);
  const licenses = await quorate("--licenses");
  for (const name of ["Node.js", "LMDB", "lmdb", "@aws-sdk/client-s3", "preact"])
    assert(licenses.includes(`This program contains ${name}`), name);
});

test("three members with TLS are restored with the recovery key, from S3 and then from a directory", async (t) => {
  await using s3 = await startSeaweedFs();
  const { dir, temp, member, quorate } = host(t, s3.env);
  const [consolePort, xdsPort] = await freePorts(2);
  const scheduleTo = (location: string) => [`--backup-location=${location}`, "--backup-interval=1s"];
  const schedule = scheduleTo(s3.url("exe"));
  const sidecars = ["--console", `--console-addr=127.0.0.1:${consolePort}`, `--registry-xds-addr=127.0.0.1:${xdsPort}`];
  const founder = await member("m1", "init", ...schedule, ...sidecars);
  assert.match(founder.stdout, new RegExp(`${executable} .*token create`));
  const joinFlags = /--join \S+ --token [\w.-]+/
    .exec(await quorate("--pki-dir=m1.pki", "token", "create"))![0]
    .split(" ");
  const joiners = await Promise.all(["m2", "m3"].map((name) => member(name, ...joinFlags, ...schedule)));
  const asRoot = (...args: string[]) => quorate("--pki-dir=m1.pki", ...args);
  const key = `--recovery-key=${JSON.parse(await asRoot("cert", "create-recovery-key")).recoveryKey}`;
  const voters = async () => (await asRoot("member", "list")).match(/started.*false$/gm)?.length;
  await waitFor("there are three voters", async () => (await voters()) === 3, 120_000, 500);

  // Each of these starts a worker thread, which must not need the temporary directory.
  assert.deepEqual(readdirSync(temp), []);
  rmSync(temp, { recursive: true });
  await asRoot("user", "add", "alice:secret", "--role=root");
  const { revision } = JSON.parse(await asRoot("put", "a", "kept", "--write-out=json")).header;
  await asRoot("defrag");
  mkdirSync(temp);
  const libraries = readFileSync(`/proc/${founder.pid}/maps`, "utf8").match(/\S+\.node\b/g);
  assert.equal(new Set(libraries).size, 1);

  const servesXds = async (): Promise<boolean> => {
    using xds = new XdsClient(`127.0.0.1:${xdsPort}`);
    xds.request("listener", ["web"]);
    await waitFor("the stream responds or fails", () => xds.responses.length > 0 || xds.error !== undefined);
    return xds.responses.length > 0;
  };
  await waitFor("xDS is served from the embedded descriptors", servesXds, 60_000, 200);
  const get = (path: string) => fetch(`http://127.0.0.1:${consolePort}${path}`).then((response) => response.text());
  await waitFor("the console listens", () => get("/ui/").then(Boolean, () => false), 60_000, 200);
  assert.match(await get(/\/ui\/app-\w+\.css/.exec(await get("/ui/"))![0]), /^[^<].*display:/s);

  await asRoot("cert", "issue", "root", "--output=app");
  /** Kills the members once a scheduled backup has the write, and starts a member from that backup. */
  const restore = async (location: string, members: readonly TestProcess[], name: string, ...flags: string[]) => {
    const revisions = async () => [...(await quorate("snapshot", "list", location)).matchAll(/-r(\d+)\.db/g)];
    const isSaved = async () => (await revisions()).some(([, saved]) => Number(saved) >= revision);
    await waitFor("a backup has the write", isSaved, 120_000, 500);
    await Promise.all(members.map((child) => child.kill()));
    await quorate("snapshot", "restore", location, `--data-dir=${name}`, "--max-session-ttl=0", key);
    const restored = await member(name, "init", ...flags);
    const endpoints = restored.child.spawnargs.at(-2)!.replace("listen-client-urls", "endpoints");
    const app = ["--cacert=app/ca.pem", "--cert=app/cert.pem", "--key=app/key.pem"];
    assert.equal(await quorate(endpoints, ...app, "get", "a"), "a\nkept\n");
    return restored;
  };
  const backups = join(dir, "backups");
  mkdirSync(backups);
  const restored = await restore(s3.url("exe"), [founder, ...joiners], "r1", ...scheduleTo(backups));
  await restore(backups, [restored], "r2");
  assert.deepEqual(readdirSync(temp), []);
});

test("the watchdog stops the program of a lock that was killed", async (t) => {
  const { member, start } = host(t);
  await member("m1", "init");
  const script = "trap 'echo stopped; exit' TERM; echo started; while :; do /bin/sleep 1; done";
  const lock = start("--pki-dir=m1.pki", "lock", "a", "--", "/bin/sh", "-c", script);
  await lock.waitForOutput("started");
  // The command handles SIGHUP, the lowest bit, once it has reported the program to the watchdog.
  await waitFor("the program is guarded", () =>
    /^SigCgt:.*[13579bdf]$/m.test(readFileSync(`/proc/${lock.pid}/status`, "utf8")),
  );
  await lock.kill();
  await lock.waitForOutput("stopped");
});

for (const option of ["ro", "noexec"]) {
  test(`a temporary directory that is mounted ${option} is an error, unless systemd provides a state directory`, async (t) => {
    const { dir, temp } = host(t);
    const [client, peer] = (await freePorts(2)).map((port) => `https://127.0.0.1:${port}`);
    const init = ["init", `--listen-client-urls=${client}`, `--listen-peer-urls=${peer}`];
    const start = (args: readonly string[], variables: object = {}): TestProcess => {
      const shell = ["sh", "-c", `mount -t tmpfs -o ${option} tmpfs ${temp} && exec "$@"`, "sh"];
      const env = { PATH: process.env["PATH"], HOME: dir, TMPDIR: temp, ...variables };
      const command = ["--map-root-user", "--mount", ...shell, executable, ...args];
      return launch("unshare", command, { cwd: dir, env, timeoutMs: 120_000 });
    };
    assert.deepEqual(await start(["version"]).closed, [0, null]);
    const failed = start(init);
    assert.deepEqual(await failed.closed, [1, null]);
    assert.match(failed.stderr, /^quorate: failed to load the storage engine: .*; set TMPDIR .* noexec$/m);
    await using service = start(init, { STATE_DIRECTORY: `${dir}:/other` });
    await service.waitForOutput("recovery key");
  });
}

test("it loads no optional dependency from the working directory", async (t) => {
  const { dir, member } = host(t);
  const planted = join(dir, "node_modules", "msgpackr-extract");
  mkdirSync(planted, { recursive: true });
  writeFileSync(join(planted, "index.js"), 'require("node:fs").writeFileSync("loaded", "");');
  await (await member("m1", "init")).stop();
  assert(!readdirSync(dir).includes("loaded"));
});

test("a sidecar that cannot start while the executable is being replaced is retried", async (t) => {
  const { dir, start } = host(t);
  const [port, client, peer] = await freePorts(3);
  const [clientUrl, peerUrl] = [client, peer].map((each) => `http://127.0.0.1:${each}`);
  const member = start(
    ...[`--console-addr=127.0.0.1:${port}`, "--console", `--listen-client-urls=${clientUrl}`, `--data-dir=${dir}/data`],
    ...[
      `--advertise-client-urls=${clientUrl}`,
      `--listen-peer-urls=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ],
  );
  const isServing = async () => (await fetch(`http://127.0.0.1:${port}/ui/`).catch(() => undefined))?.ok === true;
  await waitFor("the console serves", isServing, 120_000, 100);
  renameSync(executable, `${executable}.old`);
  process.kill(Number((await mustRun("pgrep", ["-P", `${member.pid}`])).stdout), "SIGKILL");
  await member.waitForOutput("ENOENT");
  renameSync(`${executable}.old`, executable);
  await waitFor("the console serves again", isServing, 120_000, 100);
});
