// The sidecars of a member with managed certificates, and the certificates of the commands that serve HTTPS.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "node:tls";
import { leafFileOf } from "../../../server/pki/pki-paths.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { createSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import { dayMs } from "../../../server/transport/tls/x509-library.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { freePorts } from "../../support/free-ports.ts";
import { VirtualNetwork } from "../../support/network-namespaces.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, runInProcess } from "../../tools/cli/run-program.ts";
import { localitiesOf, XdsClient } from "../../tools/discovery/xds-support.ts";
import { asRoot, ManagedCluster } from "./managed-cluster.ts";

const launchQuorate = (home: string, ...args: string[]) =>
  launchNode([quorateProgram, ...args], { env: { ...cleanEnvironment(), HOME: home, XDG_CONFIG_HOME: "" } });

async function fingerprintAt(port: number): Promise<string> {
  const socket = connect({ host: "127.0.0.1", port, rejectUnauthorized: false, ALPNProtocols: ["h2", "http/1.1"] });
  await once(socket, "secureConnect");
  const { fingerprint256 } = socket.getPeerX509Certificate()!;
  socket.destroy();
  return fingerprint256;
}

test("discovery works right after init, and lends its identity to no Consul client", async () => {
  await using cluster = new ManagedCluster();
  const [dnsPort, httpPort, xdsPort] = await freePorts(3);
  const node = await cluster.define(
    `--registry-xds-addr=127.0.0.1:${xdsPort}`,
    `--registry-dns-addr=127.0.0.1:${dnsPort}`,
    `--registry-http-addr=127.0.0.1:${httpPort}`,
    ...["--registry-consul-kv-prefix=*", "--registry-consul-register", "--registry-check-allow=none"],
  );
  await using member = launchQuorate(cluster.dir, "init", ...node.flags);
  await member.waitForOutput("HTTP API listening");
  await asRoot(node, "service", "add-persistent", "db", "--address=10.0.0.5:5432");
  await asRoot(node, "put", "secret", "1");
  const resolver = new Resolver({ timeout: 500, tries: 1 });
  resolver.setServers([`127.0.0.1:${dnsPort}`]);
  const resolved = () => resolver.resolve4("db.service.quorate").then(String, String);
  await waitFor("DNS has the instance", async () => (await resolved()) === "10.0.0.5");
  using xds = new XdsClient(`127.0.0.1:${xdsPort}`);
  assert.deepEqual((await xds.fetch("endpoints", ["grpc/db"])).flatMap(localitiesOf), ["0 x1 10.0.0.5:5432"]);

  const api = `http://127.0.0.1:${httpPort}/v1`;
  assert.equal((await fetch(`${api}/kv/secret`)).status, 403);
  const body = JSON.stringify({ Name: "web", Address: "10.0.0.6", Port: 80 });
  assert.equal((await fetch(`${api}/agent/service/register`, { method: "PUT", body })).status, 403);
});

test("the sidecar's user can only read the registry, keeps an operator's changes, and has a certificate only while needed", async () => {
  await using cluster = new ManagedCluster();
  const node = await cluster.start(await cluster.define("init", "--registry-dns-addr=127.0.0.1:0"));
  const leaf = leafFileOf(node.pki.path, "discovery");
  const asSidecar = async (...args: string[]) =>
    (await runInProcess([`--pki-dir=${node.pki.path}`, `--cert=${leaf}`, `--key=${leaf}`, ...args])).stderr;
  for (const prefix of ["services/", "/skydns/"]) assert.equal(await asSidecar("get", prefix, "--prefix"), "");
  for (const key of ["secret", "services", "services2/a"])
    assert.match(await asSidecar("get", key), /permission denied/);
  assert.match(await asSidecar("put", "services/a", "1"), /permission denied/);
  assert.match(await asSidecar("user", "list"), /permission denied/);

  const first = node.pki.leaf("discovery")!.serialNumber;
  await cluster.advance(31 * dayMs);
  assert.notEqual(node.pki.leaf("discovery")!.serialNumber, first);

  await asRoot(node, "role", "revoke-permission", "sidecar-discovery@services/", "services/", "--prefix");
  await cluster.stop(node);
  await cluster.start(node);
  assert.match(await asSidecar("get", "services/a"), /permission denied/);

  // This also shows that a start without `init` uses the certificates.
  await cluster.stop(node);
  node.member = (await cluster.start({ ...node, isInit: false, flags: node.flags.slice(0, -1) })).member;
  await asRoot(node, "put", "a", "1");
  assert(!existsSync(leaf));

  // Without `init`, an empty cluster would have no RBAC.
  await cluster.stop(node);
  rmSync(node.dataDir, { recursive: true });
  await assert.rejects(cluster.start({ ...node, isInit: false }), /has no data, but its PKI directory/);
});

