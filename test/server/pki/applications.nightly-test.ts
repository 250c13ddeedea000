// `quorate app create`, and the renewal of the certificate that it issues.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import fs, { chownSync, cpSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { mock, test } from "node:test";
import { fileURLToPath } from "node:url";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { Counter, Mutex, Registry, startShards } from "../../../recipes/index.ts";
import { method } from "../../../sdk/call/methods.ts";
import { readTls } from "../../../sdk/for-recipes.ts";
import { type ClientOptions, type Clock, clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { type CertificateRecord, caIdOf } from "../../../server/pki/client-certificates.ts";
import { NeededCertificates } from "../../../server/pki/needed-certificates.ts";
import { dayMs } from "../../../server/transport/tls/x509-library.ts";
import { certificateList } from "../../../tools/diagnostics/credentials.ts";
import type { Finding } from "../../../tools/diagnostics/finding.ts";
import { mustRun } from "../../support/process.ts";
import { targets } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster, metricOf, mustRunCli, type Node, untilPresented } from "./managed-cluster.ts";

const { methods } = CertificatesDefinition;
const renew = method(CertificatesDefinition, methods.certificateRenew, "write");
const inUse = (user: string): string =>
  `quorate_client_certificate_expiry_timestamp_seconds{user="${user}",address="127.0.0.1"}`;

/** The SDK takes a file on overlayfs for a temporary one, and the tests may run in a container themselves. */
const fileSystem = { type: 0 };
mock.method(fs.promises, "statfs", async () => fileSystem);
syncBuiltinESMExports();

/** Returns the findings of doctor whose code starts with `prefix`. */
async function findingsOf(node: Node, prefix: string): Promise<string[]> {
  const { stdout } = await runInProcess([`--pki-dir=${node.pki.path}`, "doctor", "-w", "json"]);
  const findings: Finding[] = JSON.parse(stdout.toString());
  return findings
    .filter(({ code }) => code.startsWith(prefix))
    .map(({ level, code, values }) =>
      [level, code, values["client"] ?? values["user"], values["step"]].join(" ").trim(),
    )
    .sort();
}

const optionsOf = (path: string): ClientOptions => clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: path });
const expiryMsOf = (pem: string | Uint8Array | undefined): number =>
  Date.parse(new X509Certificate(Buffer.from(pem!)).validTo);
const storedExpiryMs = (path: string): number => expiryMsOf(JSON.parse(readFileSync(path, "utf8")).tls.cert);

async function createApp(cluster: ManagedCluster, node: Node, name: string, ...flags: string[]): Promise<string> {
  const out = join(cluster.dir, `${name}.json`);
  return JSON.parse(await asRoot(node, "app", "create", name, `--output=${out}`, ...flags)).context;
}

/** Returns options with the cluster's wall clock, and a function that runs the client's next certificate check. */
function controlled(cluster: ManagedCluster) {
  let due: (() => void) | undefined;
  const warnings: string[] = [];
  const clock: Clock = {
    ...globalClock,
    wallMs: () => cluster.clock.wallMs(),
    setTimer(delayMs, callback, options) {
      // No other timer of a client is between half an hour and an hour.
      if (delayMs < 1_800_000 || delayMs > 3_600_000) return globalClock.setTimer(delayMs, callback, options);
      due = callback;
      return { cancel: () => undefined };
    },
  };
  const ignore = (): void => undefined;
  const logger = {
    debug: ignore,
    info: ignore,
    error: ignore,
    warn: (_: object, text: string) => void warnings.push(text),
  };
  const isScheduled = () => waitFor("the next check is scheduled", () => due !== undefined);
  const check = async (): Promise<void> => {
    await isScheduled();
    const run = due!;
    due = undefined;
    run();
    await isScheduled();
  };
  return { options: { clock, logger }, warnings, check };
}

