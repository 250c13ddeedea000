// For each kind of a declaration: the real recipe works with the credentials of `app apply`, and a neighboring name is denied.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import * as recipes from "../../../../recipes/index.ts";
import type { Client } from "../../../../sdk/index.ts";
import { type KindName, kindNames } from "../../../../tools/cli/app/uses.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { appClusters, connectWith } from "./app-cluster.ts";

type Use = (client: Client, name: string) => Promise<unknown>;

interface Case {
  /** The exports that it runs, as the permission table of the guide names them. */
  readonly covers?: readonly string[];
  /** What the file lists for a name. Default: the name. */
  readonly entry?: (name: string) => string;
  /** Runs as root, for the name and for its neighbor. */
  readonly prepare?: Use;
  readonly use: Use;
  /** Something that the kind must not allow, even for its own name. */
  readonly beyond?: Use;
  /** The kind that its first call needs, if that is another. */
  readonly first?: KindName;
}

const schema = z.object({ a: z.coerce.number() });
const nothing = (): undefined => undefined;
const publish: Use = (client, name) => new recipes.ConfigReleases(client, name).publish({ a: 1 }, { create: true });
const untilAborted = ({ signal }: { readonly signal: AbortSignal }): Promise<unknown> => once(signal, "abort");

const register: Use = async (client, service) => {
  await using _registration = await new recipes.Registry(client).register({ service, address: "127.0.0.1:1" });
};

async function load(sources: readonly recipes.ConfigSource[]): Promise<void> {
  await using config = await recipes.loadConfig({ schema, sources });
  assert.equal(config.current.a, 1);
}

/** A job retries a denied call, and reports it as a warning. */
const unlessWarned = (job: NodeJS.EventEmitter, work: Promise<unknown>): Promise<unknown> =>
  new Promise((resolve, reject) => {
    job.on("warning", reject);
    work.then(resolve, reject);
  });

const runShards: Use = async (client, name) => {
  const started = Promise.withResolvers<void>();
  await using shards = recipes.startShards(client, name, { shards: ["a"] }, (context) => {
    started.resolve();
    return untilAborted(context);
  });
  await unlessWarned(shards, started.promise);
};

const addShard: Use = async (client, name) => {
  await using view = await recipes.watchShards(client, name);
  await view.add("b");
  await view.remove("b");
};

async function useQueue(client: Client, name: string, keyLayout: "prefix" | "go"): Promise<void> {
  const queue = new recipes.Queue(client, name, { keyLayout });
  await queue.add("a");
  await (await queue.take()).done();
}

