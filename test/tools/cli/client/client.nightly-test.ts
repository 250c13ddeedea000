// Client commands run as real processes: streams, binary data, signals, child commands and unreachable servers.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { bytesCodec, type Client, connect } from "../../../../sdk/index.ts";
import { createSelfSigned } from "../../../../server/transport/tls/self-signed.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launch, type TestProcess } from "../../../support/process.ts";
import { programPath, requires } from "../../../support/requirements.ts";
import { quorateTarget, type ServerUnderTest, type Target, targets } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, longTimeouts, runProgram, runQuorate } from "../run-program.ts";

for (const target of targets()) defineTests(target);

function defineTests(target: Target): void {
  let server: ServerUnderTest;
  let client: Client;
  before(async () => {
    server = await target.start();
    client = await connect(server.endpoint);
  });
  after(async () => {
    await client.close();
    await server.dispose();
  });
  const on = (name: string, body: () => Promise<void>): void => void test(`${name} (${target.name})`, body);
  const run = (args: readonly string[], input: string | Uint8Array = "") =>
    runQuorate(["--endpoints", server.endpoint, ...args], { input });

  on("binary values round-trip through stdin and stdout", async () => {
    const value = Buffer.from(Array.from({ length: 70_000 }, (_, index) => index % 256));
    assert.equal((await run(["put", "binary"], value)).status, 0);
    const { stdout } = await run(["get", "binary", "--print-value-only"]);
    assert.deepEqual(stdout, Buffer.concat([value, Buffer.from("\n")]));
    assert.deepEqual((await client.kv.get("binary", { codec: bytesCodec }))?.value, new Uint8Array(value));
  });

  on("keys and values in arguments are preserved, including invalid UTF-8", async () => {
    const program = `printf '\\377k' | xargs -0 -I{} "$0" "$1" --endpoints "$2" put {} {}`;
    const shell = await runProgram("sh", ["-c", program, process.execPath, quorateProgram, server.endpoint]);
    assert.equal(shell.status, 0, shell.stderr);
    const found = await client.kv.get(Buffer.from([0xff, 0x6b]), { codec: bytesCodec });
    assert.deepEqual(found?.value, new Uint8Array([0xff, 0x6b]));
    const long = "k".repeat(5000);
    assert.equal((await run(["put", long, "--", '"-quoted"'])).status, 0);
    assert.equal((await client.kv.get(long))?.value, '"-quoted"');
    assert.equal((await run(["put", "007", ""])).status, 0);
    assert.equal((await client.kv.get("007"))?.value, "");
  });

  on("the command exits silently when stdout is closed", async () => {
    await client.kv.put("large", "x".repeat(1_000_000));
    const program = `"$0" "$1" --endpoints "$2" get large | head -c 5`;
    const shell = await runProgram("sh", ["-c", program, process.execPath, quorateProgram, server.endpoint]);
    assert.deepEqual([shell.stdout.toString(), shell.stderr], ["large", ""]);
  });

  on("unreachable endpoints exit with status 2; endpoint commands report each one", async () => {
    const [port] = await freePorts(1);
    const unreachable = `127.0.0.1:${port}`;
    const found = await runQuorate(["--endpoints", `${unreachable},${server.endpoint}`, "get", "nothing"]);
    assert.deepEqual([found.status, found.stderr], [0, ""]);
    // These commands wait for the whole dial timeout. It must leave time to connect, and to see a refusal.
    const dialTimeout = "--dial-timeout=5s";
    const both = ["--endpoints", `${unreachable},${server.endpoint}`, dialTimeout];
    const [lost, status, health, defragmented] = await Promise.all([
      runQuorate(["--endpoints", unreachable, dialTimeout, "get", "a"]),
      runQuorate([...both, "endpoint", "status", "-w", "json"]),
      runQuorate([...both, "endpoint", "health"]),
      runQuorate([...both, "defrag"]),
    ]);
    assert.equal(lost.status, 2);
    assert.match(lost.stderr, /^Error: .*ECONNREFUSED/);
    assert.equal(status.status, 1);
    assert.match(status.stderr, new RegExp(`^Failed to get the status of endpoint ${unreachable} \\(`));
    assert.equal((JSON.parse(status.stdout.toString()) as unknown[]).length, 1);
    assert.deepEqual([health.status, health.stdout.toString().split("\n").length], [1, 2]);
    assert.match(health.stderr, new RegExp(`^${unreachable} is unhealthy: .*\nError: unhealthy cluster\n$`));
    assert.equal(defragmented.status, 1);
    assert.match(defragmented.stdout.toString(), /^Finished defragmenting .*\n$/);
  });

  on("environment variables set flags, and QUORATECTL_ overrides ETCDCTL_", async () => {
    const env = {
      QUORATECTL_ENDPOINTS: server.endpoint,
      ETCDCTL_ENDPOINTS: "127.0.0.1:1",
      ETCDCTL_WRITE_OUT: "fields",
    };
    const { stdout, status } = await runQuorate(["get", "nothing"], { env });
    assert.equal(status, 0);
    assert.match(stdout.toString(), /^"ClusterID" : \d+\n/);
  });

  on("watch prints events until it is interrupted, then re-raises the signal", async () => {
    const watch = start(["watch", "w/", "--prefix", "--prev-kv"]);
    await settle(client, "w/", watch);
    await client.kv.put("w/a", "1");
    await client.kv.put("w/a", "2");
    await client.kv.delete("w/a");
    await watch.waitForOutput("DELETE\nw/a\n2\nw/a\n\n");
    watch.signal("SIGINT");
    assert.deepEqual(await watch.closed, [null, "SIGINT"]);
    assert(watch.stdout.endsWith("PUT\nw/a\n1\nPUT\nw/a\n1\nw/a\n2\nDELETE\nw/a\n2\nw/a\n\n"), watch.stdout);
  });

  on("watch runs a command for each event, with the event in its environment", async () => {
    const script = 'echo "$ETCD_WATCH_REVISION $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"';
    const { revision } = await client.kv.put("x", 'a "b"');
    const watch = start(["watch", "x", `--rev=${revision}`, "--", "sh", "-c", script]);
    await watch.waitForOutput("PUT\nx\na");
    await client.kv.delete("x");
    const last = `${revision + 1n} "DELETE" "x" ""\n`;
    await watch.waitForOutput(last);
    watch.signal("SIGTERM");
    await watch.closed;
    assert.equal(watch.stdout, `PUT\nx\na "b"\n${revision} "PUT" "x" "a \\"b\\""\nDELETE\nx\n\n${last}`);
    const failing = await run(["watch", "x", `--rev=${revision}`, "--", "sh", "-c", "exit 3"]);
    assert.deepEqual([failing.status, failing.stderr], [1, 'command ["sh"] error (exit status 3)\n']);
  });

  on("watch -i reads requests from stdin and reports invalid ones", async () => {
    const { revision } = await client.kv.put("i/a", "1");
    await client.kv.put("j", "2");
    const watch = start(["watch", "-i"]);
    watch.child.stdin!.write(`watch i/ --prefix --rev=${revision}\nnonsense\n\n`);
    await watch.waitForOutput("PUT\ni/a\n1\n");
    watch.child.stdin!.write(`watch "j" --rev=${revision} -- echo hi\nwatch\n`);
    await watch.waitForOutput("PUT\nj\n2\nhi\n");
    watch.child.stdin!.end();
    assert.deepEqual(await watch.closed, [3, null]);
    assert.match(watch.stderr, /Invalid command nonsense[^\n]*\nInvalid command watch \(bad number of arguments\)\n/);
    assert.match(watch.stderr, /Error: error reading watch request line: EOF\n$/);
  });

  on("a watch canceled by the server exits with status 5", async () => {
    await client.kv.put("c", "1");
    const { revision } = await client.kv.put("c", "2");
    await client.kv.compact(revision);
    const { status, stderr } = await run(["watch", "c", "--rev=1"]);
    const reason = "watch was canceled (etcdserver: mvcc: required revision has been compacted)";
    assert.deepEqual([status, stderr], [5, `${reason}\nError: watch is canceled by the server\n`]);
  });

  on("lease keep-alive runs until the lease is revoked", async () => {
    const { id } = await client.lease.grant({ ttl: "15s" });
    const hex = id.toString(16).padStart(16, "0");
    const kept = start(["lease", "keep-alive", hex]);
    await kept.waitForOutput(`lease ${hex} keepalived with TTL(15)\n`);
    await client.lease.revoke(id);
    assert.deepEqual(await kept.closed, [0, null]);
    assert(kept.stdout.endsWith(`lease ${hex} expired or revoked.\n`), kept.stdout);
  });

  on("lock is held while a command runs, is granted in order, and is released on interrupt", async () => {
    const first = start(["lock", "l"]);
    await first.waitForOutput("\n");
    assert.match(first.stdout, /^l\/[0-9a-f]+\n/);
    const second = start(["lock", "l", "--", "sh", "-c", 'echo "have $ETCD_LOCK_KEY $ETCD_LOCK_REV"; exit 7']);
    await waitFor("the second command is queued", async () => (await client.kv.count({ prefix: "l/" })) >= 2);
    assert.equal(second.stdout, "");
    first.signal("SIGINT");
    assert.deepEqual(await first.closed, [0, null]);
    assert.deepEqual(await second.closed, [7, null]);
    assert.match(second.stdout, /^have l\/[0-9a-f]+ \d+\n$/);
    assert.equal(second.stderr, "Error: exit status 7\n");
    assert.equal(await client.kv.count({ prefix: "l/" }), 0);
  });

  on("lock stops the command when the lock is lost, and stops waiting on interrupt", async () => {
    const holder = start(["lock", "m", "--", "sh", "-c", "echo running; exec sleep 1000"]);
    await holder.waitForOutput("running\n");
    const waiter = start(["lock", "m"]);
    await waitFor("the second command is queued", async () => (await client.kv.count({ prefix: "m/" })) >= 2);
    waiter.signal("SIGTERM");
    assert.deepEqual(await waiter.closed, [1, null]);
    assert.equal(waiter.stderr, "Error: context canceled\n");
    const [entry] = (await client.kv.list({ prefix: "m/" })).items;
    await client.lease.revoke(entry!.leaseId);
    assert.deepEqual(await holder.closed, [1, null]);
    assert.match(holder.stderr, /Error: .*lost/);
  });

  on("elect holds leadership until it is interrupted, and -l prints the leader", async () => {
    const listener = start(["elect", "-l", "e"]);
    const leader = start(["elect", "e", "one"]);
    await leader.waitForOutput("one\n");
    await listener.waitForOutput("one\n");
    const next = start(["elect", "e", "two"]);
    await waitFor("the second command is queued", async () => (await client.kv.count({ prefix: "e/" })) >= 2);
    leader.signal("SIGTERM");
    assert.deepEqual(await leader.closed, [0, null]);
    await listener.waitForOutput("two\n");
    // The observer may see the new leader before the winner does.
    await next.waitForOutput("two\n");
    next.signal("SIGINT");
    assert.deepEqual(await next.closed, [0, null]);
    listener.signal("SIGINT");
    assert.deepEqual(await listener.closed, [0, null]);
    assert.match(listener.stdout, /^e\/[0-9a-f]+\none\ne\/[0-9a-f]+\ntwo\n$/);
  });

  test(`watch output matches etcdctl in every format (${target.name})`, requires("etcdctl 3.5"), async () => {
    const etcdctl = programPath("etcdctl 3.5");
    const { revision } = await client.kv.put("s/a", "1");
    await client.kv.put("s/a", "2");
    await client.kv.delete("s/a");
    const args = (format: string) => ["-w", format, "watch", "s/", "--prefix", "--prev-kv", `--rev=${revision}`];
    const pairs = ["simple", "json", "fields", "protobuf"].map((format) => ({
      format,
      ours: start(args(format)),
      theirs: startProgram(etcdctl, ["--endpoints", server.endpoint.replace("http://", ""), ...args(format)]),
    }));
    const all = pairs.flatMap(({ ours, theirs }) => [ours, theirs]);
    // Historical events arrive in one batch. Wait for it before writing more.
    const untilAll = async (text: string): Promise<void> => {
      const forms = [text, Buffer.from(text).toString("base64")];
      for (const one of all) await one.waitForOutput(() => forms.some((form) => one.stdout.includes(form)));
    };
    await untilAll("s/a");
    for (const value of ["<&>", "live"]) {
      await client.kv.put("s/b", value);
      await untilAll(value);
    }
    // etcdctl writes line by line, and the fields format has another line after the value.
    for (const { ours, theirs } of pairs)
      await theirs.waitForOutput(() => theirs.stdoutBytes.length >= ours.stdoutBytes.length);
    for (const one of all) one.signal("SIGKILL");
    await Promise.all(all.map(({ closed }) => closed));
    for (const { format, ours, theirs } of pairs)
      assert.equal(ours.stdoutBytes.toString("latin1"), theirs.stdoutBytes.toString("latin1"), format);
  });

  function start(args: readonly string[]): TestProcess {
    return startProgram(process.execPath, [quorateProgram, "--endpoints", server.endpoint, ...args]);
  }

  function startProgram(program: string, args: readonly string[]): TestProcess {
    const child = launch(program, args, { stdin: "pipe", env: { ...cleanEnvironment(), ...longTimeouts } });
    after(() => child.kill());
    return child;
  }

  /** Resolves once the watch on `prefix` receives live events. */
  async function settle(through: Client, prefix: string, watch: TestProcess): Promise<void> {
    for (let round = 0; !watch.stdout.includes(`${prefix}settled`); round++) {
      await through.kv.put(`${prefix}settled`, String(round));
      await sleep(20);
    }
    await sleep(20);
  }
}