test("an application can do what its flags say, in its namespace, and nothing else", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const flags = ["--namespace=staging/", "--calls=billing", "--locks=jobs/nightly,accounts", "--values=visits"];
  const path = await createApp(cluster, founder, "shop", ...flags);
  assert.equal(statSync(path).mode & 0o777, 0o600);
  await using client = await connect(optionsOf(path));
  const registry = new Registry(client);
  await using _registration = await registry.register({ service: "shop", address: "10.0.0.1:80" });
  await using _resolver = await registry.resolve("billing");
  await new Mutex(client, "jobs/nightly").runExclusive(() => undefined);
  await new Counter(client, "visits").add(1);
  {
    await using accounts = startShards(client, "accounts", { shards: ["acme"] }, ({ signal }) => once(signal, "abort"));
    await accounts.waitForJoin();
    await accounts.add("globex");
    await waitFor("both tasks run", () => accounts.running.length === 2);
    await accounts.remove("acme");
  }
  assert.deepEqual(
    (await client.kv.keys({ prefix: "accounts/" })).map(({ key }) => key),
    ["accounts//shards/count", "accounts//shards/ids/globex"],
  );
  const denied = { code: "PERMISSION_DENIED" };
  await assert.rejects(client.kv.put("services/billing/x", "1"), denied);
  await assert.rejects(client.kv.get("services/shopping/x"), denied);
  await using outside = client.clone({ namespace: "" });
  await assert.rejects(outside.kv.get("services/shop/x"), denied);
  await assert.rejects(client.raw.call(certificateList, {}), denied);
  assert.match(await mustRunCli(`--context=${path}`, "service", "show", "shop"), /10\.0\.0\.1:80/);

  await createApp(cluster, founder, "shop", "--namespace=staging/", "--calls=search,shop", "--yes");
  await client.kv.get("services/search/x");
  await client.kv.put("services/shop/x", "1");
  await assert.rejects(client.kv.get("services/billing/x"), denied);

  const fails = async (...args: string[]) =>
    (await runInProcess([`--pki-dir=${founder.pki.path}`, "app", ...args])).stderr;
  assert.match(await fails("create", "root", `--output=${cluster.dir}/root.json`), /is not an application/);
  assert.match(await fails("create", "other", `--output=${path}`), /is not the file of other/);
  assert.match(
    await fails("create", "staging", `--output=${cluster.dir}/staging.json`),
    /nested with that of staging\/shop/,
  );
  assert.match(await fails("delete", "root"), /is not an application/);
  const [record, ...others] = JSON.parse(await asRoot(founder, "cert", "list"));
  assert.deepEqual([record.user, record.isRenewable, others.length], ["staging/shop", true, 1]);
  assert.match(cluster.log.join("\n"), new RegExp(`CertificateRecord.*${record.serialNumber}`));
});

test("reissuing and listing change no access, and narrowing or sharing keys needs confirmation", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const path = await createApp(cluster, founder, "shop", "--keys=data/shop", "--calls=billing", "--ttl=43800h");
  const app = (args: string, options = {}) =>
    runInProcess([`--pki-dir=${founder.pki.path}`, "app", ...args.split(" ")], options);
  const [text, listed] = [readFileSync(path, "utf8"), await asRoot(founder, "app", "list")];
  const { auth } = founder.member!.replica.machine;
  const { revision } = auth;
  assert.deepEqual(JSON.parse(listed)[0].permissions[0], { type: "readwrite", keys: "data/shop/*" });

  for (const [args, change] of [
    [`create shop --output=${path}`, /shop loses readwrite access to data\/shop\/\*.*not confirmed.*app reissue/s],
    ["create other --keys=data --output=-", /other gets readwrite access to data\/\*, which overlaps with data\/shop/],
    ["create other --config=data/shop --output=-", /other gets read access to data\/shop\/current, which overlaps/],
    ["reissue other --output=-", /is not an application/],
  ] as const) {
    const { status, stdout, stderr } = await app(args);
    assert.deepEqual([status, stdout.length], [1, 0]);
    assert.match(stderr, change);
  }
  assert.equal((await app(`create shop --output=${path}`, { isTerminal: true, input: "n\n" })).status, 1);
  assert.equal(readFileSync(path, "utf8"), text);

  const expiresMs = storedExpiryMs(path);
  await asRoot(founder, "app", "reissue", "shop", `--output=${path}`);
  assert.notEqual(readFileSync(path, "utf8"), text);
  assert(storedExpiryMs(path) >= expiresMs, "the lifetime is kept");
  assert.equal(await mustRunCli(`--context=${path}`, "put", "data/shop/a", "1"), "OK\n");
  assert.deepEqual([await asRoot(founder, "app", "list"), auth.revision], [listed, revision]);

  // Neither a service that another application resolves nor a wider prefix needs confirmation.
  await createApp(cluster, founder, "billing", "--calls=shop");
  await createApp(cluster, founder, "shop", "--keys=data", "--calls=billing");
  assert.equal((await app(`create shop --output=${path}`, { isTerminal: true, input: "y\n" })).status, 0);
  assert.doesNotMatch(await asRoot(founder, "app", "list"), /data\//);
  await createApp(cluster, founder, "worker", "--namespace=staging/");
  assert.match((await app("reissue staging/worker --output=-")).stderr, /set the --namespace/);
});

