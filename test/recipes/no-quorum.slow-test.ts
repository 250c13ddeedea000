// A process that starts while the cluster has no quorum: its errors name the cause, and with `lazy` it uses a survivor's data.
import assert from "node:assert/strict";
import { ConfigReleases } from "../../recipes/config/releases/config-releases.ts";
import { releaseSource } from "../../recipes/config/releases/release-source.ts";
import { clusterSource, loadConfig, Mutex, Registry } from "../../recipes/index.ts";
import type { Client, StandardSchema } from "../../sdk/index.ts";
import { leaderOf } from "../robustness/sim/world.ts";
import { type Simulation, simulate } from "../support/simulation.ts";
import { sleep, waitFor } from "../support/wait.ts";

const schema: StandardSchema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } };
const namespace = "staging/";

const write = (client: Client, version: number) =>
  Promise.all([
    client.kv.put("config/a", String(version)),
    client.kv.put("document", JSON.stringify({ b: version })),
    new ConfigReleases(client, "releases/app").publish({ c: version }),
    client.kv.put("services/web/one", JSON.stringify({ Op: 0, Addr: `10.0.0.${version}:80`, Metadata: null })),
  ]);

/** Opens every kind of view. `seen` returns the version that each has. */
async function open(client: Client) {
  const registry = new Registry(client);
  const sources = [
    clusterSource(client, { prefix: "config/" }),
    clusterSource(client, { key: "document" }),
    releaseSource(client, "releases/app"),
  ];
  const [config, resolver, catalog] = await Promise.all([
    loadConfig({ schema, sources }),
    registry.resolve("web"),
    registry.openCatalog(),
  ]);
  const seen = (): string => {
    const hosts = [...resolver.endpoints, ...catalog.instances("web")].map(({ host }) => host.at(-1));
    return [...Object.values(config.current as object), ...hosts].join("");
  };
  return { config, seen, ages: () => [config, resolver, catalog].map((view) => view.staleForMs()) };
}

/** Writes version 1, and partitions one member from its peers. Its route is the first. */
async function isolate({ world, route, connect }: Simulation, role: "leader" | "follower") {
  await write(await connect({ namespace }), 1);
  await sleep(1000);
  const members = [...world.members.values()];
  const survivor = members.find((member) => (member === leaderOf(world)) === (role === "leader"))!;
  const others = members.filter((member) => member !== survivor);
  for (const { id } of others) {
    world.network.cut(survivor.id, id);
    world.network.cut(id, survivor.id);
  }
  const routes = [survivor, ...others].map((member) => route(member));
  await sleep(5000);
  return { others: routes.slice(1), endpoints: routes.map(({ endpoint }) => endpoint) };
}

for (const loadBalancingPolicy of ["sticky", "pickFirst", "roundRobin"] as const) {
  for (const fault of ["refuse", "blackhole"] as const) {
    const role = fault === "refuse" ? "leader" : "follower";
    simulate(
      `a lazy client starts from a survivor, and catches up (${loadBalancingPolicy}, ${fault})`,
      async (world) => {
        const { others, endpoints } = await isolate(world, role);
        await write(await world.connect({ endpoints: others[0]!.endpoint, namespace }), 2);
        for (const other of others) other[fault]();
        const client = await world.connect({ endpoints, namespace, loadBalancingPolicy, lazy: true });
        // A failed write must not keep the client from the survivor.
        const failing = assert.rejects(client.kv.put("k", "v"), /lost its quorum/);
        const { config, seen, ages } = await open(client);
        await failing;
        assert.deepEqual([seen(), config.state, config.fallback?.kind], ["11111", "fallback", "survivor"]);
        await sleep(20_000);
        assert(ages().every((ageMs) => ageMs > 20_000));
        const bounded = new Registry(client).resolve("web", { maxStale: "1h", timeout: "10s" });
        await assert.rejects(bounded, /lost its quorum/);

        for (const other of others) other.heal();
        await waitFor(
          "all views are current",
          () => seen() === "22222" && ages().every((ageMs) => ageMs === 0),
          30_000,
        );
        assert.equal(config.state, "live");
      },
    );
  }
}

for (const delayMs of [0, 100, 300]) {
  simulate(`a partitioned member is not used while an endpoint has a leader (${delayMs} ms away)`, async (world) => {
    const { others, endpoints } = await isolate(world, "follower");
    await write(await world.connect({ endpoints: others[0]!.endpoint, namespace }), 2);
    for (const other of others) other.delay(delayMs);
    const client = await world.connect({ endpoints, namespace, loadBalancingPolicy: "pickFirst", lazy: true });
    const resolver = await new Registry(client).resolve("web");
    assert.equal(resolver.endpoints[0]?.host, "10.0.0.2");
  });
}

for (const fault of ["refuse", "blackhole"] as const) {
  simulate(`without lazy, nothing stale is used, and errors name the lost quorum (${fault})`, async (world) => {
    const { others, endpoints } = await isolate(world, "follower");
    for (const other of others) other[fault]();
    const client = await world.connect({ endpoints, namespace });
    const timeout = "8s";
    const calls = [
      client.kv.get("k"),
      client.kv.put("k", "v"),
      client.lease.grant({ ttl: "10s" }),
      new Mutex(client, "lock").acquire({ timeout }),
      new Registry(client).resolve("web", { timeout }),
      new Registry(client).openCatalog({ timeout }),
      new Registry(client).register({ service: "web", address: "10.0.0.9:80", timeout }),
    ];
    await Promise.all(calls.map((call) => assert.rejects(call, /lost its quorum/)));
    const config = await loadConfig({
      schema,
      sources: [clusterSource(client, { prefix: "config/", required: false })],
    });
    assert.equal(config.fallback?.kind, "incomplete");
    assert.match(config.fallback.error.message, /lost its quorum/);
  });
}

simulate("a source that is empty on the survivor is used, unless it is required", async (world) => {
  const { others, endpoints } = await isolate(world, "follower");
  for (const other of others) other.refuse();
  const client = await world.connect({ endpoints, namespace, lazy: true });
  for (const required of [false, true]) {
    for (const source of [
      clusterSource(client, { key: "none", required }),
      releaseSource(client, "none", { required }),
    ]) {
      const loading = loadConfig({ schema, sources: [source], timeout: "8s" });
      if (required) await assert.rejects(loading, { code: "CONFIG_UNAVAILABLE" });
      else assert.equal((await loading).fallback?.kind, "survivor");
    }
  }
});
