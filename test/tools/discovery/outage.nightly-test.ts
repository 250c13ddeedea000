// Self-preservation needs evidence of an outage, and yields to everything that the registry learns afterwards.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { pollIntervalMs } from "../../../tools/discovery/other-servers.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { type Store, testEachStore } from "../../support/each-store.ts";
import { outage } from "../../support/outage.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { ask, startDns, type TestDns } from "./dns-support.ts";
import { ask as askHttp, connectWithProxy, goValue, startDiscovery } from "./http-support.ts";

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
  const logger: StructuredLogger = { log: (level, message) => logged.push(`${level} ${message}`), child: () => logger };
  await using discovery = await startDiscovery(cut.client, { staleAfterMs: 300, logger });
  const statusOf = async (path: string): Promise<number> => (await discovery.get(path)).status;
  await waitFor("it is ready", async () => (await statusOf("/ready")) === 200);
  await cut.proxy.refuse();
  await waitFor("it is not ready", async () => (await statusOf("/ready")) === 503);
  assert.match(logged.at(-1)!, /^warn the registry is stale/);
  assert.equal(await statusOf("/health"), 200);
  assert.match((await discovery.get("/prometheus/targets")).text, /10\.0\.0\.1/);
  const statusAfter = (index: number) => statusOf(`/v1/health/service/web?index=${index}&wait=1ms`);
  assert.equal(await statusAfter(discovery.view.horizon), 200);
  assert.equal(await statusAfter(discovery.view.horizon + 1), 503, "it does not replace a newer list");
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

testEachStore("a stale server fails DNS queries and /routable only while another one is current", async (store) => {
  await using cut = await connectWithProxy(store.endpoint);
  await using otherCut = await connectWithProxy(store.endpoint);
  await cut.client.kv.put("services/web/a", goValue("10.0.0.1:80"));
  const clock = new VirtualClock();
  // This one stays ready when it is cut off, like a server that is slower to notice an outage of the cluster.
  await using other = await startDns(otherCut.client, { skyDomains: ["lan"], serverUrls: [], staleAfterMs: 600_000 });
  const serverUrls = ["http://127.0.0.1:1", `http://localhost:${other.httpPort}`];
  await using own = await startDns(cut.client, { staleAfterMs: 300, clock, upstreamPort: other.port, serverUrls });
  const stateOf = async ({ port, httpPort }: TestDns): Promise<string> => {
    const { rcode, answers } = await ask(port, "web.service.quorate", "A");
    const { status } = await askHttp(`http://127.0.0.1:${httpPort}/routable`);
    return [status, rcode, ...(answers as { data: string }[]).map(({ data }) => data)].join(" ");
  };
  const pollUntil = (expected: string): Promise<void> =>
    waitFor(`the server responds with ${expected}`, async () => {
      await clock.advance(pollIntervalMs / 10);
      return (await stateOf(own)) === expected;
    });
  const [serving, failing] = ["200 NOERROR 10.0.0.1", "503 SERVFAIL"];
  await pollUntil(serving);
  await cut.proxy.refuse();
  await pollUntil(failing);
  const resolver = new Resolver();
  resolver.setServers([own, other].map(({ port }) => `127.0.0.1:${port}`));
  assert.deepEqual(await resolver.resolve4("web.service.quorate"), ["10.0.0.1"], "Node.js asks its next server");
  assert.equal((await ask(own.port, "other.lan", "A")).rcode, "NXDOMAIN", "other names are still forwarded");
  await otherCut.proxy.refuse();
  await pollUntil(serving);
  assert.equal(await stateOf(own), serving, "the last list is served without a delay");
  await otherCut.proxy.accept();
  await pollUntil(failing);
  await cut.proxy.accept();
  await waitFor("the server is current", () => !own.view.isStale);
  assert.equal(await stateOf(own), serving);
});