test("app revoke replaces the password of an application that predates the managed certificates", async () => {
  await using cluster = new ManagedCluster();
  const founder = await cluster.start(await cluster.define("init", "--bcrypt-cost=4"));
  await createApp(cluster, founder, "shop");
  await asRoot(founder, "role", "add", "app:old");
  await asRoot(founder, "user", "add", "old:leaked", "--role=app:old");
  const run = (...args: string[]) => runInProcess([`--pki-dir=${founder.pki.path}`, ...args]);
  const login = async () => (await run("--user=old:leaked", "user", "get", "old")).stderr;
  assert.match((await run("app", "revoke", "old", "--after=1h")).stderr, /password of old stays valid/);
  assert.equal(await login(), "");
  assert.match((await run("app", "revoke", "old")).stderr, /Revoked the password of old/);
  assert.match(await login(), /authentication failed/);
  assert.equal((await run("app", "revoke", "shop")).stderr, "");
});

test("changing permissions issues a certificate only if the application needs a new file", async (t) => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const cwd = process.cwd();
  t.after(() => process.chdir(cwd));
  process.chdir(tempDir(t));
  const countAfter = async (...flags: string[]): Promise<number> => {
    await asRoot(founder, "app", "create", "shop", "--yes", ...flags);
    return JSON.parse(await asRoot(founder, "cert", "list")).length;
  };
  assert.equal(await countAfter(), 1);
  assert.equal(await countAfter("--plain-config=config/shop"), 1);
  assert.equal(await countAfter("--keys=shop"), 1);
  assert.equal(await mustRunCli("--context=./shop.context.json", "put", "shop/a", "1"), "OK\n");
  assert.equal(await countAfter("--service-prefix=none"), 2);
  await asRoot(founder, "app", "revoke", "shop");
  assert.equal(await countAfter("--service-prefix=none"), 3);
});

for (const target of targets()) {
  test(`without managed certificates, an application gets a password (${target.name})`, async (t) => {
    await using server = await target.start();
    const out = join(tempDir(t), "shop.json");
    const root = [`--endpoints=${server.endpoint}`];
    await mustRunCli(...root, "user", "add", "root:pw", "--role=root");
    await mustRunCli(...root, "auth", "enable");
    const create = [...root, "--user=root:pw", "app", "create", "shop"];
    await mustRunCli(...create, `--output=${out}`);
    await mustRunCli(...create, `--output=${out}`, "--calls=billing");
    const elsewhere = await runInProcess([...create, `--output=${out}.json`, "--calls=billing"]);
    assert.match(elsewhere.stderr, /password cannot be read/);
    // Changing the permissions does not need the file.
    assert.equal(JSON.parse(await mustRunCli(...create, "--calls=billing,search")).isFileKept, true);
    await using client = await connect(optionsOf(out));
    await client.kv.get("services/billing/x");
    await assert.rejects(client.kv.put("services/billing/x", "1"), { code: "PERMISSION_DENIED" });

    const app = (...args: string[]) => runInProcess([...root, "--user=root:pw", "app", ...args]);
    const passwordOf = (): string => JSON.parse(readFileSync(out, "utf8")).password;
    const works = async (password: string): Promise<boolean> =>
      (await runInProcess([...root, `--user=shop:${password}`, "get", "services/shop/a"])).status === 0;
    const leaked = passwordOf();
    await app("delete", "shop");
    await mustRunCli(...create, `--output=${out}`);
    assert.equal(await works(leaked), false);
    const second = passwordOf();
    assert.match((await app("reissue", "shop", `--output=${out}`)).stderr, /earlier files stop working.*--yes/s);
    assert.match((await app("revoke", "shop", "--after=1m")).stderr, /require managed certificates/);
    await app("revoke", "shop");
    assert.equal(await works(second), false);
    await app("reissue", "shop", `--output=${out}`, "--yes");
    assert.equal(await works(passwordOf()), true);
  });
}

