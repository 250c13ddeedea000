// An application starts again after its members were replaced, without a quorum, and while its certificate is replaced.
// Where it cannot, doctor names it.
import assert from "node:assert/strict";
import { createPublicKey } from "node:crypto";
import fs, { cpSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { mock, test } from "node:test";
import { clusterSource, loadConfig, Mutex, Registry } from "../../../recipes/index.ts";
import { type ClientOptions, clientOptionsFromEnv, connect, type StandardSchema } from "../../../sdk/index.ts";
import { signLeaf } from "../../../server/pki/x509.ts";
import { dayMs } from "../../../server/transport/tls/x509-library.ts";
import type { Finding } from "../../../tools/diagnostics/finding.ts";
import { asRoot, ManagedCluster, metricOf, mustRunCli, type Node } from "../../server/pki/managed-cluster.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch } from "../../support/process.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { ask, startDns } from "../../tools/discovery/dns-support.ts";

// The tests may run as root, and in a container.
const { access } = fs.promises;
mock.method(fs.promises, "statfs", async (path: string) => ({ type: path.endsWith("image.json") ? 0x794c7630 : 0 }));
mock.method(fs.promises, "access", async (path: string, mode: number) => {
  if (path.endsWith("secret.json")) throw new Error("EROFS: read-only file system");
  return access(path, mode);
});
syncBuiltinESMExports();

const schema: StandardSchema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } };
const warnings: string[] = [];
const logger = { debug() {}, info() {}, error() {}, warn: (_: object, text: string) => void warnings.push(text) };
const start = (path: string, options: Partial<ClientOptions> = {}) =>
  connect(clientOptionsFromEnv({ logger, connectTimeout: "30s", ...options }, { QUORATECTL_CONTEXT: path }));
const read = (path: string) => JSON.parse(readFileSync(path, "utf8"));

async function createApp(cluster: ManagedCluster, node: Node, name: string): Promise<string> {
  const path = join(cluster.dir, `${name}.json`);
  await asRoot(node, "app", "create", name, `--output=${path}`);
  return path;
}

async function namedByDoctor(node: Node, code: string): Promise<string[]> {
  const { stdout } = await runInProcess([`--pki-dir=${node.pki.path}`, "doctor", "-w", "json"]);
  const findings: Finding[] = JSON.parse(stdout.toString());
  return findings.flatMap((one) => (one.code === code ? JSON.parse(String(one.values["user"])) : [])).sort();
}

/** Starts two members, and returns the context file of a user with every permission. */
async function startPair(cluster: ManagedCluster) {
  const { founder, token } = await cluster.init();
  const second = await cluster.join(founder, token);
  const path = await createApp(cluster, founder, "shop");
  await asRoot(founder, "user", "grant-role", "shop", "root");
  return { founder, second, path };
}

function untilLeaderless(path: string): Promise<void> {
  const isLeaderless = async (): Promise<boolean> => {
    await using probe = await start(path);
    return probe.leaderProblem !== undefined;
  };
  return waitFor("there is no leader", isLeaderless, 60_000, 500);
}

test("an application restarts after its members were replaced, or doctor names its file", async () => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  const path = await createApp(cluster, founder, "shop");
  await using shop = await start(path);
  await using secret = await start(await createApp(cluster, founder, "secret"));
  await using image = await start(await createApp(cluster, founder, "image"));
  const next = [await cluster.join(founder, token), await cluster.join(founder, token)] as const;
  const knowAll = () => [shop, secret, image].every((client) => client.inspect().fallbacks.length === 2);
  await waitFor("the members are known", () => knowAll() && read(path).fallbacks?.urls.length === 2, 60_000);
  assert.deepEqual([await namedByDoctor(founder, "context.outdated"), warnings], [[], []]);

  const remove = [`--pki-dir=${next[0].pki.path}`, "member", "remove", founder.member!.memberId.toString(16)];
  await cluster.stop(founder);
  await waitFor("the founder is removed", async () => (await runInProcess(remove)).status === 0, 60_000, 400);
  await using restarted = await start(path);
  await restarted.kv.put("services/shop/a", "1");
  assert.equal(await mustRunCli(`--context=${path}`, "put", "services/shop/a", "2"), "OK\n");
  const isNamed = async () => (await namedByDoctor(next[0], "context.outdated")).join() === "image,secret";
  await waitFor("doctor names the files that keep no members", isNamed, 60_000, 1000);
  const series = `quorate_client_context_outdated{user="secret",address="127.0.0.1",path="${cluster.dir}/secret.json"}`;
  assert((await Promise.all(next.map(({ metricsUrl }) => metricOf(metricsUrl, series)))).includes(1));
  assert.equal(warnings.filter((text) => text.startsWith("failed to store the current members")).length, 2);
});

