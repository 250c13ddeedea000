// Registration, heartbeats and health through the Consul API.
import assert from "node:assert/strict";
import { Registry } from "../../../recipes/index.ts";
import { startHttpTarget } from "../../recipes/registry/health-support.ts";
import { testEachStore } from "../../support/each-store.ts";
import { waitFor } from "../../support/wait.ts";
import { type ConsulWorld, putFrom, startConsul } from "./consul-support.ts";
import { ask, startDns } from "./dns-support.ts";

const register = "/v1/agent/service/register";

/** Ends all TTLs at once. */
async function expireLeases({ client }: ConsulWorld): Promise<void> {
  const keys = await client.kv.list({ prefix: "" });
  for (const id of new Set(keys.items.map(({ leaseId }) => leaseId))) if (id !== 0n) await client.lease.revoke(id);
}

testEachStore("the npm Consul client registers, sends heartbeats and deregisters", async (store) => {
  await using world = await startConsul(store);
  const { consul, client, health, waitForChecks } = world;
  await using dns = await startDns(client);
  assert.equal(await consul.status.leader(), new URL(world.discovery.url).host);
  const [id, checkId] = ["web/1:a", "service:web/1:a"];
  const definition = { id, name: "web", address: "10.0.0.7", port: 80, tags: ["v2"], meta: { team: "shop" } };
  await consul.agent.service.register({ ...definition, check: { ttl: "1m30s" } } as never);
  const [{ Service, Checks }] = (await health("web")) as [Awaited<ReturnType<typeof health>>[number]];
  assert.deepEqual(
    ["ID", "Address", "Port", "Tags", "Meta"].map((field) => Service[field]),
    [id, "10.0.0.7", 80, ["v2"], { team: "shop" }],
  );
  assert.deepEqual(
    Checks.map(({ CheckID, Status }) => [CheckID, Status]),
    [[checkId, "critical"]],
  );
  assert.deepEqual(await consul.catalog.service.list(), { web: ["v2"] });
  assert.deepEqual(await consul.health.service({ service: "web", passing: true }), []);
  assert.equal((await world.discovery.get("/v1/health/service/web?passing=false")).json.length, 1);
  assert.deepEqual(Object.keys(await consul.agent.service.list()), [id]);
  assert.deepEqual(Object.keys(await consul.agent.check.list()), [checkId]);

  const { index } = await world.discovery.get("/v1/health/service/web");
  const blocked = world.discovery.get(`/v1/health/service/web?passing&index=${index}`);
  await consul.agent.check.pass(checkId);
  assert.equal((await blocked).json.length, 1);
  await using resolver = await new Registry(client).resolve("web");
  assert.equal(resolver.endpoints[0]?.address, "10.0.0.7:80");
  const rcode = async () => (await ask(dns.port, "v2.web.service.quorate", "A")).rcode;
  await waitFor("DNS has the instance", async () => (await rcode()) === "NOERROR");

  await consul.agent.check.fail({ id: checkId, note: "disk full" });
  await waitForChecks("web", "critical");
  assert.equal((await world.discovery.get("/v1/health/state/critical")).json[0].Output, "disk full");
  assert.deepEqual((await world.discovery.get("/prometheus/targets")).json, []);
  await waitFor("DNS omits the instance", async () => (await rcode()) === "NXDOMAIN");
  await world.put(`/v1/agent/check/update/${checkId}`, { Status: "warning", Output: "slow" });
  await waitForChecks("web", "warning");
  assert.deepEqual(await consul.health.service({ service: "web", passing: true }), []);

  await expireLeases(world);
  await waitForChecks("web", "critical");
  await consul.agent.check.pass(checkId);
  await waitForChecks("web", "passing");
  await consul.agent.service.maintenance({ id, enable: true, reason: "upgrade" });
  await waitForChecks("web", "passing critical");
  await consul.agent.service.maintenance({ id, enable: false });
  await waitForChecks("web", "passing");

  await consul.agent.service.deregister(id);
  assert.deepEqual(await health("web"), []);
  await assert.rejects(consul.agent.check.pass(checkId), { statusCode: 404 });
  assert.equal(await client.kv.count({ prefix: "" }), 0);
});

