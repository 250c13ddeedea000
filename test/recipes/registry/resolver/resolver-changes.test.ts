// Resolvers and catalogs apply each change on its own. Their lists must equal those that are derived from all keys, and
// their work must not grow with the service.
import assert from "node:assert/strict";
import { Session } from "node:inspector/promises";
import { inspect } from "node:util";
import { createRandom } from "../../../../lib/seeded-random.ts";
import {
  type Catalog,
  Election,
  Registry,
  type ResolverChange,
  type ServiceEndpoint,
} from "../../../../recipes/index.ts";
import {
  membersOf,
  toMergedInstances,
  toServiceInstance,
} from "../../../../recipes/registry/catalog/service-instance.ts";
import { encodeEndpoint } from "../../../../recipes/registry/records/endpoint-record.ts";
import { toEntry } from "../../../../recipes/registry/records/registry-entry.ts";
import { checkerElection, encodeState } from "../../../../recipes/registry/records/state-record.ts";
import { bytesCodec, type Client, op } from "../../../../sdk/index.ts";
import { simulate } from "../../../support/simulation.ts";
import { sleep } from "../../../support/wait.ts";

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const keyOf = (place: number, process: number): string => `services/s/h${place}:1#0000000${process}`;

function putOf(place: number, process: number, weight: number, state: "listed" | "leaving" = "listed") {
  const instance = { id: `0000000${process}-${place}`, epoch: 1, version: 1, place: `h${place}:1`, since: undefined };
  const value = encodeEndpoint(`h${place}:1`, { zone: `z${place % 3}` }, { ...instance, weight, state });
  return op.put(keyOf(place, process), value);
}

const textOf = (endpoints: Iterable<Pick<ServiceEndpoint, "id" | "weight">>): string[] =>
  [...endpoints].map(({ id, weight }) => `${id} ${weight}`);

async function checkCatalog(client: Client, catalog: Catalog): Promise<void> {
  const { items } = await client.kv.list({ prefix: "services/s/" }, { codec: bytesCodec });
  const entries = items
    .flatMap((kv) => toEntry(client, kv) ?? [])
    .filter((entry) => entry.type !== "endpoint" || entry.value.instance?.state !== "leaving");
  const members = membersOf(client, "s", entries);
  assert.deepEqual(
    catalog.instances("s"),
    members.map((member) => toServiceInstance(client, member)),
  );
  const merged = toMergedInstances(client, "s", members).toSorted((a, b) => (a.key < b.key ? -1 : 1));
  assert.deepEqual(catalog.mergedInstances("s"), merged);
}

for (const placeCount of [3, 150]) {
  simulate(`lists and changes follow any writes to ${placeCount} addresses`, async ({ connect }) => {
    const client = await connect();
    const random = createRandom(placeCount);
    const registry = new Registry(client);
    let bannedWeight = 1;
    await using resolver = await registry.resolve("s", { filter: ({ weight }) => weight !== bannedWeight });
    await using catalog = await registry.openCatalog();
    const replayed = new Map<string, ServiceEndpoint>();
    const seen: [ResolverChange, string[]][] = [];
    resolver.on("change", (change) => {
      for (const { id } of change.removed) assert(replayed.delete(id));
      for (const each of change.added) assert(!replayed.has(each.id) && replayed.set(each.id, each));
      for (const each of change.updated) assert(replayed.has(each.id) && replayed.set(each.id, each));
      seen.push([change, textOf(replayed.values()).sort()]);
    });
    /** The weight of each process, by place. */
    const weights = range(placeCount).map(() => [0, 0]);
    for (const _ of range(150)) {
      const places = new Set(range(random.below(10) === 0 ? 120 : 1).map(() => random.below(placeCount)));
      const writes = [...places].map((place) => {
        const [process, weight] = [random.below(2), random.below(4)];
        weights[place]![process] = weight;
        if (weight > 0) return putOf(place, process, weight);
        return random.below(2) === 0 ? op.delete(keyOf(place, process)) : putOf(place, process, 0, "leaving");
      });
      bannedWeight = 1 + random.below(3);
      // The filter runs only on a change, and a delete may find nothing.
      await client
        .txn()
        .then(...writes, op.put("services/s/.registry/other", ""))
        .commit();
      await sleep(100);
      const all = weights
        .map(([a, b], place) => ({ id: `h${place}:1`, weight: a! + b! }))
        .filter(({ weight }) => weight > 0);
      const expected = textOf(all.filter(({ weight }) => weight !== bannedWeight)).sort();
      assert.deepEqual(textOf(replayed.values()).sort(), expected);
      // Reading a list merges its edits, so most steps leave them pending.
      if (random.below(8) > 0) continue;
      assert.deepEqual(textOf(resolver.endpoints), expected);
      assert.deepEqual(textOf(catalog.endpoints("s")), textOf(all).sort());
      await checkCatalog(client, catalog);
    }
    for (const [change, expected] of seen) assert.deepEqual(textOf(change.endpoints), expected, "read much later");
  });
}

simulate("a catalog follows health, drains, persistent instances and heartbeats", async ({ connect }) => {
  const client = await connect();
  const random = createRandom(1);
  const registry = new Registry(client);
  await using catalog = await registry.openCatalog();
  const failing = new Set<number>();
  const registrations = await Promise.all(
    range(4).map((index) => {
      const run = (): void => assert(!failing.has(index), "it fails");
      return registry.register({ service: "s", address: `h${index}:1`, check: { run, interval: 100 } });
    }),
  );
  const actions: ((id: string, index: number) => unknown)[] = [
    (_, index) => failing.delete(index) || failing.add(index),
    (_, index) => registry.drain(registrations[index]!),
    (_, index) => registry.resume(registrations[index]!),
    (id) => registry.persistent.add({ service: "s", id, address: `${id}:1`, checks: [{ id: "beat", ttl: "5s" }] }),
    (id) =>
      catalog.instances("s").some((each) => each.id === id) && registry.persistent.heartbeat({ service: "s", id }),
    (id) => registry.persistent.remove({ service: "s", id }),
  ];
  for (const _ of range(80)) {
    const index = random.below(4);
    await actions[random.below(actions.length)]!(`p${index}`, index);
    await sleep(1500);
    await checkCatalog(client, catalog);
  }
});