test("saved fallbacks are used only for their cluster and their endpoints", async (t) => {
  const dir = tempDir(t);
  const [own, stranger] = await Promise.all(["own", "stranger"].map((name) => startLocalMember(join(dir, name))));
  t.after(() => Promise.all([own!.close(), stranger!.close()]));
  await using direct = await connect(own!.clientUrls[0]!);
  const dead = ["http://127.0.0.1:1"];
  const identity = { clusterId: direct.clusterId!.toString(16), lineageId: direct.lineageId };
  const saved = { urls: own!.clientUrls, learnedFrom: dead, ...identity };
  const startWith = (changes: object, endpoints: readonly string[], options: Partial<ClientOptions> = {}) => {
    const path = join(dir, "app.json");
    writeFileSync(path, JSON.stringify({ version: 1, endpoints, fallbacks: { ...saved, ...changes } }));
    return start(path, options);
  };
  await using client = await startWith({}, dead);
  assert.equal(client.lineageId, direct.lineageId);
  const brief = { connectTimeout: "2s" } as const;
  for (const changes of [{ urls: stranger!.clientUrls }, { clusterId: "1" }, { lineageId: undefined }])
    await assert.rejects(startWith(changes, dead, brief), /not identified as a member/);
  await assert.rejects(startWith({}, ["http://127.0.0.1:2"], brief), { code: "UNAVAILABLE" });
  await assert.rejects(startWith({}, dead, { ...brief, followMembership: false }), { code: "UNAVAILABLE" });
  // The endpoints decide which cluster an application belongs to.
  await using moved = await startWith({ learnedFrom: stranger!.clientUrls }, stranger!.clientUrls);
  assert.notEqual(moved.lineageId, direct.lineageId);
});

test("without a quorum, the newer of a survivor and a cache is used", async () => {
  await using cluster = new ManagedCluster();
  const { founder, second, path } = await startPair(cluster);
  const load = async (name: string) => {
    await using client = await start(path, { lazy: true });
    const sources = [clusterSource(client, { prefix: "config/" })];
    await using config = await loadConfig({ schema, sources, lastGood: join(cluster.dir, `${name}.good`) });
    await using web = await new Registry(client, { cacheDir: join(cluster.dir, name) }).resolve("web");
    return [config.fallback?.kind, config.current, web.savedAt !== undefined, web.endpoints[0]?.host];
  };
  const write = async (version: number): Promise<void> => {
    await asRoot(founder, "put", "config/a", String(version));
    await asRoot(
      founder,
      "put",
      "services/web/one",
      JSON.stringify({ Op: 0, Addr: `10.0.0.${version}:80`, Metadata: null }),
    );
    await asRoot(founder, "put", "/skydns/org/example/db", JSON.stringify({ host: `10.0.0.${version}` }));
  };
  await write(1);
  await Promise.all([load("older"), load("newer")]);
  for (const file of ["newer.good", "newer/services%2Fweb.json"].map((name) => join(cluster.dir, name)))
    writeFileSync(file, readFileSync(file, "utf8").replace(/"revision": "\d+"/, '"revision": "1000"'));
  await write(2);
  await cluster.stop(second);
  await untilLeaderless(path);

  const before = readFileSync(join(cluster.dir, "older/services%2Fweb.json"), "utf8");
  const fromSurvivor = ["survivor", { a: 2 }, false, "10.0.0.2"];
  const fromCache = ["lastGood", { a: 1 }, true, "10.0.0.1"];
  assert.deepEqual(await Promise.all(["none", "older", "newer"].map(load)), [fromSurvivor, fromSurvivor, fromCache]);
  assert.equal(readFileSync(join(cluster.dir, "older/services%2Fweb.json"), "utf8"), before);

  await using client = await start(path, { lazy: true });
  await using server = await startDns(client, { serverUrls: [] });
  for (const name of ["web.service.quorate", "db.example.org"])
    await waitFor("DNS responds", async () => (await ask(server.port, name, "A")).answers?.length === 1, 30_000, 100);
  const get = (target: string) => fetch(`http://127.0.0.1:${server.httpPort}${target}`);
  const health = "/v1/health/service/web";
  const stale = await get(`${health}?stale`);
  assert.deepEqual([stale.headers.get("X-Consul-KnownLeader"), ((await stale.json()) as []).length], ["false", 1]);
  for (const target of [health, `${health}?consistent`, `${health}?stale&max_stale=1h`, "/ready"])
    assert.match(await (await get(target)).text(), /lost its quorum/, target);
  assert.equal((await get("/routable")).status, 200);
  await cluster.start(second);
  await waitFor("the server is ready", async () => (await get("/ready")).ok && (await get(health)).ok, 60_000, 100);
});