testEachStore("service IDs are scoped by the caller's address, which is also the default address", async (store) => {
  await using world = await startConsul(store);
  const { url } = world.discovery;
  const body = JSON.stringify({ name: "web", ID: "web-80", Port: 80, Tags: null, checks: [{ ttl: "1m", HTTP: null }] });
  for (const caller of ["127.0.0.2", "127.0.0.3"]) assert.equal(await putFrom(caller, url + register, body), 200);
  assert.equal(await putFrom("127.0.0.3", `${url}/v1/agent/check/pass/service:web-80`), 200);
  await world.waitForChecks("web", "critical passing");
  assert.equal(await putFrom("127.0.0.2", `${url}/v1/agent/service/deregister/web-80`), 200);
  assert.deepEqual(
    (await world.health("web")).map(({ Service }) => Service["Address"]),
    ["127.0.0.3"],
  );
});

testEachStore("with global IDs, any server takes a heartbeat from any address", async (store) => {
  await using first = await startConsul(store, { idScope: "global" });
  await using second = await startConsul(store, { idScope: "global" });
  assert.equal((await first.put(register, { Name: "web" })).status, 400);
  await first.put(register, { Name: "web", Address: "fd00::7", Port: 80, Check: { TTL: "1m" } });
  await second.waitForChecks("web", "critical");
  assert.equal(await putFrom("127.0.0.2", `${second.discovery.url}/v1/agent/check/pass/service:web`), 200);
  await first.waitForChecks("web", "passing");
});

testEachStore("registering an ID again keeps its checks and their status, and can rename it", async (store) => {
  await using world = await startConsul(store, { deregisterAfterMs: 3_600_000 });
  const check = { CheckID: "a", TTL: "1m", DeregisterCriticalServiceAfter: "1s" };
  await world.put(register, { ID: "x", Name: "web", Check: { ...check, Status: "passing" } });
  await world.put(register, { ID: "x", Name: "web", Check: { ...check, Status: "critical" } });
  await world.put(register, { ID: "x", Name: "web", Checks: [{ TTL: "1m" }, { TTL: "1m" }] });
  const checks = async () => (await world.health("web"))[0]!.Checks.map((one) => `${one.CheckID} ${one.Status}`);
  assert.deepEqual(await checks(), ["a passing", "service:x:1 critical", "service:x:2 critical"]);
  const stored = await new Registry(world.client).persistent.get({ service: "web", id: "x@127.0.0.1" });
  assert.deepEqual(
    stored!.checks!.map(({ deregisterAfter }) => deregisterAfter),
    [60_000, 3_600_000, 3_600_000],
  );
  await world.put("/v1/agent/service/maintenance/x?enable=true");
  await world.put(`${register}?replace-existing-checks=true`, { ID: "x", Name: "web", Check: {} });
  await world.waitForChecks("web", "passing");
  await world.put(register, { ID: "x", Name: "api", Weights: { Passing: 3, Warning: 1 } });
  await world.waitForChecks("web", "");
  assert.deepEqual((await world.health("api"))[0]!.Service["Weights"], { Passing: 3, Warning: 1 });
});

testEachStore(
  "a process that fails its check is critical with the reason, and a draining one is omitted",
  async (store) => {
    await using world = await startConsul(store);
    let isHealthy = true;
    const run = (): boolean => {
      if (!isHealthy) throw new Error("the database is down");
      return true;
    };
    const check = { run, interval: 20, failureThreshold: 1 };
    await using registration = await new Registry(world.client).register({
      service: "web",
      address: "10.0.0.7:80",
      check,
    });
    await world.waitForChecks("web", "passing");
    isHealthy = false;
    await world.waitForChecks("web", "critical");
    assert.match((await world.health("web"))[0]!.Checks[0]!.Output, /the database is down/);
    isHealthy = true;
    await world.waitForChecks("web", "passing");
    await registration.drain();
    await world.waitForChecks("web", "");
  },
);

