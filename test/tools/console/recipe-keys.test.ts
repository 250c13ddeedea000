// The console and `explain` must recognize the keys that the recipes really write.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { classifyKey } from "../../../recipes/for-tools.ts";
import {
  Counter,
  DoubleBarrier,
  Election,
  Mutex,
  Queue,
  ReadWriteLock,
  Semaphore,
  startShards,
  Topic,
} from "../../../recipes/index.ts";
import { identify } from "../../../recipes/inspect/identify.ts";
import type { Client } from "../../../sdk/index.ts";
import { useOf } from "../../../tools/console/leases/key-use.ts";
import { simulate } from "../../support/simulation.ts";

type Write = (client: Client, name: string) => Promise<unknown>;

const fillQueue =
  (keyLayout: "prefix" | "go"): Write =>
  async (client, name) => {
    const queue = new Queue(client, name, { keyLayout, idRetention: "1h" });
    // The retained ID is a leased key that ends like that of a reader.
    await queue.addAll(["read-1", "dead", "claimed", "ready"], { id: (value) => value });
    await queue.add("later", { delay: "1h" });
    await (await queue.take()).done();
    await (await queue.take()).deadLetter("no");
    await queue.take();
  };

/** The IDs end like the keys of other recipes. */
const runShards: Write = async (client, name) => {
  const ids = ["read-1", "x/holders/y", "x//claims/y", "x//queue", "x/00100/0000000000000001", "x//shards/count"];
  const shards = startShards(client, name, { shards: ids }, ({ signal }) => once(signal, "abort"));
  await shards.waitForJoin();
  for (const id of ids) await shards.waitForOwner(id);
};

/** For each recipe: how the console and `explain` call its leased keys. */
const recipes: Record<string, readonly [Write, ...string[]]> = {
  mutex: [(client, name) => new Mutex(client, name).acquire(), "lock lock"],
  election: [(client, name) => new Election(client, name).campaign("a"), "election election"],
  reader: [(client, name) => new ReadWriteLock(client, name).read.acquire(), "readWriteLock lock"],
  writer: [(client, name) => new ReadWriteLock(client, name).write.acquire(), "readWriteLock lock"],
  semaphore: [(client, name) => new Semaphore(client, name, { permits: 2 }).acquire(), "semaphore lock"],
  barrier: [(client, name) => new DoubleBarrier(client, name, { count: 1 }).enter(), "barrier key"],
  topic: [(client, name) => new Topic(client, name).publish("a"), "message key"],
  counter: [(client, name) => new Counter(client, name).add(1n), "receipt key"],
  queue: [fillQueue("prefix"), "item queue", "receipt key"],
  shards: [runShards, "shards shards"],
  goQueue: [fillQueue("go"), "item queue", "receipt key"],
};

for (const [recipe, [write, ...expected]] of Object.entries(recipes)) {
  simulate(`the tools find the kind and the name in the keys of the ${recipe}`, async (world) => {
    const client = await world.connect();
    for (const name of ["a", "_b", "c/holders", "d/read", "e/write-1", "f\ng", "/locks/h", "i/00100"]) {
      const before = await client.kv.list({ prefix: "" });
      await write(client, name);
      const found = new Set<string>();
      for (const { key, leaseId, value, createRevision } of (await client.kv.list({ prefix: "" })).items) {
        if (createRevision <= before.revision) continue;
        const known = (await identify(client, key))!;
        assert.equal(known.name, known.kind === "key" ? key : name, key);
        if (leaseId === 0n) {
          assert.equal(
            known.kind,
            expected.includes("item queue") ? "queue" : recipe === "shards" ? "shards" : "key",
            key,
          );
          continue;
        }
        const { use, exactName } = useOf(client, key, leaseId, value);
        assert.equal(exactName, name, key);
        found.add(`${use} ${known.kind}`);
      }
      assert.deepEqual([...found].sort(), expected, name);
    }
  });
}

test("an instance whose ID resembles a lock key is recognized by its value", () => {
  const use = (key: string, value: object) => useOf({ servicePrefix: "services/" }, key, 1n, JSON.stringify(value)).use;
  assert.equal(use("services/db/read-1", { Addr: "10.0.0.7:80" }), "instance");
  assert.equal(use("/locks/a", {}), "lock");
});

test("long keys do not cause catastrophic backtracking", () => {
  for (const part of ["/", "/read-", "/holders/a", "/waiters/1-", "//writers/1-", "/00100", "//shard"]) {
    for (const leaseId of [0n, 1n]) assert.equal(classifyKey(`__${part.repeat(200_000)}/`, leaseId), undefined);
  }
});