test("a survivor's values create a rendered file, but replace none", async () => {
  await using cluster = new ManagedCluster();
  const { founder, second, path } = await startPair(cluster);
  await asRoot(founder, "put", "config/a", "old");
  await cluster.stop(second);
  await untilLeaderless(path);
  const [template, existing, missing] = ["template", "existing", "missing"].map((name) => join(cluster.dir, name));
  writeFileSync(template!, "{{a}}");
  writeFileSync(existing!, "new");
  const render = (output: string) => {
    const flags = ["--source=prefix", "--watch", `--template=${template}`, `--output=${output}`];
    return launch(process.execPath, [quorateProgram, `--context=${path}`, "config", "render", "config/", ...flags]);
  };
  await using keeping = render(existing!);
  await using _creating = render(missing!);
  await waitFor("the missing file is rendered", () => existsSync(missing!), 60_000);
  await waitFor("the other command has decided", () => /waiting for the cluster|updated/.test(keeping.stderr), 60_000);
  assert.equal(readFileSync(existing!, "utf8"), "new");
  await cluster.start(second);
  await waitFor("the cluster's values are rendered", () => readFileSync(existing!, "utf8") === "old", 60_000);
});

test("a registry server with a survivor's list is routable only if no other server has a confirmed list", async () => {
  await using cluster = new ManagedCluster();
  const { second, path } = await startPair(cluster);
  await using earlyClient = await start(path);
  const early = await startDns(earlyClient, { serverUrls: [], staleAfterMs: 500 });
  let stopping: PromiseLike<void> | undefined;
  const stopEarly = () => (stopping ??= early[Symbol.asyncDispose]());
  await using _early = { [Symbol.asyncDispose]: stopEarly };
  await early.view.ready;
  await cluster.stop(second);
  await untilLeaderless(path);
  await using client = await start(path, { lazy: true });
  await using late = await startDns(client, { serverUrls: [`http://127.0.0.1:${early.httpPort}`] });
  const isRoutable = async ({ httpPort } = late) => (await fetch(`http://127.0.0.1:${httpPort}/routable`)).ok;
  await late.view.ready;
  // Even one success would let a rolling update stop the server that responds to every protocol.
  for (let count = 0; count < 30; count++) {
    assert.deepEqual([await isRoutable(early), await isRoutable(late)], [true, false]);
    await sleep(100);
  }
  assert.equal((await ask(late.port, "web.service.quorate", "A")).rcode, "NXDOMAIN");
  await stopEarly();
  await waitFor("the only server is routable", () => isRoutable(late), 30_000, 100);
});

test("doctor and the log name the user of a long-expired certificate, and doctor no forger", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const path = await createApp(cluster, founder, "shop");
  const { tls } = read(path);
  const profile = { unit: "client", commonName: "shop", hosts: [], ttlMs: dayMs };
  const cert = await signLeaf(
    founder.pki.authority("client"),
    createPublicKey(tls.key),
    profile,
    Date.now() - 30 * dayMs,
  );
  using pki = new TestPki();
  const forged = pki.authority("forger").issue({ commonName: "forged", validUntilMs: Date.now() - 60_000 });
  for (const [user, pair] of [
    ["shop", { cert, key: tls.key }],
    ["forged", { cert: forged.certPem, key: forged.keyPem }],
  ] as const) {
    await using client = await connect({ endpoints: founder.clientUrl, tls: { ca: tls.ca, ...pair }, lazy: true });
    client.waitForReady().catch(() => undefined);
    const isLogged = (line: string) => line.includes("CERT_HAS_EXPIRED") && line.includes(`"user":"${user}"`);
    await waitFor("the log names the user", () => cluster.log.some(isLogged));
  }
  assert.deepEqual(await namedByDoctor(founder, "certificate.client"), ["shop"]);
  await (await start(path)).close();
  assert.deepEqual(await namedByDoctor(founder, "certificate.client"), []);
});

test("a lock survives a reconnect between the replacement of the certificate and of its key", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const issue = async (name: string) =>
    JSON.parse(await asRoot(founder, "cert", "issue", "root", `--output=${cluster.dir}/${name}`));
  const [live, next] = [await issue("live"), await issue("next")];
  await using proxy = await TcpProxy.start(founder.clientUrl);
  const tls = { caFile: live.cacert, certFile: live.cert, keyFile: live.key };
  await using client = await connect({ endpoints: `https://127.0.0.1:${proxy.port}`, tls, logger });
  await using lock = await new Mutex(client, "lock").acquire();
  cpSync(next.cert, live.cert);
  proxy.cut();
  await client.kv.get("k");
  await lock.commit(client.txn());
  assert.match(warnings.join(), /mismatch; using the last valid TLS settings/);
});