test("a sidecar whose user could read all keys moves to a user that cannot", async () => {
  await using cluster = new ManagedCluster();
  // Without a prefix, the user has the name and the permission that it had before the prefix existed.
  const node = await cluster.start(
    await cluster.define("init", "--registry-dns-addr=127.0.0.1:0", "--service-prefix=none"),
  );
  const leaf = leafFileOf(node.pki.path, "discovery");
  const readAsSidecar = async (key: string) =>
    (await runInProcess([`--pki-dir=${node.pki.path}`, `--cert=${leaf}`, `--key=${leaf}`, "get", key])).stderr;
  assert.match(await asRoot(node, "user", "list"), /^sidecar-discovery$/m);
  assert.equal(await readAsSidecar("secret"), "");

  await cluster.stop(node);
  node.member = (await cluster.start({ ...node, flags: node.flags.slice(0, -1) })).member;
  assert.match(await readAsSidecar("secret"), /permission denied/);
  await asRoot(node, "user", "delete", "sidecar-discovery");
  await asRoot(node, "role", "delete", "sidecar-discovery");
  assert.equal(await readAsSidecar("services/a"), "");
});

test("user add --role creates a login, and no user if a role does not exist", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const failed = await runInProcess([`--pki-dir=${founder.pki.path}`, "user", "add", "alice:pw", "--role=root,typo"]);
  assert.match(failed.stderr, /role name not found/);
  await asRoot(founder, "user", "add", "alice:pw", "--role=root");
  assert.match(await asRoot(founder, "--user=alice:pw", "user", "list"), /^alice$/m);
});

test("off loopback the console serves HTTPS, unless --plaintext is set", async (t) => {
  const network = new VirtualNetwork();
  t.after(() => network.close());
  const machine = await network.createMachine(1);
  const start = (port: number, ...flags: string[]) =>
    machine.launch(process.execPath, [quorateProgram, "console", `--addr=0.0.0.0:${port}`, ...flags], {
      env: cleanEnvironment(),
    });
  const [secure, plain] = [start(2390), start(2391, "--plaintext")];
  for (const expected of [/SHA-256 fingerprint: (\w\w:){31}/, "listening on https:"])
    await secure.waitForOutput(expected);
  for (const expected of ["passwords and data are readable", "listening on http:"]) await plain.waitForOutput(expected);
});

test("a replaced certificate is served without a restart, and an unusable one is not", async (t) => {
  const dir = tempDir(t);
  const [certFile, keyFile] = [join(dir, "cert.pem"), join(dir, "key.pem")];
  const create = () => createSelfSigned({ hosts: ["localhost"], validYears: 1, nowMs: Date.now() });
  const [first, second] = [await create(), await create()];
  writeFileSync(certFile, first.certificatePem);
  writeFileSync(keyFile, first.keyPem);
  const [xdsPort, ...ports] = await freePorts(3);
  const files = [`--cert-file=${certFile}`, `--key-file=${keyFile}`];
  await using web = launchQuorate(dir, "console", `--addr=127.0.0.1:${ports[0]}`, ...files);
  const listeners = ["--dns-addr=", `--http-addr=127.0.0.1:${ports[1]}`, `--xds-addr=127.0.0.1:${xdsPort}`];
  // The xDS port rejects connections until the registry is loaded.
  await using store = await startTestServer();
  await using consul = launchQuorate(dir, "registry", "serve", `--endpoints=${store.endpoint}`, ...listeners, ...files);
  await Promise.all([web, consul].map((child) => child.waitForOutput("listening on https:")));
  const expectServed = async (pem: string | Buffer): Promise<void> => {
    for (const port of ports) assert.equal(await fingerprintAt(port), new X509Certificate(pem).fingerprint256);
  };

  writeFileSync(certFile, second.certificatePem);
  await expectServed(first.certificatePem);
  await web.waitForOutput("the previous certificate stays in use");
  writeFileSync(keyFile, second.keyPem);
  await expectServed(readFileSync(certFile));
  const { fingerprint256 } = new X509Certificate(second.certificatePem);
  await waitFor(
    "xDS has the new certificate",
    async () => (await fingerprintAt(xdsPort!).catch(String)) === fingerprint256,
  );
});

test("the sidecars' TLS flags are rejected if they are incomplete or have no effect", async () => {
  for (const flags of [
    ["--registry-xds-addr=127.0.0.1:8502", "--registry-cert-file=c.pem"],
    ["--registry-dns-addr=127.0.0.1:8600", "--registry-cert-file=c.pem", "--registry-key-file=k.pem"],
    ["--console-plaintext"],
    ["--console-addr=127.0.0.1:12390"],
    ["--console", "--console-cert-file=c.pem"],
    ["--console", "--console-cert-file=c.pem", "--console-key-file=k.pem", "--console-plaintext"],
  ]) {
    assert.equal((await resolveConfig(flags, {})).kind, "problems", flags.join(" "));
  }
});