test("the SDK renews its certificate through three lifetimes, and stores each renewal", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const path = await createApp(cluster, founder, "shop");
  const { options, warnings, check } = controlled(cluster);
  await using _client = await connect({ ...optionsOf(path), ...options });
  const first = storedExpiryMs(path);
  await cluster.advance(44 * dayMs);
  await check();
  assert.equal(storedExpiryMs(path), first);
  for (let day = 44; day < 270; day += 46) {
    await cluster.advance(46 * dayMs - (day === 44 ? 2 * dayMs : 0));
    await check();
    assert(storedExpiryMs(path) > cluster.clock.wallMs() + 89 * dayMs, `${day}: ${warnings}`);
  }
  // The connection still has the first certificate, which has expired by the member's clock.
  assert(Number.isNaN(await metricOf(founder.metricsUrl, inUse("shop"))));
  assert.deepEqual([warnings, statSync(path).mode & 0o777], [[], 0o600]);
  assert.equal(await mustRunCli(`--context=${path}`, "put", "services/shop/a", "1"), "OK\n");
  const records = JSON.parse(await asRoot(founder, "cert", "list"));
  assert.deepEqual(
    records.map(({ renewal }: { renewal: unknown }) => renewal),
    [{ address: "127.0.0.1", isStored: true }],
  );

  await asRoot(founder, "app", "delete", "shop");
  const last = storedExpiryMs(path);
  await cluster.advance(46 * dayMs);
  await check();
  assert.equal(storedExpiryMs(path), last);
  assert.match(warnings.join(), /failed to renew the client certificate: .*is revoked/);
});

test("a short-lived client renews certificate files, and receives the extended CA", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  await asRoot(founder, "user", "add", "cron", "--no-password");
  const issue = ["cert", "issue", "cron", "--renewable", `--ttl=${9 * 365 * 24}h`, `--output=${cluster.dir}/cron`];
  const files = JSON.parse(await asRoot(founder, ...issue));
  const expiries = (): number[] => [files.cert, files.cacert].map((file) => expiryMsOf(readFileSync(file)));
  const before = expiries();
  await cluster.advance(8.5 * 365 * dayMs);
  const tls = { caFile: files.cacert, certFile: files.cert, keyFile: files.key };
  await (await connect({ endpoints: founder.clientUrl, tls, ...controlled(cluster).options })).close({
    timeout: "1m",
  });
  assert.deepEqual(
    expiries().map((expiry, index) => expiry > before[index]!),
    [true, true],
  );
});

test("a renewal that cannot be stored is used, and doctor names the client", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const path = await createApp(cluster, founder, "shop");
  const { tls } = JSON.parse(readFileSync(path, "utf8"));
  const { options, warnings, check } = controlled(cluster);
  await using _client = await connect({ endpoints: founder.clientUrl, tls, ...options });
  assert(Number.isNaN(await metricOf(founder.metricsUrl, inUse("shop"))));
  await cluster.advance(70 * dayMs);
  await check();
  assert.match(warnings.join(), /failed to store the renewed client certificate: it is not from a file/);
  assert(expiryMsOf((await readTls(tls))?.cert) > storedExpiryMs(path) + 69 * dayMs);
  assert.equal(await metricOf(founder.metricsUrl, inUse("shop")), storedExpiryMs(path) / 1000);
  // The stored renewal of another certificate of that user, at the same address, does not hide it.
  const second = JSON.parse(
    await asRoot(founder, "app", "create", "shop", `--output=${cluster.dir}/second.json`),
  ).context;
  await (await connect({ ...optionsOf(second), ...controlled(cluster).options })).close({ timeout: "1m" });
  assert(storedExpiryMs(second) > storedExpiryMs(path) + 69 * dayMs);
  assert.equal(await metricOf(founder.metricsUrl, inUse("shop")), storedExpiryMs(path) / 1000);
  const { stdout } = await runInProcess([`--pki-dir=${founder.pki.path}`, "doctor", "-w", "simple", "--all"]);
  assert.match(stdout.toString(), /The client "shop" at 127\.0\.0\.1 has a certificate/);
  assert.doesNotMatch(stdout.toString(), /All certificates are valid|client "root"/);
});

