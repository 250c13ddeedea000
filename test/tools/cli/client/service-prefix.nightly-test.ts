// Registrations have their own key prefix, so they mix neither with data nor with the permissions for it.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { z } from "zod";
import { Mutex, Registry } from "../../../../recipes/index.ts";
import { type ClientOptions, clientOptionsFromEnv, connect, jsonCodec } from "../../../../sdk/index.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launchNode } from "../../../support/process.ts";
import { quorateTarget, type Target, targets } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { localitiesOf, XdsClient } from "../../discovery/xds-support.ts";
import { cleanEnvironment, runInProcess } from "../run-program.ts";

const denied = { code: "PERMISSION_DENIED" };

/** Starts a member with auth enabled. */
async function startCluster(t: TestContext, target: Target) {
  const member = await target.start({ args: ["--bcrypt-cost=4"] });
  const ends: (() => Promise<unknown>)[] = [() => member.dispose()];
  t.after(async () => {
    for (const end of ends.reverse()) await end();
  });
  const open = async (options: ClientOptions) => {
    const client = await connect(options);
    ends.push(() => client.close());
    return client;
  };
  const connectAsRoot = (options: Partial<ClientOptions> = {}) =>
    open({ endpoints: member.endpoint, credentials: { username: "root", password: "pw" }, ...options });
  const run = (...args: string[]) => runInProcess([`--endpoints=${member.endpoint}`, "--user=root:pw", ...args]);
  const must = async (...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await run(...args);
    assert.equal(status, 0, stderr);
    return stdout.toString();
  };
  await must("user", "add", "root:pw", "--role=root");
  await must("auth", "enable");
  const dir = tempDir(t);
  /** Creates or changes an application, and connects with its file alone. */
  const createApp = async (name: string, ...flags: string[]) => {
    const path = join(dir, `${name}.json`);
    await must("app", "create", name, `--output=${path}`, ...flags);
    return open(clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: path }));
  };
  return { endpoint: member.endpoint, dir, root: await connectAsRoot(), connectAsRoot, run, must, createApp };
}

function defineIsolationTests(target: Target): void {
  test("a service named users does not appear in a typed list of users/", async (t) => {
    const { root } = await startCluster(t, target);
    const codec = jsonCodec(z.object({ name: z.string() }));
    await root.kv.put("users/1", { name: "Ann" }, { codec });
    const registry = new Registry(root);
    await using _registration = await registry.register({ service: "users", address: "10.0.0.1:80" });
    await registry.persistent.add({ service: "users", address: "10.0.0.2:80" });
    const { items } = await root.kv.list({ prefix: "users/" }, { codec });
    assert.deepEqual(
      items.map(({ value }) => value),
      [{ name: "Ann" }],
    );
  });

  test("the application jobs registers, but cannot delete the locks under jobs/", async (t) => {
    const { root, createApp } = await startCluster(t, target);
    await using _lock = await new Mutex(root, "jobs/nightly").acquire();
    const jobs = await createApp("jobs");
    const registry = new Registry(jobs);
    await using _registration = await registry.register({ service: "jobs", address: "10.0.0.1:80" });
    await using resolver = await registry.resolve("jobs");
    assert.equal(resolver.endpoints.length, 1);
    await assert.rejects(jobs.kv.delete({ prefix: "jobs/" }), denied);
    await assert.rejects(registry.register({ service: "jobs2", address: "10.0.0.1:80" }), denied);
    assert.equal(await root.kv.count({ prefix: "jobs/nightly/" }), 1);
  });

  test("--calls billing resolves billing, but reads neither the data under billing/ nor billing2", async (t) => {
    const { root, createApp } = await startCluster(t, target);
    await root.kv.put("billing/cards/1", "secret");
    await new Registry(root).persistent.add({ service: "billing", address: "10.0.0.1:80" });
    await new Registry(root).persistent.add({ service: "billing2", address: "10.0.0.2:80" });
    await new Registry(root).persistent.add({ service: "billing/admin", address: "10.0.0.3:80" });
    const shop = await createApp("shop", "--calls=billing");
    await using billing = await new Registry(shop).resolve("billing");
    assert.deepEqual(
      billing.endpoints.map(({ address }) => address),
      ["10.0.0.1:80"],
    );
    await assert.rejects(shop.kv.get("billing/cards/1"), denied);
    await assert.rejects(new Registry(shop).resolve("billing2"), denied);
  });

  test("DNS, the Consul API, Prometheus discovery and xDS work with a role that reads only services/", async (t) => {
    const { root, endpoint } = await startCluster(t, target);
    await root.auth.roles.add("reader");
    await root.auth.roles.grantPermission("reader", "read", { prefix: "services/" });
    await root.auth.users.add("reader", "pw");
    await root.auth.users.grantRole("reader", "reader");
    const [dnsPort, httpPort, xdsPort] = await freePorts(3);
    const listeners = Object.entries({ dns: dnsPort, http: httpPort, xds: xdsPort }).map(
      ([name, port]) => `--${name}-addr=127.0.0.1:${port}`,
    );
    const args = ["registry", "serve", `--endpoints=${endpoint}`, "--user=reader:pw", ...listeners];
    await using server = launchNode([quorateProgram, ...args], { env: cleanEnvironment() });
    await server.waitForOutput("xDS server listening");
    await using _registration = await new Registry(root).register({ service: "web", address: "10.0.0.1:80" });

    const resolver = new Resolver({ timeout: 500, tries: 1 });
    resolver.setServers([`127.0.0.1:${dnsPort}`]);
    const resolved = () => resolver.resolve4("web.service.quorate").then(String, String);
    await waitFor("DNS has the instance", async () => (await resolved()) === "10.0.0.1");
    const get = async (path: string) => (await fetch(`http://127.0.0.1:${httpPort}${path}`)).text();
    assert.deepEqual(JSON.parse(await get("/v1/catalog/services")), { web: [] });
    assert.match(await get("/v1/health/service/web?passing"), /"Address":"10\.0\.0\.1"/);
    assert.match(await get("/prometheus/targets"), /"10\.0\.0\.1:80"/);
    using xds = new XdsClient(`127.0.0.1:${xdsPort}`);
    assert.deepEqual((await xds.fetch("endpoints", ["grpc/web"])).flatMap(localitiesOf), ["0 x1 10.0.0.1:80"]);
    assert.doesNotMatch(server.output, /"level":"error"/);
  });
}

