// Keys of nested names must be neither consumed nor waited for.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ConfigReleases,
  Counter,
  DoubleBarrier,
  Mutex,
  Queue,
  ReadWriteLock,
  Semaphore,
  Topic,
} from "../../recipes/index.ts";
import { op } from "../../sdk/index.ts";
import { connectThroughProxy, countCalls, eachTarget } from "./support.ts";

eachTarget((world) => {
  test("a queue takes only its own items among unrelated keys", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}jobs`;
    const total = new Counter(client, `${name}/2030`);
    await total.add(41);
    const lock = await new Mutex(client, name).acquire();
    const others = ["0", "00100", "delayed", "poison", "claimed"].map((part) => new Queue(client, `${name}/${part}`));
    for (const other of others) await other.addAll(["theirs", "theirs too"]);
    const queue = new Queue(client, name);
    await queue.addAll(["a", "b"]);
    await queue.add("later", { delay: 1 });
    const seen: string[] = [];
    for (let count = 0; count < 3; count++) {
      const item = await queue.take({ timeout: "30s" });
      seen.push(item.value);
      await item.done();
    }
    assert.deepEqual(seen.sort(), ["a", "b", "later"]);
    await assert.rejects(queue.take({ timeout: 0 }), /after 0 ms waiting for an item in queue/);
    const { ready, ...rest } = await queue.inspect();
    assert.deepEqual(rest, { delayed: 0, claimed: 0, deadLetters: 0 });
    assert.deepEqual(await queue.deadLetters.list(), []);
    assert.equal(await total.get(), 41n);
    await lock.release();
    assert.equal(lock.state, "released");
    for (const other of others) {
      await other.add("more");
      assert.deepEqual(await other.inspect(), { ready: 3, delayed: 0, claimed: 0, deadLetters: 0 });
      await (await other.take()).done();
    }
    assert(ready >= 0);
  });

  test("a queue skips unrelated keys in a few calls", async () => {
    // Use a dedicated endpoint, so that other tests' calls are not counted.
    await using proxied = await connectThroughProxy(world);
    const { client, proxy } = proxied;
    const name = `${world.prefix()}orders`;
    const foreign = Array.from({ length: 100 }, (_, index) => op.put(`${name}/${1000 + index}`, "an order"));
    await client
      .txn()
      .then(...foreign)
      .commit();
    const queue = new Queue(client, name);
    await queue.add("a", { priority: 99_999 });
    await queue.inspect();
    const calls = await countCalls(proxy.endpoint, async () => (await queue.take({ timeout: 0 })).done());
    assert(calls < 20, `${calls} calls`);
  });

  test("a read-write lock waits for its own readers and writers only", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}db`;
    const locks = [
      await new Mutex(client, `${name}/writer`).acquire(),
      await new Mutex(client, `${name}/write`).acquire(),
      await new Mutex(client, `${name}/read`).acquire(),
      await new Mutex(client, `${name}/write-cache`).acquire(),
    ];
    await new Counter(client, `${name}/writes`).add();
    const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
    await client.kv.put(`${name}/readers/1`, "{}", { leaseId });
    // About one lease ID in a thousand has no letter in hex, so that the key of a mutex looks like a numbered writer.
    const digits = "1234567890123456";
    await client.lease.grant({ ttl: "1h", id: BigInt(`0x${digits}`) });
    for (const side of ["read", "write"]) {
      await client.kv.put(`${name}/${side}/${digits}`, "", { leaseId: BigInt(`0x${digits}`) });
    }
    const lock = new ReadWriteLock(client, name);
    const { readers, writer, waiters } = await lock.inspect();
    assert.deepEqual([readers, writer, waiters], [[], undefined, []]);
    for (const side of [lock.read, lock.write]) await (await side.acquire({ timeout: "30s" })).release();
    assert.equal((await client.kv.get(`${name}/readers/1`))?.leaseId, leaseId);
    for (const other of locks) await other.release();
  });

  test("a semaphore does not count the holders of a nested name", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}cards`;
    await using _nested = await new Mutex(client, `${name}/holders/42`).acquire();
    const semaphore = new Semaphore(client, name, { permits: 1 });
    assert.deepEqual((await semaphore.inspect()).holders, []);
    await (await semaphore.acquire({ timeout: "30s" })).release();
  });

  test("a double barrier does not count the participants of a nested name", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}table`;
    await using _nested = await new Mutex(client, `${name}/waiters/42`).acquire();
    await assert.rejects(new DoubleBarrier(client, name, { count: 2 }).enter({ timeout: 500 }), /after 500 ms/);
    await (await new DoubleBarrier(client, name, { count: 1 }).enter()).leave({ timeout: "30s" });
  });

  test("a configuration has its own history beside one named after it", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}shop`;
    await client.kv.put(`${name}/history/current`, "{}");
    assert.equal((await new ConfigReleases(client, name).status()).stable, undefined);
  });

  test("a topic does not deliver the messages of a nested name", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}chat`;
    const [topic, nested] = [new Topic(client, name), new Topic(client, `${name}/messages/private`)];
    await using reader = topic.read({ from: "oldest" });
    for (const value of ["first", "second"]) {
      await nested.publish("theirs");
      await topic.publish(value);
      assert.equal((await reader.next()).value?.value, value);
    }
  });
});