test("files that are mounted alone are renewed and rendered, and survive a full disk", {
  skip: process.geteuid?.() !== 0 && "requires root",
}, async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const path = await createApp(cluster, founder, "shop");
  // As with Compose, the file belongs to a user of the host, and the container runs as root.
  chownSync(path, 65_534, 65_534);
  const before = storedExpiryMs(path);
  await cluster.advance(46 * dayMs);
  const script = `set -e
    mkdir app etc disk; touch app/context.json app/full etc/rendered; echo old > rendered
    mount -t tmpfs -o size=16k none disk; printf kept > disk/full
    mount --bind etc etc; mount -o remount,bind,ro etc
    mount --bind shop.json app/context.json; mount --bind rendered etc/rendered; mount --bind disk/full app/full
    mount -t tmpfs -o mode=755 none /run; install -m 666 rendered /run/foreign
    "$@" app/context.json etc/rendered app/full ${46 * dayMs}; cat disk/full`;
  const client = fileURLToPath(import.meta.resolve("./mounted-client.ts"));
  const args = ["--mount", "sh", "-c", script, "sh", process.execPath, client];
  const { stdout } = await mustRun("unshare", args, { cwd: cluster.dir });
  assert(storedExpiryMs(path) > before + 45 * dayMs);
  assert.equal(readFileSync(join(cluster.dir, "rendered"), "utf8"), "new");
  assert.match(stdout, /^failed to write app\/full: ENOSPC.*\nkept$/);
  assert.equal(await mustRunCli(`--context=${path}`, "put", "services/shop/a", "1"), "OK\n");
});

test("doctor and the metric name each certificate that a restart would need, until it is replaced", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const run = async (options: ClientOptions) =>
    (await connect({ ...options, ...controlled(cluster).options })).close({ timeout: "1m" });
  const deploy = (original: string, name: string): Promise<void> => {
    cpSync(original, join(cluster.dir, name));
    return run(optionsOf(join(cluster.dir, name)));
  };
  const create = (name: string) => createApp(cluster, founder, name);
  const [healthy, copied, image, secret] = [
    await create("healthy"),
    await create("copied"),
    await create("image"),
    await create("secret"),
  ];
  await create("idle");
  await create("deleted");
  await asRoot(founder, "app", "delete", "deleted");
  const rootCopy = join(cluster.dir, "root.pem");
  cpSync(join(founder.pki.path, "root.pem"), rootCopy);

  await cluster.advance(46 * dayMs);
  await deploy(healthy, "host-a.json");
  await deploy(copied, "deployed.json");
  fileSystem.type = 0x794c7630;
  await deploy(image, "in-container.json");
  fileSystem.type = 0;
  const fromSecret = { endpoints: founder.clientUrl, tls: JSON.parse(readFileSync(secret, "utf8")).tls };
  await run(fromSecret);
  await cluster.advance(3600_000);
  await deploy(healthy, "host-b.json");
  await deploy(copied, "deployed.json");
  assert.deepEqual(await findingsOf(founder, "certificate."), ["good certificate.good"]);

  await cluster.advance(24 * dayMs);
  // This connection has the renewal, which is only in memory.
  const running = await connect({ ...fromSecret, ...controlled(cluster).options });
  const { ca } = fromSecret.tls;
  await using _admin = await connect({
    endpoints: founder.clientUrl,
    tls: { ca, certFile: rootCopy, keyFile: rootCopy },
  });
  assert.deepEqual(await findingsOf(founder, "certificate."), [
    'note certificate.original "healthy"',
    'warning certificate.client "copied"',
    'warning certificate.client "image"',
    'warning certificate.client "root"',
    'warning certificate.client "secret"',
    'warning certificate.issued "idle"',
  ]);
  assert.equal(await metricOf(founder.metricsUrl, inUse("secret")), storedExpiryMs(secret) / 1000);
  const original = 'quorate_client_original_certificate_expiry_timestamp_seconds{user="healthy"}';
  assert.equal(await metricOf(founder.metricsUrl, original), storedExpiryMs(healthy) / 1000);

  await running.close();
  await cluster.advance(1000);
  await asRoot(founder, "cert", "issue", "secret", `--output=${cluster.dir}/next`);
  await asRoot(founder, "cert", "revoke", copied);
  await asRoot(founder, "cert", "revoke", image, "--after=1000h");
  for (const user of ["secret", "copied"])
    await waitFor(`${user} is cleared`, async () => Number.isNaN(await metricOf(founder.metricsUrl, inUse(user))));

  // Another client of that user may still have the earlier file.
  const replaced = original.replace("healthy", "secret");
  assert.equal(await metricOf(founder.metricsUrl, replaced), storedExpiryMs(secret) / 1000);
  // It expires before its revocation takes effect.
  assert.equal(await metricOf(founder.metricsUrl, inUse("image")), storedExpiryMs(image) / 1000);

  // A deploy of the original fails only after its expiry on day 90.
  await cluster.advance(22 * dayMs);
  assert.equal(await metricOf(founder.metricsUrl, original), storedExpiryMs(healthy) / 1000);
  await cluster.advance(6 * dayMs);
  assert(Number.isNaN(await metricOf(founder.metricsUrl, original)));
});