for (const target of targets()) describe(target.name, () => defineIsolationTests(target));

const quorate = quorateTarget();

test("every key of the registry is under the namespace and the service prefix", async (t) => {
  const { root, connectAsRoot } = await startCluster(t, quorate);
  const registry = new Registry(await connectAsRoot({ namespace: "staging/", servicePrefix: "fleet/" }));
  await using _registration = await registry.register({ service: "web", id: "a", address: "10.0.0.1:80" });
  assert.equal(await registry.drain((await registry.inspect("web"))[0]!), "done");
  const checks = [{ id: "alive", ttl: "1h" }] as const;
  await registry.persistent.add({ service: "web", id: "b", address: "10.0.0.2:80", checks });
  await registry.persistent.heartbeat({ service: "web", id: "b" });
  await using checker = await registry.startHealthChecker({ allow: [] });
  await waitFor("the checker is elected", () => checker.services.length === 1);
  const { items } = await root.kv.list({ prefix: "" });
  assert.deepEqual(
    items.map(({ key }) => key.replace(/(checkers|status)\/.*/, "$1/ID")),
    [".registry/checkers/ID", ".registry/heartbeats/b/alive", ".registry/instances/b", ".registry/status/ID", "b"].map(
      (key) => `staging/fleet/web/${key}`,
    ),
  );
});

test("a search that finds no instance names the prefix that it searched", async (t) => {
  const { connectAsRoot, run, must } = await startCluster(t, quorate);
  const client = await connectAsRoot({ namespace: "staging/" });
  await client.kv.put("web/10.0.0.1:80", '{"Addr":"10.0.0.1:80"}');
  await using resolver = await new Registry(client).resolve("web");
  const searched = /web has no instances under "?staging\/services\/web\//;
  assert.throws(() => resolver.pick(), searched);
  assert.match((await run("--namespace=staging/", "service", "show", "web")).stderr, searched);
  assert.match((await run("--namespace=staging/", "explain", "service", "web")).stdout.toString(), searched);
  assert.equal(await must("--namespace=staging/", "--service-prefix=none", "service", "list", "-w=simple"), "web\n");
});

