// Tests of persistent instances: their records, TTL checks and the elected health checker.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspectLeasedInstances } from "../../../../recipes/for-tools.ts";
import { Election, type PersistentCheck, Registry } from "../../../../recipes/index.ts";
import { changeState } from "../../../../recipes/registry/records/persistent-store.ts";
import { type Client, connect, InvalidArgumentError } from "../../../../sdk/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget, keysBelow } from "../../support.ts";
import { goAddresses, startHttpTarget, untilInstance } from "../health-support.ts";

const fast = { interval: 10, timeout: "30s" } as const;
const loopback = { allow: ["127.0.0.1:*"], minInterval: 10 } as const;

/** Simulates the expiry of a TTL check. */
async function expire(client: Client, service: string, check = "ttl"): Promise<void> {
  const heartbeat = await client.kv.get(`services/${service}/.registry/heartbeats/a:1/${check}`);
  await client.lease.revoke(heartbeat!.leaseId);
}

test("invalid instances, checks and checker options are rejected, and calls time out without a cluster", async () => {
  await using client = await connect({ endpoints: "127.0.0.1:1", lazy: true });
  const registry = new Registry(client);
  const add = (...checks: object[]) => registry.persistent.add({ service: "s", address: "a:1", checks });
  for (const check of [
    ...[{}, { tcp: "a:1", ttl: "5s" }, { tcp: "a" }, { grpc: "a:0" }, { http: "file:///etc/passwd" }, { ttl: "0s" }],
    ...[
      { method: "DELETE" },
      { headers: { a: "b\r\nc: d" } },
      { failureThreshold: 0 },
      { intervall: 1 },
      { successThreshold: 0 },
      { runOn: "a" },
    ].map((options) => ({ http: "http://a/", ...options })),
  ]) {
    await assert.rejects(add(check), InvalidArgumentError, JSON.stringify(check));
  }
  await assert.rejects(add({ ttl: 30 }), /invalid check.ttl: expected a duration with a unit, got 30; use "30s"/);
  await assert.rejects(add({ id: "x", ttl: "1s" }, { id: "x", ttl: "1s" }), /duplicate ID/);
  await assert.rejects(add(...Array(17).fill({ ttl: "1s" })), /at most 16/);
  await assert.rejects(registry.persistent.add({ service: "s/.registry", address: "a:1" }), /reserved/);
  await assert.rejects(registry.startHealthChecker({} as never), /invalid allow list/);

  const ref = { service: "s", id: "a:1" };
  const instance = { service: "s", key: "services/s/a:1", address: "a:1", registrationId: "x" };
  for (const [wait, code] of [
    [{ timeout: 20 }, "TIMEOUT"],
    [{ signal: AbortSignal.abort() }, "ABORTED"],
  ] as const) {
    const calls = [
      ...[registry.persistent.add({ service: "s", address: "a:1", ...wait }), registry.persistent.get(ref, wait)],
      ...[registry.persistent.remove(ref, wait), registry.persistent.heartbeat(ref, wait)],
      ...[
        registry.persistent.setDrained(ref, { isDrained: true }, wait),
        registry.startHealthChecker({ allow: [], ...wait }),
      ],
      ...[registry.drain(instance, wait), registry.resume(instance, wait), registry.setWeight(instance, 1, wait)],
      ...[registry.inspect("s", wait), registry.openCatalog(wait)],
    ];
    await Promise.all(calls.map((call, index) => assert.rejects(call, { code }, `call ${index}`)));
  }
});