test("a scrape does not parse the certificates of clients again", async (t) => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const path = await createApp(cluster, founder, "shop");
  const parses = t.mock.method(X509Certificate.prototype, "toLegacyObject").mock;
  const count = () => parses.calls.filter((call) => (call.this as X509Certificate).subject.endsWith("CN=shop")).length;
  await mustRunCli(`--context=${path}`, "get", "services/shop/a");
  const before = count();
  assert(before > 0);
  await metricOf(founder.metricsUrl, inUse("shop"));
  assert.equal(count(), before);
});

test("the certificates that the chart's discovery pods issue to themselves are not reported", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  // As in the chart, the directory names no endpoints, so nothing is recorded.
  const shared = join(cluster.dir, "shared");
  cpSync(join(founder.pki.path, "ca"), join(shared, "ca"), { recursive: true });
  const open = async (user: string, ttl: string) => {
    const flags = [`--pki-dir=${shared}`, `--ttl=${ttl}`, `--output=${cluster.dir}/${user}`];
    const files = JSON.parse(await mustRunCli("cert", "issue", user, ...flags));
    const tls = { caFile: files.cacert, certFile: files.cert, keyFile: files.key };
    return connect({ endpoints: founder.clientUrl, tls });
  };
  const isReported = async (user: string) => !Number.isNaN(await metricOf(founder.metricsUrl, inUse(user)));
  for (const user of ["chart-discovery", "web"]) await asRoot(founder, "user", "add", user, "--no-password");
  await (await open("root", "10m")).close();
  await using _discovery = await open("chart-discovery", "720h");
  await using _web = await open("web", "48h");
  await cluster.advance(9 * 60_000);
  await waitFor("the closed connection is forgotten", async () => !(await isReported("root")));
  // The notice is a quarter of 48 hours, although the CA's validity has started a day earlier.
  await cluster.advance(33 * 3600_000);
  assert.equal(await isReported("web"), false);
  await cluster.advance(24 * dayMs);
  assert.deepEqual([await isReported("web"), await isReported("chart-discovery")], [true, false]);
});

test("a renewal that an earlier build recorded as stored counts only once a client has confirmed it", () => {
  const recordOf = (day: number) => ({
    user: "shop",
    serialNumber: `${day}`,
    issuedMs: day * dayMs,
    expiresMs: (day + 90) * dayMs,
    isRenewable: true,
  });
  const renewal = { address: "10.0.0.1", keyId: "key", isStored: true };
  const earlier = [recordOf(0), { ...recordOf(45), renewal }];
  const expiringDays = (records: CertificateRecord[]): number[] =>
    new NeededCertificates(records, [], 80 * dayMs)
      .list()
      .filter(({ isExpiring }) => isExpiring)
      .map(({ expiresMs }) => expiresMs / dayMs);
  assert.deepEqual(expiringDays(earlier), [90]);
  assert.deepEqual(expiringDays([...earlier, { ...recordOf(45), renewal: { ...renewal, fileId: "file" } }]), []);
});

