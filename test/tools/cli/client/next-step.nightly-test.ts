// Common first-time errors include a hint that can be run as shown.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { test } from "node:test";
import { startTestServer } from "../../../../server/testing/index.ts";
import { withNpxPrefix } from "../../../../tools/cli/npx-prefix.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { waitFor } from "../../../support/wait.ts";
import { runInProcess, runQuorate } from "../run-program.ts";

const fromNpx = { npm_command: "exec" };

test("a connection failure suggests starting a member or setting --endpoints", async () => {
  const [port] = await freePorts(1);
  const get = ["--endpoints", `127.0.0.1:${port}`, "--dial-timeout=1s", "get", "a"];
  const plain = await runInProcess(get);
  assert.equal(plain.status, 2);
  assert.match(plain.stderr, /\nTo start a member, run quorate; .* --endpoints\.\n$/);
  const { stderr } = await runInProcess(get, { env: fromNpx });
  assert.match(stderr, /\nTo start a member, run npx quorate; /);
});

test("a dial timeout names its flag", async () => {
  const [port] = await freePorts(1);
  const flags = [`--endpoints=127.0.0.1:${port}`, "--dial-timeout=100ms"];
  const lines = [
    "get a",
    "endpoint status",
    "endpoint health",
    "defrag",
    "config list",
    "explain lock a",
    "app create a",
  ];
  for (const line of lines) {
    const { stdout, stderr } = await runInProcess([...flags, ...line.split(" ")]);
    assert.match(`${stdout}${stderr}`, /within 100 ms \(--dial-timeout\): /, line);
  }
});

test("doctor names the flag of a check that has timed out", async () => {
  await using silent = createServer((socket) => socket.resume().on("error", () => undefined)).listen(0, "127.0.0.1");
  await once(silent, "listening");
  const endpoint = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
  const { stdout, stderr } = await runInProcess([`--endpoints=${endpoint}`, "--dial-timeout=100ms", "doctor"]);
  assert.match(stderr, /within 100 ms \(--dial-timeout\)/, stdout.toString());
});

test("a member that disappears is a connection failure, also if the command timeout ends the wait", async (t) => {
  await using server = await startTestServer();
  const relay = createServer((socket) => {
    const member = connect(Number(new URL(server.endpoint).port), "127.0.0.1");
    pipeline(socket, member, socket, () => undefined);
    socket.prependListener("data", (bytes) => {
      if (!bytes.includes("last-key")) return;
      relay.close();
      socket.destroy();
    });
  }).listen(0, "127.0.0.1");
  t.after(() => relay.close());
  await once(relay, "listening");
  const endpoint = `127.0.0.1:${(relay.address() as AddressInfo).port}`;
  const { status, stderr } = await runInProcess([
    "--endpoints",
    endpoint,
    "--dial-timeout=1m",
    "--command-timeout=3s",
    "get",
    "last-key",
  ]);
  assert.equal(status, 2, stderr);
  assert.match(stderr, /no member could be reached.*\nTo start a member/);
});

test("hints use npx when the program runs under npx", async () => {
  const { stderr } = await runInProcess(["explain", "lock"], { env: fromNpx });
  assert.match(stderr, /run npx quorate explain lock NAME/);
  const usage = await runInProcess(["lok"], { env: fromNpx });
  assert.match(usage.stderr, /\nRun 'npx quorate --help' for usage\.\n$/);
  const advice = "quorate --user=root compaction 7 && quorate defrag";
  assert.equal(withNpxPrefix(advice, fromNpx), "npx quorate --user=root compaction 7 && npx quorate defrag");
  assert.equal(withNpxPrefix(advice, {}), advice);
  const others = "ssh 10.0.0.2 systemctl status quorate etcd";
  assert.equal(withNpxPrefix(others, fromNpx), others);
});

test("with auth enabled, errors name the missing permission or suggest --user", async () => {
  await using server = await startTestServer();
  const run = (...args: readonly string[]) => runInProcess([`--endpoints=${server.endpoint}`, ...args]);
  assert.equal((await run("user", "add", "root:secret")).status, 0);
  assert.equal((await run("user", "add", "guest:secret")).status, 0);
  assert.equal((await run("auth", "enable")).status, 0);
  const denied = await run("--user=guest:secret", "get", "a/", "--prefix");
  assert.equal(
    denied.stderr,
    'Error: etcdserver: permission denied\nThe request needs read permission on prefix "a/".\n',
  );
  const { stderr } = await run("get", "a");
  assert.match(stderr, /^Error: .*user name is empty\nAuthentication is enabled: .* --user NAME\.\n$/);
});

test("enabling auth fails a held lock with one message and no stack trace", async () => {
  await using server = await startTestServer();
  const run = (...args: readonly string[]) => runInProcess([`--endpoints=${server.endpoint}`, ...args]);
  const held = run("lock", "deploy", "--ttl=4");
  await waitFor("the lock is held", async () => (await run("get", "deploy/", "--prefix")).stdout.length > 0);
  await run("user", "add", "root:secret");
  await run("auth", "enable");
  const { status, stderr } = await held;
  assert.notEqual(status, 0);
  assert.match(stderr, /^Error: lock deploy \(token \d+\) was lost: .*\n$/);
});

test("the console reports an address in use with a hint", async () => {
  const other = createServer().listen(0, "127.0.0.1");
  await once(other, "listening");
  try {
    const { port } = other.address() as AddressInfo;
    const { status, stderr } = await runQuorate(["console", `--addr=127.0.0.1:${port}`]);
    assert.equal(status, 1);
    assert.match(
      stderr,
      /^Error: failed to listen: .*EADDRINUSE.*: stop the process that uses this address, or choose another/m,
    );
  } finally {
    other.close();
  }
});
