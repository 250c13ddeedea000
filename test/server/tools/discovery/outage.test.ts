// Self-preservation needs evidence of an outage, and yields to everything that the registry learns afterwards.
import assert from "node:assert/strict";
import { Registry } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import type { Logger } from "../../../../server/lib/logger.ts";
import { lenientLiveness } from "../../../sdk/harness.ts";
import { type Store, testEachStore } from "../../../support/each-store.ts";
import { outage } from "../../../support/outage.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";
import { waitFor } from "../../../support/wait.ts";
import { ask, startDns, type TestDns } from "./dns-support.ts";
import { connectWithProxy, goValue, startDiscovery } from "./http-support.ts";

async function setUp({ endpoint }: Store) {
  const client = await connect({ endpoints: endpoint, ...lenientLiveness });
  const cut = await connectWithProxy(endpoint);
  const discovery = await startDiscovery(cut.client, { losses: { share: 0.5, keepMs: 600_000 } });
  const { view } = discovery;
  const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
  let markers = 0;
  return {
    client,
    view,
    proxy: cut.proxy,
    /** Registers an instance on the lease that `expire` revokes. */
    mortal: (service: string, host: string) =>
      client.kv.put(`services/${service}/${host}`, goValue(`${host}:80`), { leaseId }),
    lasting: (service: string, host: string) => client.kv.put(`services/${service}/${host}`, goValue(`${host}:80`)),
    expire: async () => {
      for (const id of await client.lease.list()) await client.lease.revoke(id);
    },
    /** Returns the hosts of each service that receive traffic, once the view reflects all earlier writes. */
    async hosts(...services: readonly string[]): Promise<string[]> {
      const marker = `marker${++markers}`;
      await client.kv.put(`services/${marker}/x`, goValue(`${marker}:80`));
      await waitFor("the view is current", () => view.has(marker));
      return services.map((service) => view.instances(service).reduce((all, { host }) => all + host, ""));
    },
    async [Symbol.asyncDispose]() {
      for (const resource of [discovery, cut, client]) await resource[Symbol.asyncDispose]();
    },
  };
}

testEachStore("instances that expire on a healthy cluster are removed, however many they are", async (store) => {
  await using world = await setUp(store);
  await Promise.all([world.mortal("web", "a"), world.mortal("web", "b"), world.lasting("web", "c")]);
  await Promise.all([world.mortal("db", "d"), world.mortal("db", "e")]);
  assert.deepEqual(await world.hosts("web", "db"), ["abc", "de"]);
  await world.expire();
  assert.deepEqual(await world.hosts("web", "db"), ["c", ""]);
});

testEachStore("a preserved instance is dropped when its address is reused or it is replaced", async (store) => {
  await using world = await setUp(store);
  for (const host of "abcd") await world.mortal("billing", host);
  await world.mortal("db", "x");
  await world.hosts();
  await outage(world.proxy, world.view, () => world.lasting("mailer", "a"));
  await world.hosts();
  await world.expire();
  assert.deepEqual(await world.hosts("billing", "db"), ["bcd", "x"]);
  const index = world.view.indexOf("billing");
  await world.lasting("mailer", "b");
  assert.deepEqual([await world.hosts("billing"), world.view.indexOf("billing") > index], [["cd"], true]);
  await world.lasting("billing", "c");
  assert.deepEqual(await world.hosts("billing"), ["cd"], "an instance that returns replaces no other");
  await world.lasting("billing", "e");
  assert.deepEqual(await world.hosts("billing", "db"), ["ce", "x"]);
});

testEachStore("self-preservation covers expired TTLs, but not a failed check or a removal", async (store) => {
  await using world = await setUp(store);
  const { persistent } = new Registry(world.client);
  for (const id of "abc") {
    await persistent.add({ service: "web", id, address: `${id}:80`, checks: [{ ttl: "1m" }] });
    await persistent.heartbeat({ service: "web", id });
  }
  await world.hosts();
  await outage(world.proxy, world.view, world.expire);
  assert.deepEqual(await world.hosts("web"), ["abc"]);
  await persistent.remove({ service: "web", id: "a" });
  assert.deepEqual(await world.hosts("web"), ["bc"]);
  await persistent.heartbeat({ service: "web", id: "b" }, { status: "critical" });
  assert.deepEqual(await world.hosts("web"), ["c"]);
});