test("explain suggests a service with a similar name", async (t) => {
  const { root, run } = await startCluster(t, quorate);
  await using _registration = await new Registry(root).register({ service: "billing", address: "10.0.0.1:80" });
  assert.match((await run("explain", "service", "biling")).stdout.toString(), /explain service billing/);
});

test("the file of an application has the prefix of its role, also after a change", async (t) => {
  const { createApp, run, dir } = await startCluster(t, quorate);
  for (const [flags, key] of [
    [["--service-prefix=none"], "shop/a"],
    [["--service-prefix=fleet/"], "fleet/shop/a"],
    [[], "services/shop/a"],
  ] as const) {
    const registry = new Registry(await createApp("shop", "--namespace=staging/", "--yes", ...flags));
    await using registration = await registry.register({ service: "shop", id: "a", address: "10.0.0.1:80" });
    assert.equal(registration.key, key);
    const { stdout } = await runInProcess([
      `--context=${join(dir, "shop.json")}`,
      "service",
      "show",
      "shop",
      "-w=simple",
    ]);
    assert.equal(stdout.toString(), "10.0.0.1:80\n");
  }
  for (const flag of [
    "--keys=services",
    "--locks=services/billing",
    "--plain-config=services",
    "--calls-shards=services/billing",
  ]) {
    assert.match(
      (await run("app", "create", "other", "--output=-", flag)).stderr,
      /overlaps with the service registry/,
    );
  }
});

test("the variable takes precedence over a context, in applications as in commands", async (t) => {
  const { endpoint, dir, root } = await startCluster(t, quorate);
  const path = join(dir, "context.json");
  await runInProcess(["context", "set", path, `--endpoints=${endpoint}`, "--user=root:pw", "--service-prefix=stored/"]);
  for (const name of ["stored", "variable"]) await root.kv.put(`${name}/${name}/a:1`, '{"Addr":"a:1"}');
  for (const [variable, name] of [
    ["", "stored"],
    ["variable/", "variable"],
  ] as const) {
    const environment = { QUORATECTL_CONTEXT: path, QUORATECTL_SERVICE_PREFIX: variable };
    assert.equal(clientOptionsFromEnv({}, environment).servicePrefix, `${name}/`);
    const { stdout } = await runInProcess(["service", "list", "-w=simple"], { env: environment });
    assert.equal(stdout.toString(), `${name}\n`);
  }
});

test("each prefix has its own cache file", async (t) => {
  const { connectAsRoot } = await startCluster(t, quorate);
  const cacheDir = tempDir(t);
  for (const servicePrefix of ["services/", "none"]) {
    const resolver = await new Registry(await connectAsRoot({ servicePrefix }), { cacheDir }).resolve("web");
    await resolver.close();
  }
  assert.deepEqual(readdirSync(cacheDir).sort(), ["services%2Fweb.json", "web.json"]);
});

test("a prefix without a final slash is rejected, and so is an empty one", async (t) => {
  const path = join(tempDir(t), "context.json");
  const invalid = /invalid service prefix .* must end with a slash; use "\w+\/", or "none"/;
  for (const servicePrefix of ["fleet", ""]) {
    await assert.rejects(connect({ endpoints: "127.0.0.1:1", servicePrefix }), invalid);
    assert.match((await runInProcess([`--service-prefix=${servicePrefix}`, "service", "list"])).stderr, invalid);
  }
  const stored = await runInProcess(["context", "set", path, "--endpoints=a:1", "--service-prefix=fleet"]);
  assert.match(stored.stderr, invalid);
  assert.equal((await resolveConfig(["--console", "--service-prefix=fleet"], {})).kind, "problems");
  const inherited = await resolveConfig(["--registry-dns-addr=127.0.0.1:0"], { QUORATECTL_SERVICE_PREFIX: "fleet" });
  assert.equal(inherited.kind, "problems");
});

test("a member passes its prefix to both sidecars", async () => {
  const resolved = await resolveConfig(["--console", "--registry-dns-addr=127.0.0.1:0", "--service-prefix=none"], {});
  assert(resolved.kind === "config");
  assert.deepEqual(
    resolved.config.sidecars.map(({ flags }) => flags.includes("--service-prefix=none")),
    [true, true],
  );
});
