// Creating a recipe object per request must not leak leases or keys.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Barrier, Counter, Mutex, Queue, runOnce, SharedValue, Topic } from "../../recipes/index.ts";
import { delayWrite } from "../support/faults.ts";
import { simulate } from "../support/simulation.ts";
import { waitFor } from "../support/wait.ts";
import { countCalls, eachTarget, keysBelow } from "./support.ts";

const uses = 20;

eachTarget(
  (world) => {
    test("recipe objects share sessions and topic leases", async () => {
      const client = await world.connect();
      const name = world.prefix();
      const session = { ttl: "20s" } as const;
      const each: { readonly [what: string]: (index: number) => Promise<unknown> } = {
        mutex: (index) => new Mutex(client, `${name}lock-${index}`, { session }).runExclusive(() => undefined),
        barrier: (index) => new Barrier(client, `${name}barrier-${index}`).hold({ session }),
        once: (index) => runOnce(client, `${name}once-${index}`, () => undefined, { session }),
        topic: (index) => new Topic(client, `${name}topic-${index}`).publish("news"),
        queue: (index) => new Queue(client, `${name}queue-${index}`, { session }).add("work"),
      };
      const before = (await client.lease.list()).length;
      for (const use of Object.values(each)) for (let index = 0; index < uses; index++) await use(index);
      // One session, and one lease for the messages.
      assert.equal((await client.lease.list()).length - before, 2);
    });

    test("concurrent objects with one name share their writes instead of conflicting", async () => {
      const client = await world.connect();
      const name = world.prefix();
      const uses: { readonly [kind: string]: () => Promise<unknown> } = {
        counter: () => new Counter(client, `${name}counter`).add(),
        queue: () => new Queue(client, `${name}queue`).add("work"),
      };
      for (const [kind, use] of Object.entries(uses)) {
        await use();
        const calls = await countCalls(world.server.endpoint, () => Promise.all(Array.from({ length: 100 }, use)));
        assert(calls < 20, `${kind}: ${calls} calls`);
      }
      assert.equal(await new Counter(client, `${name}counter`).get(), 101n);
      assert.equal((await new Queue(client, `${name}queue`).inspect()).ready, 101);
    });
  },
  { isAlone: true },
);

simulate("idempotency keys are reused and deleted when idle", async (world) => {
  const client = await world.connect();
  const name = "test/";
  const useByPrefix = {
    [`${name}a/`]: () => new Counter(client, `${name}a`).add(),
    [`${name}b/`]: (index: number) => new SharedValue(client, `${name}b`).set(String(index)),
    [`${name}c//writers`]: () => new Queue(client, `${name}c`).add("x"),
  };
  for (const [prefix, use] of Object.entries(useByPrefix)) {
    for (let index = 0; index < uses; index++) await use(index);
    // Count at the revision of the last write, because the key is deleted a few seconds later.
    assert.equal(await client.kv.count({ prefix }, { revision: client.revision }), 1, prefix);
  }
  for (const prefix of Object.keys(useByPrefix))
    await waitFor(`the key under ${prefix} is deleted`, async () => (await client.kv.count({ prefix })) === 0);
  assert.equal(await new Counter(client, `${name}a`).add(), BigInt(uses) + 1n);
});

simulate("an idempotency key is kept while a delayed request may arrive", async (world) => {
  const { client, faults } = await world.start();
  const direct = await world.connect();
  const name = "test/";
  const session = { ttl: "60s" } as const;
  const add = (queue: string) => new Queue(client, name + queue, { session }).add("mail", { delay: 1 });
  // Select the layout beforehand, under another session, so that the request that gets delayed is the write.
  const queue = new Queue(direct, `${name}a`);
  await new Queue(client, `${name}a`, { session: { ttl: "61s" } }).add("first");
  await (await queue.take()).done();
  // Open the session beforehand too.
  await add("other");
  const late = delayWrite(faults);
  await add("a");
  await add("b");
  await waitFor("others are gone", async () => (await keysBelow(direct, `${name}b//writers`)).length === 0);
  await (await queue.take()).done();
  await late.release();
  assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 });
});