testEachStore("a server that is cut off fails /ready and logs it, but serves the last list", async ({ endpoint }) => {
  await using cut = await connectWithProxy(endpoint);
  await cut.client.kv.put("services/web/a", goValue("10.0.0.1:80"));
  const logged: string[] = [];
  const logger: Logger = { log: (level, message) => logged.push(`${level} ${message}`), child: () => logger };
  await using discovery = await startDiscovery(cut.client, { staleAfterMs: 300, logger });
  const statusOf = async (path: string): Promise<number> => (await discovery.get(path)).status;
  await waitFor("it is ready", async () => (await statusOf("/ready")) === 200);
  await cut.proxy.refuse();
  await waitFor("it is not ready", async () => (await statusOf("/ready")) === 503);
  assert.match(logged.at(-1)!, /^warn the registry is stale/);
  assert.equal(await statusOf("/health"), 200);
  assert.match((await discovery.get("/prometheus/targets")).text, /10\.0\.0\.1/);
  await cut.proxy.accept();
  await waitFor("it is ready again", async () => (await statusOf("/ready")) === 200);
  assert.equal(logged.at(-1), "info the registry is current again");
});

testEachStore(
  "a server that is cut off ends blocking queries and connections, so that Consul clients move",
  async (store) => {
    await using cut = await connectWithProxy(store.endpoint);
    await cut.client.kv.put("config/color", "blue");
    const clock = new VirtualClock();
    // The callers' clients stay connected, so that the KV query can respond without waiting for a timeout.
    const consul = {
      connect: () => connect({ endpoints: store.endpoint, ...lenientLiveness }),
      hasCertificate: false,
      kvPrefixes: ["config/"],
      registration: { idScope: "address", maxRegistrations: 1, deregisterAfterMs: 0 } as const,
    };
    await using discovery = await startDiscovery(cut.client, { staleAfterMs: 300, clock, consul });
    await discovery.get("/v1/agent/service/register", { method: "PUT", body: '{"Name":"web"}' });
    const blockingPaths: string[] = [];
    for (const path of ["/v1/health/service/web", "/v1/kv/config/color", "/v1/agent/service/web"]) {
      const { index, headers } = await discovery.get(path);
      assert.equal(headers.get("connection"), "keep-alive");
      blockingPaths.push(`${path}?index=${index}&hash=${headers.get("x-consul-contenthash")}`);
    }
    for (const release of [() => cut.proxy.refuse(), () => clock.advance(5000)]) {
      const blocked = blockingPaths.map((path) => discovery.get(path));
      const countIs = (count: number) => async () =>
        (await discovery.get("/metrics")).text.includes(`_blocking_queries ${count}\n`);
      await waitFor("the queries block", countIs(3));
      await release();
      await waitFor("the queries end", countIs(0));
      for (const { status, headers, text } of await Promise.all(blocked)) {
        assert.deepEqual([status, headers.get("connection")], [200, "close"]);
        assert.match(text, /web|color/);
      }
    }
  },
);

testEachStore("a server that is cut off answers DNS queries after a current one, with its last list", async (store) => {
  await using cut = await connectWithProxy(store.endpoint);
  await using client = await connect(store.endpoint);
  await client.kv.put("services/web/a", goValue("10.0.0.1:80"));
  const clock = new VirtualClock();
  await using current = await startDns(client, { skyDomains: ["lan"] });
  await using stale = await startDns(cut.client, { staleAfterMs: 300, clock, upstreamPort: current.port });
  const addressFrom = async ({ port }: TestDns, name = "web.service.quorate") =>
    ((await ask(port, name, "A")).answers as { data: string }[])[0]?.data;
  await Promise.all([current.view.ready, stale.view.ready]);
  await cut.proxy.refuse();
  await client.kv.put("services/web/a", goValue("10.0.0.2:80"));
  await waitFor("the server is stale", () => stale.view.isStale);
  await waitFor("the other has the change", async () => (await addressFrom(current)) === "10.0.0.2");
  const delayed = addressFrom(stale);
  // Forwarded responses are not delayed. This one also shows that the server has handled the query before it.
  assert.equal(await addressFrom(stale, "other.lan"), undefined);
  assert.equal(await Promise.race([delayed, addressFrom(current)]), "10.0.0.2");
  await clock.advance(500);
  assert.equal(await delayed, "10.0.0.1");
});
