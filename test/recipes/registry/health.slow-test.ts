// Tests of how the registry shows unhealthy processes and the registrations of go-zero.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Election, Mutex, Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { simulate } from "../../support/simulation.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";
import { goAddresses, startHttpTarget, untilInstance } from "./health-support.ts";

/** A health check that fails with `failure` while that is set. */
function switchableCheck() {
  const state: { failure?: string | undefined } = {};
  const run = (): void => {
    if (state.failure !== undefined) throw new Error(state.failure);
  };
  return { state, check: { run, interval: 10, timeout: "1m" } as const };
}

eachTarget((world) => {
  test("an unhealthy or drained process is shown again after its session expired", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    const { state, check } = switchableCheck();
    await using _ = await new Registry(await world.connect()).register({ service, address: "a:1", check });
    state.failure = "down";
    const unhealthy = await untilInstance(registry, service, { state: "unhealthy" });
    await client.lease.revoke(unhealthy.leaseId);
    const restored = await untilInstance(registry, service, { state: "unhealthy", reason: "down" });
    assert.equal(await registry.drain(restored, { timeout: "1m" }), "done");
    state.failure = undefined;
    await client.lease.revoke(restored.leaseId);
    await untilInstance(registry, service, { state: "drained" });
    assert.deepEqual(await goAddresses(client, service), []);
  });

  test("during a rolling deploy, a healthy successor hides the unhealthy process with its ID or address", async () => {
    for (const name of [{ id: "one" }, {}]) {
      const prefix = world.prefix();
      const options = { service: `${prefix}s`, address: "a:1", ...name };
      const registry = new Registry(await world.connect());
      const { state, check } = switchableCheck();
      await using _old = await registry.register({ ...options, check });
      state.failure = "down";
      await untilInstance(registry, options.service, { state: "unhealthy" });
      await using _new = await new Registry(await world.connect()).register({ ...options, weight: 5 });
      await using catalog = await registry.openCatalog({ startsWith: prefix });
      const instances = catalog.mergedInstances(options.service).map(({ state, weight }) => [state, weight]);
      assert.deepEqual(instances, [["listed", 5]]);
    }
  });

  test("go-zero's registrations are instances, and similar keys are not", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const service = `${prefix}user.rpc`;
    const registry = new Registry(client);
    await using catalog = await registry.openCatalog({ startsWith: prefix });
    const { id: leaseId } = await client.lease.grant({ ttl: "60s" });
    await using _lock = await new Mutex(client, `${prefix}lock`).acquire();
    await using _leader = await new Election(client, `${prefix}leader`).campaign("10.0.0.1:80");
    await client.kv.put(`services/${prefix}election/etcd3/${leaseId}`, "10.0.0.2:80", { leaseId });
    await client.kv.put(`services/${prefix}unleased/${leaseId}`, "10.0.0.3:80");
    await client.kv.put(`services/${prefix}sessions/42`, "10.0.0.4:80", { leaseId });
    for (const [index, value] of [
      "",
      "host",
      "12:30:00",
      "host:0",
      "host:99999",
      "http://host:80",
      "a b:80",
    ].entries()) {
      await client.kv.put(`services/${prefix}value-${index}/${leaseId}`, value, { leaseId });
    }
    await client.kv.put(`services/${service}/${leaseId}`, "10.0.0.7:8080", { leaseId });
    await waitFor("it is in the catalog", () => catalog.services.includes(service));
    assert.deepEqual(catalog.services, [service]);
    assert.deepEqual([catalog.endpoints(service)[0]?.port, catalog.instances(service)[0]?.kind], [8080, "go-zero"]);
    await using resolver = await registry.resolve(service);
    assert.equal(resolver.endpoints[0]?.address, "10.0.0.7:8080");
    const [instance] = await registry.inspect(service);
    assert.equal(await registry.drain(instance!), "unsupported");
    await client.lease.revoke(leaseId);
    await waitFor("it is gone", () => catalog.services.length === 0);
  });
});

test("a role on <service>/ suffices to register, drain, add and check instances", async () => {
  await using server = await startTestServer();
  await using root = await connect(server.endpoint);
  const { users, roles } = root.auth;
  for (const name of ["root", "db"]) {
    await users.add(name, "secret");
    await roles.add(name);
    await users.grantRole(name, name);
  }
  await roles.grantPermission("db", "readwrite", { prefix: "services/db/" });
  await root.auth.enable();
  await using client = await connect({
    endpoints: server.endpoint,
    credentials: { username: "db", password: "secret" },
  });
  const registry = new Registry(client);
  const { state, check } = switchableCheck();
  const registration = await registry.register({ service: "db", address: "a:1", check });
  state.failure = "down";
  const instance = await untilInstance(registry, "db", { state: "unhealthy" });
  assert.equal(await registry.drain(instance, { timeout: "1m" }), "done");
  await registration.close({ timeout: "1m" });

  await using target = await startHttpTarget();
  const checks = [{ tcp: target.address }, { ttl: "1h" }] as const;
  const ref = await registry.persistent.add({ service: "db", address: target.address, checks });
  await using _ = await registry.startHealthChecker({ startsWith: "db/", allow: [target.address] });
  assert.equal(await registry.persistent.heartbeat(ref), true);
  assert.equal(await registry.setWeight(await untilInstance(registry, "db", { state: "listed" }), 2), "done");
  assert.equal(await registry.persistent.remove(ref), true);
  await assert.rejects(registry.startHealthChecker({ allow: [] }), { code: "PERMISSION_DENIED" });
});

simulate(
  "a process that fails its check is shown as unhealthy with the reason, and no resolver routes to it",
  async (world) => {
    const client = await world.connect();
    const prefix = "test/";
    const service = `${prefix}s`;
    const registry = new Registry(client);
    const { state, check } = switchableCheck();
    const registration = await registry.register({ service, address: "a:1", zone: "eu-1", weight: 2, check });
    await using resolver = await registry.resolve(service, { nested: true });
    await using catalog = await registry.openCatalog({ startsWith: prefix });
    const problems: string[] = [];
    resolver.on("invalid", (key) => problems.push(`invalid ${key}`));
    catalog.on("change", () => {
      if (catalog.instances(service).length === 0) problems.push("the instance disappeared");
    });

    state.failure = "database is down";
    const { registrationId, key } = await untilInstance(registry, service, {
      state: "unhealthy",
      reason: state.failure,
    });
    assert.deepEqual([registrationId, key], [registration.registrationId, registration.key]);
    assert.deepEqual(await goAddresses(client, service), []);
    await waitFor("the resolver drops it although it was the last", () => resolver.endpoints.length === 0);
    await waitFor(
      "the views show it",
      () => catalog.instances(service)[0]?.state === "unhealthy" && !catalog.endpoints(service).length,
    );
    const { id, zone, weight, reason, checks } = catalog.instances(service)[0]!;
    assert.deepEqual([id, zone, weight, reason, checks[0]?.status], ["a:1", "eu-1", 2, state.failure, "critical"]);
    assert.deepEqual([catalog.services, catalog.endpoints(service).length], [[service], 0]);

    state.failure = undefined;
    await waitFor(
      "only the endpoint key is left",
      async () => (await keysBelow(client, `services/${prefix}`)).join() === key,
    );
    assert.deepEqual(await goAddresses(client, service), ["a:1"]);
    assert.deepEqual(problems, []);

    state.failure = "x".repeat(100_000);
    assert.equal((await untilInstance(registry, service, { state: "unhealthy" })).reason?.length, 501);
    await registration.close({ timeout: "1m" });
    assert.deepEqual(await keysBelow(client, `services/${prefix}`), []);
  },
);
