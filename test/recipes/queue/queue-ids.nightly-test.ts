// Tests of item IDs, deduplication and cancellation.
// A custom ID has an index key that follows its item. Generated IDs have none, so that they cost no writes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { openSession, Queue } from "../../../recipes/index.ts";
import { op } from "../../../sdk/index.ts";
import { connectWithFaults } from "../../support/faults.ts";
import { eachTarget, keysBelow } from "../support.ts";
import { assertDelivers, emptyCounts } from "./queue-support.ts";

eachTarget((world) => {
  for (const keyLayout of ["prefix", "go"] as const) {
    test(`an ID is in use in every state of its item, and free afterwards (${keyLayout} layout)`, async () => {
      const client = await world.connect();
      const prefix = world.prefix();
      const queue = new Queue(client, `${prefix}mails`, { keyLayout, retry: { maxAttempts: 2 } });
      const id = "order/7 ü=%-1";
      const assertInUse = async () => assert.deepEqual(await queue.add("again", { id }), { id, isDuplicate: true });
      assert.deepEqual(await queue.add("first", { id }), { id, isDuplicate: false });
      await assertInUse();
      let item = await queue.take();
      assert.deepEqual([item.id, item.value], [id, "first"]);
      await assertInUse();
      await item.release();
      await assertInUse();
      await (await queue.take()).fail("once", { delay: 0 });
      await assertInUse();
      await (await queue.take()).fail("twice");
      await assertInUse();
      assert.deepEqual(await queue.deadLetters.list(), [
        { id, value: "first", priority: 100, failures: 2, reason: "twice" },
      ]);
      assert.equal(await queue.deadLetters.retry(id), true);
      await assertInUse();
      assert.equal(await queue.deadLetters.discard(id), false);
      item = await queue.take();
      await item.done();
      const left = [...(await keysBelow(client, prefix)), ...(await keysBelow(client, `__${prefix}`))];
      assert.deepEqual(
        left.filter((key) => key.includes("order")),
        [],
      );
      assert.equal((await queue.add("second", { id })).isDuplicate, false);
      await assertDelivers(queue, ["second"]);
    });

    test(`cancel removes an item unless it is in flight (${keyLayout} layout)`, async () => {
      const queue = new Queue(await world.connect(), `${world.prefix()}mails`, {
        keyLayout,
        retry: { maxAttempts: 1 },
      });
      for (const isCustom of [true, false]) {
        const add = async (value: string, delay = 0) =>
          (await queue.add(value, { delay, id: isCustom ? value : undefined })).id;
        const [dead, held, ready, delayed] = [await add("a"), await add("b"), await add("c"), await add("d", 1e7)];
        await add("kept");
        await (await queue.take()).fail("no");
        const item = await queue.take();
        assert.equal(item.id, held);
        assert.equal(await queue.cancel(held), "inFlight");
        await item.done();
        assert.equal(await queue.cancel(held), "notFound");
        for (const id of [dead, ready, delayed]) {
          assert.deepEqual([await queue.cancel(id), await queue.cancel(id)], ["canceled", "notFound"]);
        }
        await assertDelivers(queue, ["kept"]);
        assert.deepEqual(await queue.inspect(), emptyCounts);
      }
      assert.equal((await queue.add("c", { id: "c" })).isDuplicate, false);
    });
  }

  test("cancel removes an item whose consumer has crashed, although no consumer has requeued it", async () => {
    const client = await world.connect();
    const session = await openSession(client, { ttl: "60s" });
    const queue = new Queue(client, `${world.prefix()}mails`);
    const ids = [(await queue.add("a")).id, (await queue.add("b", { id: "b" })).id];
    const crashing = new Queue(client, queue.name, { session });
    for (const id of ids) assert.equal((await crashing.take()).id, id);
    await client.lease.revoke(session.id);
    for (const id of ids) assert.equal(await queue.cancel(id), "canceled");
    assert.deepEqual(await queue.inspect(), emptyCounts);
  });

  test("a steady stream of duplicates does not hold up the first of them", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`);
    const ids = Array.from({ length: 8 }, (_, index) => String(index));
    await queue.addAll(ids, { id: (value) => value });
    const adding: Promise<unknown>[] = [];
    const addNext = (): void => {
      const id = ids.shift();
      if (id !== undefined) adding.push(queue.add(id, { id }));
    };
    // Each rejected write is followed by a lookup of the item, during which the next duplicate arrives.
    const keys = client.kv.keys.bind(client.kv);
    client.kv.keys = (...args) => {
      addNext();
      return keys(...args);
    };
    addNext();
    await adding[0];
    assert(ids.length > 0, "the first call returns while duplicates still arrive");
    assert(adding.length > 1);
    ids.length = 0;
    await Promise.all(adding);
  });

  test("concurrent producers add each ID once, in order", async () => {
    const name = `${world.prefix()}mails`;
    const values = Array.from({ length: 70 }, (_, index) => String(index));
    const queues = [new Queue(await world.connect(), name), new Queue(await world.connect(), name)];
    const adding = [...queues, ...queues].map((queue) => queue.addAll(["0", ...values], { id: (value) => value }));
    const added = (await Promise.all(adding)).flat().filter(({ isDuplicate }) => !isDuplicate);
    assert.deepEqual(added.map(({ id }) => id).sort(), [...values].sort());
    const queue = queues[0]!;
    await assertDelivers(queue, values);
  });

  test("a lost response does not make an item a duplicate of itself", async () => {
    await using faulty = await connectWithFaults(world);
    const direct = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(faulty.client, name, { session: { ttl: "60s" } });
    await queue.add("first");
    faulty.faults.holdResponse("KV/Txn").drop();
    assert.equal((await queue.add("a", { id: "a" })).isDuplicate, false);
    assert.deepEqual(await new Queue(direct, name).inspect(), { ...emptyCounts, ready: 2 });
  });

  test("idRetention keeps the ID of an acknowledged item until its lease expires", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { idRetention: "1h" });
    for (const value of ["first", "after the expiry"]) {
      assert.equal((await queue.add(value, { id: "a" })).isDuplicate, false);
      await assertDelivers(queue, [value]);
      assert.equal((await queue.add("again", { id: "a" })).isDuplicate, true);
      assert.equal(await queue.cancel("a"), "notFound");
      await client.lease.revoke((await client.kv.get(`${name}//ids/a`))!.leaseId);
    }
  });

  test("the ID of an item that another client deleted is free", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { keyLayout: "go" });
    await queue.add("first", { id: "a" });
    await client.kv.delete({ prefix: `${name}/` });
    assert.equal(await queue.cancel("a"), "notFound");
    assert.equal((await queue.add("second", { id: "a" })).isDuplicate, false);
    await assertDelivers(queue, ["second"]);
  });

  test("the longest ID can be used, and an invalid ID adds nothing", async () => {
    const queue = new Queue(await world.connect(), `${world.prefix()}mails`);
    for (const id of ["", "x".repeat(257), "\ud800", 7 as never]) {
      await assert.rejects(queue.addAll(["a", "b"], { id: (value) => (value === "a" ? "a" : id) }), /invalid id/);
    }
    await assert.rejects(queue.addAll(["a"], { id: "a" as never }), /expects a function/);
    await queue.add("x".repeat(2 ** 20), { id: "/".repeat(256) });
    await assertDelivers(queue, ["x".repeat(2 ** 20)]);
  });
});