test("a client reports a renewal that its predecessor stored under another name before it died", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const path = await createApp(cluster, founder, "shop");
  const file = JSON.parse(readFileSync(path, "utf8"));
  await using predecessor = await connect(optionsOf(path));
  await cluster.advance(46 * dayMs);
  const request = { certificate: file.tls.cert, fileId: "0".repeat(16), sourceExpiresMs: 0n };
  const { certificate: cert } = await predecessor.raw.call(renew, request);
  await predecessor.close();
  writeFileSync(path, JSON.stringify({ ...file, tls: { ...file.tls, cert } }));
  await cluster.advance(34 * dayMs);
  const isReportedAfterRun = async (): Promise<boolean> => {
    await (await connect({ ...optionsOf(path), ...controlled(cluster).options })).close({ timeout: "1m" });
    return !Number.isNaN(await metricOf(founder.metricsUrl, inUse("shop")));
  };
  fileSystem.type = 0x794c7630;
  const isReportedInContainer = await isReportedAfterRun();
  fileSystem.type = 0;
  assert.equal(isReportedInContainer, true);
  await waitFor("the renewal counts as stored", async () => !(await isReportedAfterRun()));
});

test("doctor follows a CA rotation, and names the members and clients on the old CA", async () => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  const second = await cluster.join(founder, token);
  const issue = async (user: string) => {
    const files = JSON.parse(await asRoot(founder, "cert", "issue", user, `--output=${cluster.dir}/${user}`));
    return { endpoints: second.clientUrl, tls: { caFile: files.cacert, certFile: files.cert, keyFile: files.key } };
  };
  for (const user of ["web", "cron"]) await asRoot(founder, "user", "add", user, "--no-password");
  await issue("cron");
  const web = await connect(await issue("web"));
  const next = `${cluster.dir}/next`;
  await mustRunCli("cert", "create-ca", next);
  const rotate = async (step: string, ...nodes: Node[]): Promise<void> => {
    for (const node of nodes) await asRoot(node, "cert", "rotate-ca", step, next);
    await cluster.advance(1000);
  };
  const findings = () => findingsOf(founder, "rotation.");
  assert.deepEqual(await findings(), []);

  await rotate("trust", second);
  assert.deepEqual(await findings(), [
    'warning rotation.trust "cron"',
    'warning rotation.trust "web" (127.0.0.1)',
    "warning rotation.unfinished  trust",
  ]);
  const ca = caIdOf(second.pki.trusted("client")[1]!);
  assert.equal(await metricOf(second.metricsUrl, `quorate_ca_rotation_step{ca="${ca}",step="trust"}`), 1);
  assert.equal(
    await metricOf(second.metricsUrl, 'quorate_client_on_old_ca{user="cron",address="",missing="trust"}'),
    1,
  );
  await rotate("trust", founder);
  await issue("web");
  assert((await findings()).includes('warning rotation.reconnect "web" (127.0.0.1)'));
  await web.close();
  await waitFor("the connection has closed", async () => (await findings()).length === 3);
  assert.deepEqual(await findings(), [
    'note rotation.certificate "web"',
    "warning rotation.clientsFirst  sign",
    'warning rotation.trust "cron"',
  ]);
  await rotate("sign", founder, second);
  const { publicKey } = founder.pki.authority("client").certificate;
  await untilPresented([founder, second], (leaf, side) => side === "peer" || leaf.verify(publicKey));
  assert.deepEqual(await findings(), [
    'problem rotation.lockedOut "cron"',
    'warning rotation.certificate "web"',
    "warning rotation.clientsFirst  finish",
  ]);
  await issue("web");
  await issue("cron");
  assert.deepEqual(await findings(), ["warning rotation.unfinished  finish"]);
  await rotate("finish", founder, second);
  await cluster.stop(second);
  await cluster.start(second);
  assert.deepEqual(await findings(), ["warning rotation.restart  restart"]);

  const listed: { user: string; isCaReplaced: boolean }[] = JSON.parse(await asRoot(second, "cert", "list"));
  const areReplaced = listed.filter(({ user }) => user === "cron").map(({ isCaReplaced }) => isCaReplaced);
  assert.deepEqual(areReplaced.sort(), [false, true]);
});

