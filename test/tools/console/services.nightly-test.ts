// The streaming services API.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import type { DrainResponse, ServiceListUpdate, ServiceUpdate } from "../../../tools/console/shared/services.ts";
import type { ErrorResponse } from "../../../tools/console/shared/session.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";
import { waitForLine } from "./lines.ts";

const goValue = (address: string): string => JSON.stringify({ Op: 0, Addr: address, Metadata: null });

test("lists services with their versions and zones, and streams changes", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const registry = new Registry(client);
  const register = (address: string, version: string) =>
    registry.register({ service: "shop/cart", address, zone: "eu-1", metadata: { version } });
  await using one = await register("a:1", "1.0");
  await register("a:2", "2.0");
  await register("a:3", "2.0");
  await client.kv.put("services/legacy/b:1", goValue("b:1"));

  const first = await waitForLine<ServiceListUpdate>(server, "/services");
  const [legacy, cart] = first.services;
  assert.deepEqual([first.isWhole, first.gone, first.omitted], [true, [], 0]);
  assert.deepEqual([legacy?.name, legacy?.changeSource], ["legacy", "watched"]);
  const { name, instances, versions, zones, changeSource } = cart!;
  const expected = { name: "shop/cart", instances: 3, changeSource: "registered" };
  assert.deepEqual({ name, instances, changeSource }, expected);
  assert.deepEqual(versions, [
    { name: "2.0", count: 2 },
    { name: "1.0", count: 1 },
  ]);
  assert.deepEqual(zones, [{ name: "eu-1", count: 3 }]);

  const emptied = await waitForLine<ServiceListUpdate>(server, "/services", async (line) => {
    // A removal is reported only for a service that the stream has already sent.
    if (line.isWhole) {
      await one.close();
      await client.kv.delete("services/legacy/b:1");
    }
    return line.services.some(({ name, instances }) => name === "legacy" && instances === 0);
  });
  assert.equal(emptied.isWhole, false);
  const { services } = await waitForLine<ServiceListUpdate>(server, "/services");
  assert.deepEqual(services.map(({ instances, changeSource }) => `${instances} ${changeSource}`).sort(), [
    "0 seen",
    "2 seen",
  ]);
});

test("streams the instances of a service with their leases and removal reasons", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const registry = new Registry(client);
  const metadata = { version: 3, tags: ["blue", 7], note: "<b>" };
  await using orderly = await registry.register({ service: "s/t", address: "a:1", metadata, weight: 2 });
  await client.kv.put("services/s/t/b:1", goValue("b:1"));

  const update = await waitForLine<ServiceUpdate>(server, "/services/s%2Ft");
  const [ours, others] = update.instances;
  assert.deepEqual(
    [ours?.address, ours?.id, ours?.health, ours?.version, ours?.tags, ours?.weight, ours?.leaseId],
    ["a:1", "a:1", "alive", "3", ["blue"], 2, orderly.session!.id.toString(16)],
  );
  assert.deepEqual(JSON.parse(ours!.metadata), metadata);
  assert.deepEqual([others?.health, others?.ageMs, others?.metadata], ["unbound", undefined, "null"]);

  const left = waitForLine<ServiceUpdate>(server, "/services/s/t", ({ departures }) => departures.length === 2);
  await orderly.close();
  await client.kv.delete("services/s/t/b:1");
  const { departures, instances } = await left;
  assert.deepEqual(
    departures.map(({ address, how }) => `${address} ${how}`),
    ["b:1 vanished", "a:1 deregistered"],
  );
  assert.deepEqual(instances, []);
});

test("drains and resumes an instance; a read-only console rejects the request", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using registration = await new Registry(client).register({ service: "s", address: "a:1" });
  const { instances } = await waitForLine<ServiceUpdate>(server, "/services/s");
  const { key, address, instanceId } = instances[0]!;
  const request = { service: "s", key, address, instanceId };

  await using looking = await startConsole({ endpoints: member.endpoint, canWrite: false });
  assert.equal((await callApi(looking, "/instances/drain", { body: request })).status, 403);
  assert.equal((await callApi(server, "/instances/drain", { body: { ...request, service: "t" } })).status, 400);
  assert.equal(registration.state, "registered");

  assert.equal((await callApi<DrainResponse>(server, "/instances/drain", { body: request })).body.result, "done");
  assert.equal(registration.state, "drained");
  // A console that did not drain it shows it too.
  const drained = await waitForLine<ServiceUpdate>(
    looking,
    "/services/s",
    (line) => line.instances[0]?.health === "drained",
  );
  assert.deepEqual([drained.instances.map((instance) => instance.key), drained.departures], [[key], []]);
  assert.equal((await callApi<DrainResponse>(server, "/instances/resume", { body: request })).body.result, "done");
  await waitForLine<ServiceUpdate>(server, "/services/s", (line) => line.instances[0]?.health === "alive");
});

test("serves the last known services while the cluster is unavailable", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await client.kv.put("services/legacy/b:1", goValue("b:1"));
  await waitForLine(server, "/services");
  member.partition();
  const { services, staleMs } = await waitForLine<ServiceListUpdate>(server, "/services");
  assert.deepEqual([services[0]?.name, staleMs > 0], ["legacy", true]);
});

test("a permission error lists the prefixes that the user can read", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const { users, roles } = client.auth;
  await users.add("root", "r");
  await roles.add("root");
  await users.grantRole("root", "root");
  await users.add("ann", "a");
  await roles.add("shop");
  await roles.grantPermission("shop", "read", { prefix: "services/shop/" });
  await users.grantRole("ann", "shop");
  const registry = new Registry(client);
  for (const service of ["shop/cart", "shop", "other"]) await registry.register({ service, address: "a:1" });
  await client.auth.enable();
  await using server = await startConsole({ endpoints: member.endpoint });
  const { cookie } = await callApi(server, "/login", { body: { name: "ann", password: "a" } });
  const { error } = await waitForLine<ErrorResponse>(server, "/services", undefined, cookie);
  assert.deepEqual([error.code, error.details], ["FORBIDDEN", { prefixes: ["shop/"] }]);
  const list = await waitForLine<ServiceListUpdate>(server, "/services?prefix=shop/", undefined, cookie);
  assert.deepEqual(
    list.services.map(({ name }) => name),
    ["shop", "shop/cart"],
  );
  for (const { name } of list.services) {
    const { instances } = await waitForLine<ServiceUpdate>(server, `/services/${name}`, undefined, cookie);
    assert.equal(instances[0]?.address, "a:1");
  }
  assert.equal((await callApi(server, "/services")).status, 401);
});

test("gives no reason only for a removal that looks the same after a crash and after a shutdown", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const registry = new Registry(client);
  await using drained = await registry.register({ service: "s", address: "a:1" });
  await using replaced = await registry.register({ service: "s", address: "b:1" });
  await using _successor = await registry.register({ service: "s", address: "b:1" });
  const { key, address, instanceId } = (await waitForLine<ServiceUpdate>(server, "/services/s")).instances[0]!;
  await callApi(server, "/instances/drain", { body: { service: "s", key, address, instanceId } });
  const after = await waitForLine<ServiceUpdate>(
    server,
    "/services/s",
    (line) => line.instances[0]?.health === "drained",
  );
  assert.deepEqual(after.departures, []);
  await drained.close();
  await replaced.close();
  const { departures } = await waitForLine<ServiceUpdate>(
    server,
    "/services/s",
    (line) => line.departures.length === 2,
  );
  assert.deepEqual(
    departures.map(({ address, how }) => `${address} ${how}`),
    ["b:1 deregistered", "a:1 unknown"],
  );
});