// Uses a dedicated server, because a full store rejects all writes.
eachTarget((world) => {
  test("items with a retained ID can be acknowledged while the store is out of space", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    // The first queue has a retention lease when the alarm is raised, and the second cannot be granted one.
    const first = new Queue(client, name, { idRetention: "1m" });
    const second = new Queue(client, name, { idRetention: "2m" });
    for (const id of ["a", "b", "c"]) await first.add(id, { id });
    await (await first.take()).done();
    const items = [await first.take(), await second.take()];
    const alarm = { memberId: (await client.cluster.list()).members[0]!.id, alarm: "NOSPACE" } as const;
    await client.maintenance.raiseAlarm(alarm);
    try {
      await assert.rejects(items[0]!.done(client.txn().then(op.put(`${name}-result`, "1"))), { code: "NO_SPACE" });
      for (const item of items) {
        const warned = once(process, "warning");
        await item.done();
        assert.match(String(await warned), /failed to retain the ID of item [bc]/);
      }
      assert.deepEqual(await first.inspect(), emptyCounts);
    } finally {
      await client.maintenance.disarmAlarm(alarm);
    }
  });
});

eachTarget((world) => {
  // These are normally exactly-once writes, because a missing item may also have been processed. A full store rejects
  // the idempotency key, so they send only their deletes, and a lost response is an `IndeterminateError`.
  test("items can be discarded and canceled while the store is out of space", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`, { retry: { maxAttempts: 1 } });
    const [first, second, third] = (await queue.addAll(["a", "b", "c"])).map(({ id }) => id);
    await queue.add("d", { priority: 1 });
    for (let count = 0; count < 3; count++) await (await queue.take()).fail("no");
    await queue.pause();
    // Without the marker, the next write would have to create it.
    await client.kv.delete(`${queue.name}//queue`);
    const alarm = { memberId: (await client.cluster.list()).members[0]!.id, alarm: "NOSPACE" } as const;
    await client.maintenance.raiseAlarm(alarm);
    try {
      // This client has no session, and cannot open one.
      const operator = new Queue(await world.connect(), queue.name);
      await assert.rejects(operator.deadLetters.retry(first!), { code: "NO_SPACE" });
      assert.equal(await operator.deadLetters.discard(first!), true);
      assert.equal(await queue.deadLetters.discard(second!), true);
      await assert.rejects(operator.deadLetters.retryAll(), { code: "NO_SPACE" });
      assert.deepEqual([await operator.deadLetters.discardAll(), await operator.resume()], [1, true]);
      assert.deepEqual([await operator.cancel(third!), await operator.cancel(third!)], ["canceled", "notFound"]);
      assert.deepEqual(await operator.inspect(), emptyCounts);
    } finally {
      await client.maintenance.disarmAlarm(alarm);
    }
  });
});