test("root stores no renewal under a directory of another user", {
  skip: process.geteuid?.() !== 0 && "requires root",
}, async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const { context: path } = JSON.parse(
    await asRoot(founder, "app", "create", "shop", `--output=${cluster.dir}/other/shop.json`),
  );
  chownSync(join(cluster.dir, "other"), 65_534, 65_534);
  const [before, { options, warnings }] = [storedExpiryMs(path), controlled(cluster)];
  await cluster.advance(46 * dayMs);
  await (await connect({ ...optionsOf(path), ...options })).close({ timeout: "1m" });
  assert.match(warnings.join(), /belongs to another user/);
  assert.equal(storedExpiryMs(path), before);
});

test("a running client picks up a context file that was issued again, but not another user's", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const [path, other] = [await createApp(cluster, founder, "shop"), await createApp(cluster, founder, "other")];
  const { tls } = optionsOf(path);
  const certOf = (file: string): string => JSON.parse(readFileSync(file, "utf8")).tls.cert;
  const [first, next] = [certOf(path), join(cluster.dir, "next.json")];
  cpSync(other, path);
  assert.equal((await readTls(tls))?.cert, first);
  writeFileSync(path, "{");
  assert.equal((await readTls(tls))?.cert, first);
  await asRoot(founder, "app", "create", "shop", `--output=${next}`);
  cpSync(next, path);
  assert.equal((await readTls(tls))?.cert, certOf(next));
});

test("a member renews only a current, renewable certificate of the caller, and none during a CA rotation", async () => {
  await using cluster = new ManagedCluster();
  const [{ founder }, { founder: stranger }] = [await cluster.init(), await cluster.init()];
  const certOf = (path: string): string => JSON.parse(readFileSync(path, "utf8")).tls.cert;
  const foreign = JSON.parse(
    await asRoot(stranger, "cert", "issue", "shop", "--renewable", `--output=${cluster.dir}/foreign`),
  );
  const [path, other] = [await createApp(cluster, founder, "shop"), await createApp(cluster, founder, "other")];
  const issue = async (...flags: string[]): Promise<string> =>
    readFileSync(
      JSON.parse(await asRoot(founder, "cert", "issue", "shop", `--output=${cluster.dir}/own`, ...flags)).cert,
      "utf8",
    );
  await using client = await connect(optionsOf(path));
  const attempt = (certificate: string) => client.raw.call(renew, { certificate, fileId: "", sourceExpiresMs: 0n });

  const short = await issue("--renewable", "--ttl=1h");
  await assert.rejects(attempt(short), { message: /less than a third/ });
  await cluster.advance(31 * dayMs);
  for (const [certificate, message] of [
    [short, /has expired/],
    [await issue(), /not renewable/],
    [certOf(other), /another user/],
    [readFileSync(foreign.cert, "utf8"), /has not signed it/],
    ["text", /malformed/],
  ] as const) {
    await assert.rejects(attempt(certificate), { code: "FAILED_PRECONDITION", message });
  }
  await attempt(certOf(path));
  const burst = await Promise.allSettled(Array.from({ length: 20 }, () => attempt(certOf(path))));
  assert(burst.some((result) => result.status === "rejected" && /too many requests/.test(result.reason.message)));
  await mustRunCli("cert", "create-ca", `${cluster.dir}/next`);
  await asRoot(founder, "cert", "rotate-ca", "trust", `${cluster.dir}/next`);
  await assert.rejects(attempt(certOf(path)), { message: /being replaced/ });

  // Each step of the rotation gives the application a file that works. Another cluster does not touch that file.
  await createApp(cluster, founder, "shop");
  assert.equal(JSON.parse(readFileSync(path, "utf8")).tls.ca.match(/BEGIN/g).length, 2);
  await asRoot(founder, "cert", "rotate-ca", "sign", `${cluster.dir}/next`);
  await createApp(cluster, founder, "shop");
  assert(new X509Certificate(certOf(path)).verify(founder.pki.authority("client").certificate.publicKey));
  await assert.rejects(createApp(cluster, stranger, "shop"), /is not the file of shop in this cluster/);
});