const cases: { readonly [kind in KindName]: Case } = {
  calls: {
    use: async (client, name) => (await new recipes.Registry(client).resolve(name)).close(),
    beyond: register,
  },
  registers: {
    async use(client, service) {
      await register(client, service);
      const registry = new recipes.Registry(client);
      await registry.persistent.add({ service, id: "i", address: "127.0.0.1:1" });
      const instance = (await registry.inspect(service))[0]!;
      await registry.drain(instance);
      await registry.setWeight(instance, 5);
    },
  },
  catalog: {
    covers: ["openCatalog"],
    entry: (name) => `${name}/*`,
    use: async (client, name) => (await new recipes.Registry(client).openCatalog({ startsWith: `${name}/` })).close(),
    beyond: (client, name) => register(client, `${name}/a`),
  },
  "health-checker": {
    entry: (name) => `${name}/*`,
    async use(client, name) {
      await using database = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
      await once(database, "listening");
      const address = `127.0.0.1:${(database.address() as AddressInfo).port}`;
      const registry = new recipes.Registry(client);
      await using checker = await registry.startHealthChecker({ allow: [address], startsWith: `${name}/` });
      const probed = once(checker, "change");
      await registry.persistent.add({ service: `${name}/db`, address, checks: [{ tcp: address }] });
      await unlessWarned(checker, probed);
    },
  },
  config: {
    covers: ["releaseSource"],
    prepare: publish,
    use: (client, name) => load([recipes.releaseSource(client, name)]),
    beyond: (client, name) => client.kv.put(`${name}/current`, ""),
  },
  "config-releases": { covers: ["ConfigReleases"], use: publish },
  "plain-config": {
    covers: ["clusterSource"],
    prepare: (root, name) => Promise.all([root.kv.put(name, '{"a":0}'), root.kv.put(`${name}/a`, "1")]),
    use: (client, name) =>
      load([recipes.clusterSource(client, { key: name }), recipes.clusterSource(client, { prefix: `${name}/` })]),
    beyond: (client, name) => client.kv.put(`${name}/a`, "2"),
  },
  keys: { use: (client, name) => client.kv.put(`${name}/a`, ""), beyond: (client, name) => client.kv.get(name) },
  locks: {
    covers: ["Mutex", "ReadWriteLock"],
    async use(client, name) {
      await new recipes.Mutex(client, name).runExclusive(nothing);
      await new recipes.ReadWriteLock(client, name).read.runExclusive(nothing);
    },
  },
  semaphores: {
    covers: ["Semaphore"],
    use: (client, name) => new recipes.Semaphore(client, name, { permits: 2 }).runExclusive(nothing),
  },
  elections: {
    covers: ["Election"],
    use: (client, name) => new recipes.Election(client, name).lead("a", (leader) => leader.proclaim("b")),
  },
  singletons: {
    covers: ["startSingleton"],
    async use(client, name) {
      const started = Promise.withResolvers<void>();
      await using singleton = recipes.startSingleton(client, name, async (context) => {
        started.resolve();
        await untilAborted(context);
      });
      await unlessWarned(singleton, started.promise);
    },
  },
  schedules: {
    covers: ["startSchedule"],
    async use(client, name) {
      await using schedule = recipes.startSchedule(client, name, "* * * * * *", nothing);
      await unlessWarned(schedule, once(schedule, "run"));
    },
  },
  "run-once": { covers: ["runOnce"], use: (client, name) => recipes.runOnce(client, name, nothing) },
  queues: { covers: ["Queue"], use: (client, name) => useQueue(client, name, "prefix") },
  "go-queues": { use: (client, name) => useQueue(client, name, "go") },
  topics: {
    covers: ["Topic"],
    async use(client, name) {
      const topic = new recipes.Topic(client, name);
      await topic.publish("a");
      await using reader = topic.read({ name: "reader", from: "oldest" });
      assert.equal((await reader.next()).value?.value, "a");
    },
  },
  shards: { covers: ["startShards"], use: runShards },
  "calls-shards": {
    covers: ["watchShards"],
    prepare: runShards,
    use: async (client, name) => (await recipes.watchShards(client, name)).close(),
    beyond: addShard,
  },
  "edits-shards": {
    covers: ["add", "remove"],
    first: "calls-shards",
    prepare: runShards,
    use: addShard,
    beyond: (client, name) => client.kv.get(`${name}/data`),
  },
  barriers: {
    covers: ["Barrier"],
    async use(client, name) {
      const barrier = new recipes.Barrier(client, name);
      await barrier.hold();
      await barrier.release();
      await barrier.wait();
    },
    beyond: (client, name) => client.kv.get(`${name}/a`),
  },
  "double-barriers": {
    covers: ["DoubleBarrier"],
    use: async (client, name) => (await new recipes.DoubleBarrier(client, name, { count: 1 }).enter()).leave(),
  },
  counters: { covers: ["Counter"], use: (client, name) => new recipes.Counter(client, name).add() },
  values: { covers: ["SharedValue"], use: (client, name) => new recipes.SharedValue(client, name).set("a") },
};

test("every recipe in the permission table of the guide has a kind", () => {
  const page = readFileSync(join(repositoryRoot, "docs/guide/permissions.md"), "utf8");
  const rows = [...page.matchAll(/^\| ([^|]+) \| ([^|]+) \|/gm)].slice(1);
  const covered = Object.values(cases).flatMap(({ covers = [] }) => covers);
  const namesIn = (cell: string): string[] => [...cell.matchAll(/`([a-zA-Z-]{3,})`/g)].map(([, name]) => name!);
  assert.deepEqual(new Set(rows.flatMap(([, recipe]) => namesIn(recipe!))), new Set(covered));
  assert.deepEqual(new Set(rows.flatMap(([, , field]) => namesIn(field!))), new Set(kindNames));
});

const isDenied = (error: Error): boolean => /permission denied/.test(error.message);

for (const [title, getCluster] of appClusters()) {
  for (const kind of kindNames) {
    test(`${title}: ${kind} allows its recipe, and no neighboring name`, async () => {
      const cluster = await getCluster();
      const { entry = String, prepare, use, beyond, first } = cases[kind];
      // The name is a prefix of its neighbor's.
      const [name, neighbor] = [`of/${kind}`, `of/${kind}2`];
      const file = `applications: { uses-${kind}: { ${kind}: ["${entry(name)}"] } }`;
      await cluster.must(`app apply -f - --namespace=staging/ --output=${cluster.dir}`, file);
      await using root = cluster.root.clone({ namespace: "staging/" });
      for (const each of [name, neighbor]) await prepare?.(root, each);
      await using client = await connectWith(join(cluster.dir, `staging-uses-${kind}.context.json`));
      await assert.doesNotReject(use(client, name));
      const denial = await use(client, neighbor).then(() => assert.fail("the neighbor is allowed"), String);
      assert.match(denial, /permission denied/);
      // Plain keys belong to no recipe.
      const line = /add `(.*)` to the application's file/.exec(denial)?.[1];
      assert.equal(line, kind === "keys" ? undefined : `${first ?? kind}: ["${entry(neighbor)}"]`, denial);
      if (beyond !== undefined) await assert.rejects(beyond(client, name), isDenied);
      await using production = client.clone({ namespace: "production/" });
      await assert.rejects(use(production, name), isDenied);
    });
  }
}