testEachStore("invalid, unsupported and excess requests are rejected with a reason, and logged", async (store) => {
  const logged: unknown[] = [];
  const logger = { log: (_: string, message: string) => void logged.push(message), child: () => logger };
  await using world = await startConsul(store, { maxRegistrations: 2 }, { logger, prefix: "w" });
  for (const [fields, status, reason] of [
    [{ Name: "" }, 400, /Missing service name/],
    [{ Prot: 80 }, 400, /unknown field "Prot"/],
    [{ Port: "80" }, 400, /Port must be an integer/],
    [{ Address: "0.0.0.0" }, 400, /wildcard/],
    [{ Address: "::ffff:0.0.0.0" }, 400, /other than a wildcard/],
    [{ TaggedAddresses: { lan_ipv6: { Address: "::ffff:0:0" } } }, 400, /other than a wildcard/],
    [{ Meta: { "a.b": "c" } }, 400, /Meta key/],
    [{ Connect: { Native: true } }, 400, /Connect is not supported/],
    [{ Check: { TTL: "30" } }, 400, /duration with a unit/],
    [{ Check: { HTTP: "http://10.0.0.7/" } }, 400, /Interval/],
    [{ Check: { HTTP: "file:///etc/passwd", Interval: "1s" } }, 400, /http/i],
    [{ Check: { Args: ["true"], Interval: "1s" } }, 400, /Args is not supported/],
    [{ Check: { ID: "a", TTL: "1m" } }, 400, /unknown field "ID"/],
    [{ Check: { TTL: "1m", Interval: "1s" } }, 400, /both TTL and Interval/],
    [{ Check: { TCP: "a:1", Interval: "1m", Timeout: "31s" } }, 400, /Timeout must be at most 30s/],
    [{ Check: { TCP: "a:1", Interval: "1s", FailuresBeforeWarning: 2 } }, 400, /must not exceed/],
    [{ Weights: { Passing: 0, Warning: 0 } }, 400, /greater than 0/],
    [{ TaggedAddresses: { lan_ipv6: { Address: "10.0.0.7" } } }, 400, /IPv6 address/],
    [{ Name: "billing" }, 403, /prefix "w"/],
    [{ Tags: ["x".repeat(70_000)] }, 413, /65536 bytes/],
  ] as const) {
    const reply = await world.put(register, { Name: "web", ...fields });
    assert.equal(reply.status, status, reply.text);
    assert.match(reply.text, reason);
  }
  assert.equal(logged.filter((message) => message === "rejected a Consul agent request").length, 20);
  assert.equal((await world.discovery.get(register)).status, 405);
  await assert.rejects(world.consul.session.create(), /sessions and locks are not supported/);
  await assert.rejects(world.consul.kv.set("config/a", "b"), /KV writes are not supported/);
  assert.equal(await world.client.kv.count({ prefix: "" }), 0);

  const replies = await Promise.all(["a", "b", "c", "d"].map((ID) => world.put(register, { ID, Name: "web" })));
  assert.deepEqual(replies.map(({ status }) => status).sort(), [200, 200, 429, 429]);
  const ID = (await world.health("web"))[0]!.Service["ID"];
  assert.equal((await world.put(register, { ID, Name: "web", Port: 81 })).status, 200);
});