eachTarget((world) => {
  test("a persistent instance outlives its client, and can be changed, drained and removed", async () => {
    const service = `${world.prefix()}db`;
    const adding = await world.connect();
    const ref = await new Registry(adding).persistent.add({ service, address: "a:1", zone: "eu-1", id: "main" });
    await adding.close();
    const client = await world.connect();
    const registry = new Registry(client);
    await using resolver = await registry.resolve(service);
    assert.deepEqual([resolver.endpoints[0]?.id, resolver.endpoints[0]?.zone], ["main", "eu-1"]);
    const [instance] = await registry.inspect(service);
    assert.deepEqual([await registry.setWeight(instance!, 4), await registry.drain(instance!)], ["done", "done"]);
    assert.deepEqual(await goAddresses(client, service), []);
    await waitFor("the resolver drops it although it was the last", () => resolver.endpoints.length === 0);

    // A deploy script adds it again, at another address.
    await registry.persistent.add({ service, address: "b:1", id: "main" });
    await registry.persistent.setDrained(ref, { isDrained: true, reason: "upgrade" });
    const drained = await untilInstance(registry, service, { state: "drained", reason: "upgrade" });
    await registry.persistent.add((await registry.persistent.get(ref))!);
    assert.deepEqual(await goAddresses(client, service), []);
    assert.equal(await registry.resume(drained), "done");
    await waitFor("it is back", () => resolver.endpoints[0]?.address === "b:1" && resolver.endpoints[0].weight === 4);

    assert.deepEqual([await registry.persistent.remove(ref), await registry.persistent.remove(ref)], [true, false]);
    assert.deepEqual([await keysBelow(client, `services/${service}`), await registry.drain(drained)], [[], "notFound"]);
    await waitFor("the resolver drops it", () => resolver.endpoints.length === 0);

    await using process = await registry.register({ service, address: "c:1", id: "main" });
    await assert.rejects(registry.persistent.add({ service, address: "a:1", id: "main" }), { code: "CONFLICT" });
    await registry.persistent.remove(ref);
    assert.deepEqual(await keysBelow(client, `services/${service}`), [process.key]);
  });

  test("a late heartbeat revives an expired instance without a checker, but not a removed one", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    const { persistent } = registry;
    const options = { service, address: "a:1", checks: [{ ttl: "1h" }] } as const;
    const ref = await persistent.add(options);
    const expired = { state: "unhealthy", reason: "ttl: no heartbeat within 3600 s", isCheckerMissing: false } as const;
    await untilInstance(registry, service, expired);
    assert.equal(await persistent.heartbeat(ref), true);
    const { revision } = await untilInstance(registry, service, { state: "listed" });
    await persistent.heartbeat(ref);
    await persistent.add(options);
    assert.equal((await registry.inspect(service))[0]?.revision, revision, "neither call rewrites the endpoint");

    await expire(client, service);
    assert.deepEqual(await goAddresses(client, service), []);
    await untilInstance(registry, service, expired);
    await persistent.heartbeat(ref, { status: "warning", output: "slow" });
    assert.deepEqual(await goAddresses(client, service), ["a:1"]);
    await persistent.heartbeat(ref, { status: "critical", output: "disk full" });
    assert.deepEqual(await goAddresses(client, service), []);
    await untilInstance(registry, service, { state: "unhealthy", reason: "ttl: disk full" });
    assert.equal(await persistent.heartbeat(ref, { checkId: "other" }), false);
    await persistent.remove(ref);
    assert.deepEqual([await persistent.heartbeat(ref), await keysBelow(client, `services/${service}`)], [false, []]);
  });

  test("a heartbeat that read the instance before its removal does not revive it", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const { persistent } = new Registry(client);
    const ref = await persistent.add({ service, address: "a:1", checks: [{ ttl: "1h" }] });
    const late = await world.connect();
    const grant = late.lease.grant.bind(late.lease);
    // The first heartbeat grants a lease between its read and its write.
    late.lease.grant = async (options) => {
      await persistent.remove(ref);
      return grant(options);
    };
    assert.equal(await new Registry(late).persistent.heartbeat(ref), false);
    assert.deepEqual(await keysBelow(client, `services/${service}`), []);
  });

  test("with several TTL checks, the endpoint expires with the first, and a changed TTL takes effect", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    const add = (first: "1h" | "3h") => {
      const checks: PersistentCheck[] = [first, "2h" as const].map((ttl) => ({ ttl, initialStatus: "passing" }));
      return registry.persistent.add({ service, address: "a:1", checks });
    };
    const ref = await add("1h");
    assert.equal((await inspectLeasedInstances(registry.client, service))[0]?.ttlMs, 3_600_000);
    await assert.rejects(registry.persistent.heartbeat(ref), /several TTL checks/);
    await add("3h");
    assert.equal((await inspectLeasedInstances(registry.client, service))[0]?.ttlMs, 7_200_000);
    // A new leader renews all leases, after which another may expire first.
    await using _ = await registry.startHealthChecker({ startsWith: service, allow: [] });
    await expire(client, service);
    await untilInstance(registry, service, { state: "unhealthy" });
    assert.deepEqual(await goAddresses(client, service), []);
  });

  test("one elected checker probes an instance, another takes over, and a missing one is shown", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const service = `${prefix}db`;
    const registry = new Registry(client);
    await using target = await startHttpTarget();
    const checks = [{ http: target.url, ...fast }];
    await registry.persistent.add({ service, address: "localhost:1", checks });
    await untilInstance(registry, service, { reason: "http: not probed yet", isCheckerMissing: true });
    await using resolver = await registry.resolve(service);

    await using first = await new Registry(await world.connect()).startHealthChecker({
      startsWith: prefix,
      ...loopback,
    });
    const changes: string[] = [];
    let hasPassed = false;
    first.on("change", ({ id, check }) => {
      if (check.status === "critical") changes.push(`${id} ${check.output}`);
      else hasPassed = true;
    });
    await untilInstance(registry, service, { state: "listed", isCheckerMissing: false });
    await using second = await new Registry(await world.connect()).startHealthChecker({
      startsWith: `${service}/`,
      ...loopback,
    });
    // A watch that lags can deliver both results in one batch, which is no change.
    await waitFor("the checker and the resolver see it pass", () => hasPassed && resolver.endpoints.length === 1);
    target.status = 503;
    const output = `${target.url} returned HTTP status 503`;
    await untilInstance(registry, service, { state: "unhealthy", reason: `http: ${output}` });
    assert.deepEqual(await goAddresses(client, service), []);
    await waitFor("the resolver drops it", () => resolver.endpoints.length === 0 && changes.length > 0);
    assert.deepEqual([first.services, second.services, changes], [[service], [], [`localhost:1 ${output}`]]);

    await first.close();
    target.status = 200;
    const { key } = await untilInstance(registry, service, { state: "listed" });
    await client.kv.delete(key);
    await untilInstance(registry, service, { state: "listed" });
    await second.close();
    await untilInstance(registry, service, { state: "listed", isCheckerMissing: true });
    await registry.persistent.add({ service, address: "localhost:1", checks: [{ http: target.url, interval: "1m" }] });
    await untilInstance(registry, service, { state: "listed" });
    await registry.persistent.add({ service, address: "localhost:1", checks: [{ http: `${target.url}/v2` }] });
    await untilInstance(registry, service, { state: "unhealthy", reason: "http: not probed yet" });
  });

  test("a probe with runOn is run by the checker of that host, and a wrong allow list there removes nothing", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const registry = new Registry(client);
    await using target = await startHttpTarget();
    const add = (name: string, check: PersistentCheck) =>
      registry.persistent.add({
        service: prefix + name,
        address: "a:1",
        checks: [{ ...fast, runOn: "203.0.113.1", ...check }],
      });
    await using elected = await registry.startHealthChecker({ startsWith: prefix, ...loopback });
    await add("own", { http: target.url });
    await add("interface", { tcp: target.address, runOn: "127.0.0.1", interval: "1h" });
    await untilInstance(registry, `${prefix}interface`, { state: "listed" });
    const absent = { reason: "http: no result from a health checker on 203.0.113.1", isCheckerMissing: false };
    await untilInstance(registry, `${prefix}own`, absent);
    assert.deepEqual([elected.services.length, target.connections], [2, 1]);

    await using host = await registry.startHealthChecker({
      ...loopback,
      startsWith: prefix,
      hostAddress: "203.0.113.1",
    });
    await untilInstance(registry, `${prefix}own`, { state: "listed" });
    await add("denied", { tcp: "127.0.0.2:1" });
    const reason = "tcp: 127.0.0.2:1 is not on the allow list of the health checker; add its network and port";
    await untilInstance(registry, `${prefix}denied`, { reason });
    await add("denied", { tcp: "127.0.0.2:1", deregisterAfter: 1 });
    await add("silent", { tcp: "127.0.0.1:1", runOn: "203.0.113.2", deregisterAfter: 1 });
    await add("gone", { tcp: "127.0.0.1:1", deregisterAfter: 200 });
    await waitFor("it is removed", async () => (await registry.inspect(`${prefix}gone`)).length === 0);
    await untilInstance(registry, `${prefix}denied`, { reason });
    assert.equal((await registry.inspect(`${prefix}silent`)).length, 1);

    await host.close();
    await expire(client, `${prefix}own`, "http");
    await untilInstance(registry, `${prefix}own`, absent);
    assert.deepEqual(await goAddresses(client, `${prefix}own`), []);
  });

  test("the checker lists an instance without checks again after a process has used its ID", async () => {
    const service = `${world.prefix()}s`;
    const registry = new Registry(await world.connect());
    await registry.persistent.add({ service, address: "a:1", id: "main" });
    // The process has written its tombstone, but not yet deleted it.
    const Instance = { id: "process", epoch: 1, place: "main", state: "leaving" };
    await registry.client.kv.put(`services/${service}/main`, JSON.stringify({ Op: 0, Addr: "b:1", Instance }));
    await registry.persistent.add({
      service,
      address: "c:1",
      id: "other",
      checks: [{ ttl: "1h", deregisterAfter: 50 }],
    });
    await using _ = await registry.startHealthChecker({ startsWith: service, allow: [] });
    await waitFor("the checker is at work", async () => (await registry.inspect(service)).length === 1);
    await registry.client.kv.delete(`services/${service}/main`);
    assert.equal((await untilInstance(registry, service, { state: "listed" })).address, "a:1");
  });

  test("a deposed checker cannot write, even before it notices", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const ref = await new Registry(client).persistent.add({ service, address: "a:1" });
    const leadership = await new Election(client, `services/${service}/.registry/checkers`).campaign("[]");
    // As in a paused process, the leadership does not learn of its loss.
    leadership.throwIfLost = () => undefined;
    await client.kv.delete(leadership.key);
    const signal = AbortSignal.timeout(60_000);
    const removing = changeState(client, ref, () => ({ record: undefined, heartbeats: new Map() }), {
      signal,
      leadership,
    });
    await assert.rejects(removing, { code: "LEADERSHIP_LOST" });
    assert.deepEqual(await goAddresses(client, service), ["a:1"]);
  });

  test("deregisterAfter removes a critical instance, unless only the allow list makes it critical", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const registry = new Registry(client);
    await using denied = await startHttpTarget();
    await using failing = await startHttpTarget();
    failing.status = 500;
    await using _ = await registry.startHealthChecker({
      startsWith: prefix,
      allow: [failing.address],
      minInterval: 10,
    });
    const add = (name: string, check: PersistentCheck) =>
      registry.persistent.add({
        service: prefix + name,
        address: "localhost:1",
        checks: [{ ...check, deregisterAfter: 20 }],
      });
    await add("denied", { http: denied.url, ...fast });
    await add("passing", { ttl: "1h", initialStatus: "passing" });
    const reason = `http: ${denied.address} is not on the allow list of the health checker; add its network and port`;
    await untilInstance(registry, `${prefix}denied`, { state: "unhealthy", reason });
    await add("gone/probe", { http: failing.url, ...fast });
    await add("gone/ttl", { ttl: "1h" });
    await waitFor("both are removed", async () => (await keysBelow(client, `services/${prefix}gone/`)).length === 0);
    await using catalog = await registry.openCatalog({ startsWith: prefix });
    assert.deepEqual([catalog.services, denied.connections], [[`${prefix}denied`, `${prefix}passing`], 0]);
  });

  test("the checker limits the concurrency and the interval of probes, and ignores malformed records", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const service = `${prefix}s`;
    const registry = new Registry(client);
    const count = { running: 0, max: 0 };
    await using target = await startHttpTarget(async (_, response) => {
      count.max = Math.max(count.max, ++count.running);
      await client.kv.get("any");
      count.running -= 1;
      response.end();
    });
    for (const id of "abcdef") {
      await registry.persistent.add({ service, address: "localhost:1", id, checks: [{ http: target.url, ...fast }] });
    }
    const { value } = (await client.kv.get(`services/${service}/.registry/instances/a`))!;
    await client.kv.put(
      `services/${service}/.registry/instances/x`,
      value.replace('"interval"', '"method":"DELETE","interval"'),
    );
    const [marker, record] = JSON.parse(value) as [string, { checks: unknown[] }];
    const tooMany = { ...record, checks: Array(17).fill(record.checks[0]) };
    await client.kv.put(`services/${service}/.registry/instances/z`, JSON.stringify([marker, tooMany]));
    await client.kv.put(`services/${service}/.registry/instances/y`, '["quorate.registry/1",null]');
    await using _ = await registry.startHealthChecker({
      startsWith: prefix,
      allow: [target.address],
      maxConcurrency: 1,
      minInterval: "1h",
    });
    await waitFor("all are listed", async () => (await goAddresses(client, service)).length === 6);
    assert.deepEqual([count.max, target.connections, (await registry.inspect(service)).length], [1, 6, 6]);
  });
});
