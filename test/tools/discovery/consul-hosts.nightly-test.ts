// A discovery server on each of two hosts, which Consul clients call over loopback. `npm run tool -- interop consul-hosts` does
// the same in network namespaces.
import assert from "node:assert/strict";
import { Registry } from "../../../recipes/index.ts";
import { startHttpTarget } from "../../recipes/registry/health-support.ts";
import { type Store, testEachStore } from "../../support/each-store.ts";
import { waitFor } from "../../support/wait.ts";
import { type ConsulWorld, startConsul } from "./consul-support.ts";

const register = "/v1/agent/service/register";

const startHost = (store: Store, address: string | undefined, idScope: "address" | "global" = "address") =>
  startConsul(
    store,
    { idScope, deregisterAfterMs: 3_600_000 },
    { localHost: { address: async () => address, isOnBridge: () => false } },
  );

const waitForInstances = ({ health }: ConsulWorld, expected: string): Promise<void> =>
  waitFor(`the instances are "${expected}"`, async () => {
    const entries = await health("web");
    return entries.map(({ Service, Checks }) => `${Service["Address"]} ${Checks[0]!.Status}`).join(", ") === expected;
  });

testEachStore("a default ID, a missing Address and a check of localhost belong to the caller's host", async (store) => {
  await using first = await startHost(store, "203.0.113.1");
  await using second = await startHost(store, "203.0.113.2");
  await using firstTarget = await startHttpTarget();
  await using secondTarget = await startHttpTarget();
  const { Config } = (await second.discovery.get("/v1/agent/self")).json;
  const node = async () => (await second.discovery.get(`/v1/catalog/node/${Config.NodeName}`)).json;
  assert.deepEqual([(await node()).Node.Datacenter, (await node()).Services], ["dc1", {}]);
  for (const [host, { port }] of [
    [first, firstTarget],
    [second, secondTarget],
  ] as const) {
    const Check = { HTTP: `http://localhost:${port}/`, Interval: "10ms" };
    assert.equal((await host.put(register, { Name: "web", Port: 80, Check })).status, 200);
  }
  await waitForInstances(first, "203.0.113.1 critical, 203.0.113.2 critical");
  assert.equal(Object.keys((await node()).Services).length, 1);

  // Each checker can reach only the target on its own host.
  const registry = new Registry(first.client);
  await using _first = await registry.startHealthChecker({
    allow: [firstTarget.address],
    hostAddress: "203.0.113.1",
    minInterval: 10,
  });
  await using _second = await registry.startHealthChecker({
    allow: [secondTarget.address],
    hostAddress: "203.0.113.2",
    minInterval: 10,
  });
  await waitForInstances(first, "203.0.113.1 passing, 203.0.113.2 passing");
  secondTarget.status = 503;
  await waitForInstances(first, "203.0.113.1 passing, 203.0.113.2 critical");
  await first.put("/v1/agent/service/deregister/web");
  await waitForInstances(first, "203.0.113.2 critical");
});

testEachStore("an instance without checks fails with the discovery server of its host", async (store) => {
  await using host = await startHost(store, "203.0.113.1");
  const registry = new Registry(host.client);
  await host.put(register, { Name: "web", Port: 80 });
  await waitForInstances(host, "203.0.113.1 passing");
  const stored = await registry.persistent.get({ service: "web", id: "web@203.0.113.1" });
  assert.equal(stored?.checks?.[0]?.deregisterAfter, 3_600_000, "it is removed if its host never returns");
  const { leaseId } = (await host.client.kv.get("services/web/web@203.0.113.1"))!;
  assert.notEqual(leaseId, 0n);
  await host.client.lease.revoke(leaseId);
  await waitForInstances(host, "203.0.113.1 critical");
  await using _ = await registry.startHealthChecker({ allow: [], hostAddress: "203.0.113.1" });
  await waitForInstances(host, "203.0.113.1 passing");

  // An instance elsewhere does not depend on the host that registered it.
  await host.put(register, { Name: "web", Address: "203.0.113.9", Port: 80 });
  assert.deepEqual((await registry.inspect("web"))[0]?.checks, []);
});

testEachStore("a probe of localhost must name the host of an instance that is not on loopback", async (store) => {
  await using host = await startHost(store, "127.0.0.1");
  const { persistent } = new Registry(host.client);
  const [db, check] = [{ service: "db", address: "203.0.113.1:5432" }, { tcp: "localhost:5432" }];
  await assert.rejects(persistent.add({ ...db, checks: [check] }), /name its host with runOn/);
  await assert.rejects(persistent.setCheck(await persistent.add(db), check), /name its host with runOn/);
  const Check = { TCP: check.tcp, Interval: "1s" };
  assert.equal((await host.put(register, { Name: "web", Address: "203.0.113.1", Check })).status, 200);
});

testEachStore("a registration is rejected if its host is unknown", async (store) => {
  await using unknown = await startHost(store, undefined);
  const reply = await unknown.put(register, { Name: "web" });
  assert.deepEqual([reply.status, /--consul-advertise-addr/.test(reply.text)], [503, true]);
  await using proxied = await startHost(store, "203.0.113.1", "global");
  for (const TCP of ["localhost:80", ":80", "127.0.0.2:80", "[::1]:80", "0.0.0.0:80"]) {
    const { status, text } = await proxied.put(register, { Name: "web", Address: "a", Check: { TCP, Interval: "1s" } });
    assert.deepEqual([status, /not the caller's/.test(text)], [400, true], TCP);
  }
});

testEachStore(
  "a registration from a single-host setup takes heartbeats until its client registers again",
  async (store) => {
    await using single = await startHost(store, "127.0.0.1");
    const service = { Name: "web", Port: 80, Check: { TTL: "1h" } };
    await single.put(register, service);
    await using exposed = await startHost(store, "203.0.113.1");
    assert.equal((await exposed.put("/v1/agent/check/pass/service:web")).status, 200);
    await waitForInstances(exposed, "127.0.0.1 passing");
    await exposed.put(register, service);
    await waitForInstances(exposed, "203.0.113.1 critical");
  },
);