test("TLS flags apply to endpoints without a scheme, and certificates are verified", async (t) => {
  const dir = tempDir(t);
  const made = await createSelfSigned({ hosts: ["127.0.0.1"], validYears: 1, nowMs: Date.now() });
  const [certFile, keyFile] = [join(dir, "cert.pem"), join(dir, "key.pem")];
  writeFileSync(certFile, made.certificatePem);
  writeFileSync(keyFile, made.keyPem);
  const [port] = await freePorts(1);
  const url = `https://127.0.0.1:${port}`;
  const member = quorateTarget();
  await using _server = await member.start({
    args: ["--listen-client-urls", url, "--advertise-client-urls", url, "--cert-file", certFile, "--key-file", keyFile],
  });
  const bare = url.replace("https://", "");
  const good = await runQuorate(["--endpoints", bare, "--cacert", certFile, "put", "a", "1"]);
  assert.deepEqual([good.status, good.stdout.toString(), good.stderr], [0, "OK\n", ""]);
  const skipped = await runQuorate(["--endpoints", bare, "--insecure-skip-tls-verify", "get", "a"]);
  assert.equal(skipped.stdout.toString(), "a\n1\n");
  const [unknown, mirror] = await Promise.all([
    runQuorate(["--endpoints", url, "--dial-timeout=5s", "get", "a"]),
    runQuorate(["--endpoints", url, "--dial-timeout=5s", "--cacert", certFile, "make-mirror", url]),
  ]);
  assert.match(mirror.stderr, /set --dest-cacert to the CA certificate/);
  assert.equal(unknown.status, 2);
  assert.match(unknown.stderr, /certificate .* set --cacert to the CA certificate/);
  assert.doesNotMatch(unknown.stderr, /To start a member/);
});