simulate("a checker that comes or goes affects only the persistent instances", async ({ connect }) => {
  const client = await connect();
  const registry = new Registry(client);
  await client
    .txn()
    .then(...range(3).map((place) => putOf(place, 0, 1)))
    .commit();
  for (const id of ["p1", "p2"])
    await registry.persistent.add({ service: "s", id, address: `${id}:1`, checks: [{ tcp: `${id}:1` }] });
  await using catalog = await registry.openCatalog();
  const processesOf = () => catalog.mergedInstances("s").filter(({ kind }) => kind === "process");
  const processes = processesOf();
  assert.equal(processes.length, 3);
  const election = new Election(client, checkerElection(client, "s"));
  const expectMissing = async (isMissing: boolean): Promise<void> => {
    await sleep(100);
    await checkCatalog(client, catalog);
    assert.equal(catalog.instances("s").filter((each) => each.isCheckerMissing).length, isMissing ? 2 : 0);
    // The registry server caches its encoded records by the identity of the instance.
    assert(processesOf().every((each, index) => each === processes[index]));
  };
  await expectMissing(true);
  const leadership = await election.campaign(encodeState({ host: "h", pid: 1 }));
  await expectMissing(false);
  await leadership.resign();
  await expectMissing(true);
});

simulate("a program that sorts a list in place does not affect later lists or picks", async ({ connect }) => {
  const client = await connect();
  const random = createRandom(1);
  const byWeight = (a: ServiceEndpoint, b: ServiceEndpoint): number => b.weight - a.weight;
  await using resolver = await new Registry(client).resolve("s", {
    strategy: (candidates) =>
      (candidates as (typeof candidates)[0][]).sort((a, b) => byWeight(a.endpoint, b.endpoint))[0]!,
  });
  const weights = new Map<string, number>();
  for (const step of range(60)) {
    const place = random.below(8);
    const isRemoval = weights.size > 1 && random.below(3) === 0;
    if (isRemoval) weights.delete(`h${place}:1`);
    else weights.set(`h${place}:1`, 1 + step);
    const write = isRemoval ? op.delete(keyOf(place, 0)) : putOf(place, 0, 1 + step);
    await client.txn().then(write).commit();
    await sleep(100);
    assert.equal(await resolver.run(async ({ weight }) => weight), Math.max(...weights.values()));
    const sorted = (resolver.endpoints as ServiceEndpoint[]).sort(byWeight);
    assert.deepEqual(textOf(sorted).sort(), [...weights].map(([id, weight]) => `${id} ${weight}`).sort());
  }
});

simulate("a change shows its endpoints when it is logged, copied or serialized", async ({ connect }) => {
  const client = await connect();
  await using resolver = await new Registry(client).resolve("s");
  const changes: ResolverChange[] = [];
  resolver.on("change", (change) => changes.push(change));
  await client
    .txn()
    .then(putOf(0, 0, 1))
    .commit();
  await sleep(100);
  const { endpoints, revision } = resolver;
  const expected = { revision, endpoints, added: endpoints, removed: [], expired: [], updated: [] };
  assert.equal(inspect(changes), inspect([expected]));
  assert.deepEqual([changes[0], { ...changes[0] }, structuredClone(changes[0])], [expected, expected, expected]);
});

/** Returns how many functions and blocks of the registry `work` runs. */
async function countSteps(work: () => Promise<void>): Promise<number> {
  const session = new Session();
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
  await session.post("Profiler.takePreciseCoverage");
  await work();
  const { result } = await session.post("Profiler.takePreciseCoverage");
  session.disconnect();
  return result
    .filter(({ url }) => url.includes("/recipes/registry/") && !url.includes(".test."))
    .flatMap(({ functions }) => functions.flatMap(({ ranges }) => ranges))
    .reduce((sum, { count }) => sum + count, 0);
}

simulate("a deploy with calls, ejections and retries takes no more work in a larger service", async ({ connect }) => {
  const stepsAt = async (size: number): Promise<number> => {
    const client = await connect({ namespace: `${size}/` });
    for (const batch of range(size / 50))
      await client
        .txn()
        .then(...range(50).map((at) => putOf(50 * batch + at, 0, 1 + at / 10)))
        .commit();
    const registry = new Registry(client);
    await using catalog = await registry.openCatalog();
    await using resolver = await registry.resolve("s", { strategy: "leastPending", preferredZones: ["z0"] });
    resolver.on("change", () => resolver.pick());
    const replace = async (place: number): Promise<void> => {
      for (const write of [putOf(size + place, 0, 2), putOf(place, 0, 0, "leaving"), op.delete(keyOf(place, 0))])
        await client.txn().then(write).commit();
      await sleep(100);
      const { endpoint, end } = resolver.pick();
      end("unreachable");
      resolver.pick(undefined, new Set([endpoint.key])).end("success");
      assert.equal(catalog.mergedInstances("s").length, size);
    };
    await replace(0);
    return await countSteps(async () => {
      for (const place of range(20)) await replace(1 + place);
    });
  };
  const [small, large] = [await stepsAt(50), await stepsAt(1000)];
  assert(small > 1000 && large < 1.5 * small, `${small} steps with 50 instances, and ${large} with 1000`);
});