testEachStore("the unauthenticated API and the log show no credentials of checks", async (store) => {
  const logged: unknown[] = [];
  const logger = { log: (...entry: unknown[]) => void logged.push(entry), child: () => logger };
  await using world = await startConsul(store, {}, { logger });
  await using target = await startHttpTarget();
  target.status = 500;
  const registry = new Registry(world.client);
  await using _ = await registry.startHealthChecker({ allow: [target.address] });
  const toCheck = (HTTP: string) => ({ HTTP, Interval: "1h", Header: { Authorization: ["secret"] } });
  const urls = [`${target.url}?token=secret`, ` http://u:secret@${target.address}`, `http:u:secret@${target.address}`];
  assert.equal((await world.put(register, { Name: "web", Checks: urls.map(toCheck) })).status, 200);
  assert.equal((await world.put(register, { Name: "web", Check: toCheck("http://u:secret@a:port") })).status, 400);
  const errors = [
    new Error("failed to connect to postgres://u:secret@db/shop?password=secret in time"),
    // What Node.js throws if no address of a host accepts the connection. Its own message is empty.
    new AggregateError([new Error("connect ECONNREFUSED ::1:5432"), new Error("connect ECONNREFUSED 127.0.0.1:5432")]),
  ];
  const stop = new AbortController();
  const registering = errors.map((error, index) => {
    const check = { run: () => Promise.reject(error) };
    return assert.rejects(registry.register({ service: "web", address: `a:${index + 1}`, check, signal: stop.signal }));
  });
  const outputs = async () => (await world.health("web")).flatMap(({ Checks }) => Checks.map(({ Output }) => Output));
  try {
    await waitFor(
      "all have failed",
      async () => (await outputs()).filter((one) => !/not probed/.test(one)).length === 5,
    );
    assert.doesNotMatch(JSON.stringify([await world.health("web"), logged]), /secret/);
    assert.deepEqual((await outputs()).slice(0, 3), [
      "failed to connect to postgres://db/shop in time",
      "connect ECONNREFUSED ::1:5432; connect ECONNREFUSED 127.0.0.1:5432",
      `${target.url} returned HTTP status 500`,
    ]);
  } finally {
    stop.abort();
    await Promise.all(registering);
  }
});

testEachStore(
  "malformed records of one service do not affect the server, the checker or other services",
  async (store) => {
    await using world = await startConsul(store);
    const { client } = world;
    const registry = new Registry(client);
    await using _ = await registry.startHealthChecker({ allow: [] });
    const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
    const instance = { instanceId: "x", address: "a:1", since: "2030-01-01", annotations: {}, checks: [] };
    const status = { ...instance, name: "a:1", place: "a:1", write: "" };
    const state = (record: object) => ["quorate.registry/1", record];
    // `JSON.parse` accepts this depth, but `JSON.stringify` overflows the stack.
    const nested = "[".repeat(20_000) + "]".repeat(20_000);
    const metadata = { a: "NESTED" };
    const checks = [{ check: { id: "a", tcp: "a:1", tlsSkipVerify: "NESTED" } }];
    for (const [key, record, options] of [
      ["a:2", { Addr: "a:2", Metadata: metadata }, {}],
      [".registry/instances/a", state({ ...instance, metadata }), {}],
      [".registry/instances/b", state({ ...instance, checks }), {}],
      [".registry/instances/c", state({ ...instance, address: "" }), {}],
      [".registry/status/a", state({ ...status, metadata }), { leaseId }],
      [".registry/status/b", state({ ...status, name: "b/c", place: "d" }), { leaseId }],
      [".registry/status/c", state({ ...status, name: "", place: "" }), { leaseId }],
    ] as const) {
      await client.kv.put(`services/bad/${key}`, JSON.stringify(record).replace('"NESTED"', nested), options);
    }
    await world.put(register, { Name: "web", Port: 80, Check: { TCP: "127.0.0.1:1", Interval: "1h" } });
    await waitFor("web is checked", async () => /allow list/.test((await world.health("web"))[0]!.Checks[0]!.Output));
    for (const path of ["/prometheus/targets", "/v1/health/state/any", "/v1/health/service/bad", "/v1/catalog/nodes"]) {
      assert.equal((await world.discovery.get(path)).status, 200, path);
    }
  },
);

testEachStore(
  "another service's instance that claims a registration's ID does not block its requests",
  async (store) => {
    await using world = await startConsul(store, { idScope: "global" });
    await world.put("/v1/agent/service/register", { Name: "web", Address: "10.0.0.1", Port: 80 });
    await new Registry(world.client).persistent.add({
      ...{ service: "other", id: "web@consul", address: "10.0.0.2:80" },
      checks: Array.from({ length: 16 }, (_, index) => ({ id: `check${index}`, ttl: "1h" })),
      annotations: { consulId: "web", consulScope: "consul" },
    });
    await waitFor("it is known", () => world.discovery.view.allInstances("other").length === 1);
    const reply = await world.put("/v1/agent/check/register", { Name: "sealed", ServiceID: "web", TTL: "1h" });
    assert.equal(reply.status, 200, reply.text);
    await world.waitForChecks("web", "critical");
  },
);
