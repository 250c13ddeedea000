// Tests the startup, serving and shutdown of the `gateway start` and `grpc-proxy start` processes.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, runInProcess } from "../cli/run-program.ts";

async function serves(
  t: TestContext,
  command: string,
  readyText: string,
  flags: readonly string[] = [],
): Promise<void> {
  const member = await startLocalMember(tempDir(t));
  t.after(() => member.close());
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const args = [
    quorateProgram,
    command,
    "start",
    `--endpoints=${member.clientUrls[0]}`,
    "--listen-addr",
    address,
    ...flags,
  ];
  await using child = launchNode(args, { env: cleanEnvironment() });
  await child.waitForOutput(readyText);
  {
    await using client = await connect(`http://${address}`);
    await client.kv.put("a", "1");
    assert.equal((await client.kv.get("a"))?.value, "1");
  }
  child.signal("SIGTERM");
  assert.deepEqual(await child.closed, [null, "SIGTERM"]);
  for (const line of child.stderr.trim().split("\n"))
    assert.notEqual((JSON.parse(line) as { level: string }).level, "error");
}

test("gateway start", (t) => serves(t, "gateway", "ready to proxy client requests"));
test("grpc-proxy start", (t) => serves(t, "grpc-proxy", "started gRPC proxy", ["--namespace", "x/"]));

test("grpc-proxy reloads its TLS files, and rejects a replacement that names a user", async (t) => {
  using pki = new TestPki();
  const [ca, oldCa] = [pki.authority("new"), pki.authority("old")];
  const [server, own] = [ca.issue({ hosts: ["127.0.0.1"] }), oldCa.issue({})];
  await using member = await startLocalMember(tempDir(t), undefined, [
    ...["--listen-client-urls=https://127.0.0.1:0", "--client-cert-auth", `--trusted-ca-file=${ca.certFile}`],
    ...[`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`],
  ]);
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const args = [
    ...["grpc-proxy", "start", `--endpoints=${member.clientUrls[0]}`, `--listen-addr=${address}`],
    ...[`--cacert=${oldCa.certFile}`, `--cert=${own.certFile}`, `--key=${own.keyFile}`],
  ];
  await using child = launchNode([quorateProgram, ...args], { env: cleanEnvironment() });
  await child.waitForOutput("started gRPC proxy");
  const statusOf = async (path: string) => (await fetch(`http://${address}/${path}`, { method: "HEAD" })).status;
  assert.equal(await statusOf("metrics"), 503);

  writeFileSync(oldCa.certFile, ca.certPem);
  ca.issue({ into: own });
  assert.equal(await statusOf("metrics"), 200);
  await waitFor("the proxy has connected", async () => (await statusOf("health")) === 200);

  ca.issue({ commonName: "root", into: own });
  assert.equal(await statusOf("metrics"), 503);
  await child.waitForOutput("cert has non empty Common Name");
});

test("invalid flags are rejected with a remedy", async () => {
  const refused = async (...args: string[]): Promise<string> => {
    const { status, stderr } = await runInProcess(args);
    assert.notEqual(status, 0);
    return stderr;
  };
  assert.match(
    await refused("gateway", "start", "--listen-addr=x"),
    /expected host:port, such as 127\.0\.0\.1:23790, got x/,
  );
  assert.match(await refused("gateway", "start", "--write-out=json"), /unknown flag: --write-out/);
  assert.match(await refused("grpc-proxy", "start", "--resolver-prefix=p"), /invalid resolver-ttl 0/);
  assert.match(await refused("grpc-proxy", "start", "--enable-pprof"), /is not supported/);
});
