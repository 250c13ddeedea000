// Every read in pages adapts to values that make a full page larger than a response may be.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Mutex, Queue, ReadWriteLock, Semaphore, Topic } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { connect } from "../../../sdk/index.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { eachTarget, fastArgs } from "../harness.ts";

const maxReceiveBytes = 64 * 1024;
const large = 20_000;

/** The size of each value, in key order. */
const shapes: { readonly [name: string]: readonly number[] } = {
  "large values": Array(20).fill(large),
  "large values after many small ones": [...Array(300).fill(1), ...Array(10).fill(large)],
  "values that fit only one at a time": [1, 60_000, 60_000, 1, 1, 60_000],
};

const valuesOf = (sizes: readonly number[]): string[] => sizes.map((size, index) => `${index}`.padEnd(size));

async function store(client: Client, prefix: string, values: readonly string[]): Promise<void> {
  await Promise.all(values.map((value, index) => client.kv.put(prefix + `${index}`.padStart(4, "0"), value)));
}

async function scan(client: Client, prefix: string): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of client.kv.scan({ prefix })) values.push(value);
  return values;
}

eachTarget(
  (world) => {
    for (const [shape, sizes] of Object.entries(shapes)) {
      const values = valuesOf(sizes);

      test(`a scan and a collection read ${shape}`, async () => {
        const [client, prefix] = [await world.connect({ maxReceiveBytes }), world.prefix()];
        await store(client, prefix, values);
        assert.deepEqual(await scan(client, prefix), values);
        await using collection = client.watchCollection({ prefix });
        await collection.ready;
        assert.equal(collection.size, values.length);
      });
    }

    const values = valuesOf(shapes["large values"]!);

    test("a topic's reader reads a backlog of large messages", async () => {
      const topic = new Topic(await world.connect({ maxReceiveBytes }), `${world.prefix()}topic`);
      for (const value of values) await topic.publish(value);
      await using reader = topic.read({ from: "oldest" });
      for (const value of values) assert.equal((await reader.next()).value?.value, value);
    });

    test("many takers get large items, and the dead letters are listed", async () => {
      const client = await world.connect({ maxReceiveBytes });
      const queue = new Queue(client, `${world.prefix()}queue`, { retry: { maxAttempts: 1 } });
      await queue.addAll(values);
      const items = await Promise.all(values.map(() => queue.take()));
      await Promise.all(items.map((item) => item.fail("no")));
      const letters = await queue.deadLetters.list();
      assert.deepEqual(letters.map(({ value }) => value).sort(), values.toSorted());
    });

    test("each kind of lock finds its holder behind large values under its name", async () => {
      const [client, name] = [await world.connect({ maxReceiveBytes }), `${world.prefix()}lock`];
      const mutex = new Mutex(await world.connect(), name);
      const held = await mutex.acquire();
      await store(client, `${name}/0`, values);
      await store(client, `${name}/1`, valuesOf(Array(100).fill(1)));
      const semaphore = new Semaphore(client, name, { permits: 2 });
      const locks = [new Mutex(client, name), new ReadWriteLock(client, name).read, semaphore];
      for (const lock of locks) assert.equal(await lock.tryAcquire(), undefined);
      assert.equal((await semaphore.inspect()).holders[0]?.key, held.key);
      await held.release();
      for (const lock of locks) await (await lock.acquire()).release();
    });

    test("a value that fits no page is an error", async () => {
      const [client, prefix] = [await world.connect({ maxReceiveBytes }), world.prefix()];
      await store(client, prefix, valuesOf([1, 2 * maxReceiveBytes]));
      await assert.rejects(scan(client, prefix), { code: "RESOURCE_EXHAUSTED" });
    });
  },
  { isConcurrent: true },
);

test("a scan adapts to the response limit of a member's memory budget", async () => {
  await using server = await quorateTarget().start({ args: [...fastArgs, `--memory-budget-bytes=${128 * 2 ** 20}`] });
  await using client = await connect({ endpoints: server.endpoint });
  const values = valuesOf(Array(128).fill(300_000));
  for (const [index, value] of values.entries()) await store(client, `big/${`${index}`.padStart(3, "0")}/`, [value]);
  await assert.rejects(client.kv.list({ prefix: "big/" }), { code: "RESOURCE_EXHAUSTED" });
  assert.deepEqual(await scan(client, "big/"), values);
});
