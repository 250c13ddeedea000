// Tests of queue ordering and delivery, with lost responses and crashed consumers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { OwnershipLostError, openSession, Queue, type QueueItem } from "../../../recipes/index.ts";
import {
  type CallOptions,
  type Client,
  ClosedError,
  CodecError,
  compare,
  jsonCodec,
  op,
  QuorateError,
  TimeoutError,
} from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { connectWithFaults, delayWrite } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, isSettled, keysBelow } from "../support.ts";
import { assertDelivers } from "./queue-support.ts";

eachTarget((world) => {
  test("done() is unconfirmed if its request is lost and the lease is then revoked", async () => {
    await using faulty = await connectWithFaults(world);
    const session = await openSession(faulty.client, { ttl: "300s" });
    const queue = new Queue(faulty.client, `${world.prefix()}jobs`, { session });
    await queue.add("a");
    const item = await queue.take();
    const held = faulty.faults.holdRequest("KV/Txn");
    const error = rejection(item.done());
    await held.reached;
    await (await world.connect()).lease.revoke(session.id);
    held.drop();
    assert.match(String(await error), /IndeterminateError.*session lost/);
  });

  test("take() has an unknown outcome if it is aborted while its claim is unconfirmed", async () => {
    await using faulty = await connectWithFaults(world);
    const queue = new Queue(faulty.client, `${world.prefix()}jobs`);
    await queue.addAll(["a", "b"]);
    await (await queue.take()).done();
    const giveUp = new AbortController();
    const held = faulty.faults.holdResponse("KV/Txn");
    const taking = queue.take({ signal: giveUp.signal });
    await held.reached;
    giveUp.abort();
    await assert.rejects(taking, { code: "ABORTED", outcome: "unknown" });
    await held.release();
    assert.equal((await queue.take()).value, "b");
  });

  test("items come in the order in which they were added, lower priorities first, delayed ones when they are due", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name);
    await queue.addAll(["a", "b", "c"]);
    await queue.add("urgent", { priority: 1 });
    await queue.add("later", { priority: 0, delay: 300 });
    const { ready, delayed, ...others } = await queue.inspect();
    // The delayed item counts as ready once it is due.
    assert.deepEqual([ready + delayed, delayed <= 1, others], [5, true, { claimed: 0, deadLetters: 0 }]);
    const taken: string[] = [];
    const items: QueueItem[] = [];
    for (let i = 0; i < 4; i++) {
      const item = await queue.take({ timeout: "30s" });
      // On a slow machine the delayed one may be due by now, and then it is first.
      if (item.value !== "later") taken.push(item.value);
      items.push(item);
    }
    if (items.every(({ value }) => value !== "later")) {
      const late = await queue.take({ timeout: "30s" });
      assert.equal(late.value, "later");
      await late.done();
    } else items.push(await queue.take({ timeout: "30s" }));
    assert.deepEqual(taken.slice(0, 3), ["urgent", "a", "b"]);
    assert.equal((await queue.inspect()).claimed, items.length);
    for (const item of items) await item.done();
    assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 });
    assert((await rejection(queue.take({ timeout: 50 }))) instanceof TimeoutError);
  });

  test("items with one delay are delivered in FIFO order", async () => {
    const queue = new Queue(await world.connect(), `${world.prefix()}mails`);
    const values = ["1", "2", "3", "4", "5", "6", "7", "8"];
    await queue.addAll(values, { delay: 20 });
    await Promise.all(values.map((value) => queue.add(value, { delay: 20 })));
    const taken: QueueItem[] = [];
    while (taken.length < 2 * values.length) taken.push(await queue.take());
    assert.deepEqual(
      taken.map(({ value }) => value),
      [...values, ...values],
    );
    for (const item of taken) await item.release();
    await assertDelivers(queue, [...values, ...values]);
  });

  test("producers with stale sequence numbers keep the FIFO order", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const one = new Queue(client, name);
    await one.add("a");
    await new Queue(client, name).addAll(["b", "c", "d"]);
    for (let count = 0; count < 3; count++) await (await one.take()).done();
    await one.add("e");
    await one.add("f", { delay: 0 });
    await assertDelivers(one, ["d", "e", "f"]);
  });

  test("calls that time out during an outage report their outcome and can be repeated", async () => {
    await using proxied = await connectThroughProxy(world);
    const { client, proxy } = proxied;
    const queue = new Queue(client, `${world.prefix()}mails`, { session: { ttl: "120s" } });
    await queue.add("a");
    const item = await queue.take();
    proxy.blackhole("toClient");
    const stop = new AbortController();
    const unconfirmed = assert.rejects(item.done({ signal: stop.signal }), { code: "ABORTED", outcome: "unknown" });
    const direct = new Queue(await world.connect(), queue.name);
    await waitFor("the acknowledgment is applied", async () => (await direct.inspect()).claimed === 0);
    stop.abort();
    await unconfirmed;
    proxy.heal();
    await item.done();

    await queue.add("b");
    const held = await queue.take();
    await proxy.refuse();
    await waitFor("the client is disconnected", () => client.inspect().state !== "connected");
    const calls = [
      (options: CallOptions) => queue.add("never", options),
      (options: CallOptions) => held.done(options),
      (options: CallOptions) => held.done(client.txn(), options),
      (options: CallOptions) => held.fail("no", options),
      (options: CallOptions) => held.release(options),
    ];
    for (const call of calls) {
      await assert.rejects(call({ timeout: 20 }), { code: "TIMEOUT", outcome: "notApplied" });
      await assert.rejects(call({ signal: AbortSignal.timeout(20) }), { name: "AbortError" });
    }
    const pending = queue.add("c", { timeout: "120s" });
    await proxy.accept();
    await Promise.all([pending, held.done({ timeout: "120s" })]);
    await assertDelivers(queue, ["c"]);
  });

  test("ready items use the layout of Go's priority queue", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { keyLayout: "go" });
    await queue.addAll(["a", "b"], { priority: 7 });
    assert.deepEqual(await keysBelow(client, `${name}/`), [
      `${name}/00007/0000000000000000`,
      `${name}/00007/0000000000000001`,
    ]);
    assert.deepEqual(await keysBelow(client, `__${name}/0`), [`__${name}/00007`]);
    await client
      .txn()
      .then(op.put(`__${name}/00007`, ""), op.put(`${name}/00007/0000000000000002`, "theirs"))
      .commit();
    await queue.add("c", { priority: 7 });
    const values: string[] = [];
    for (let i = 0; i < 4; i++) {
      const item = await queue.take();
      values.push(item.value);
      await item.done();
    }
    assert.deepEqual(values, ["a", "b", "theirs", "c"]);
  });

  test("many consumers share the items: each is done once, and none is left", async () => {
    const clients = [await world.connect(), await world.connect(), await world.connect()];
    const name = `${world.prefix()}numbers`;
    const done: string[] = [];
    const queues = clients.map((client) => new Queue(client, name));
    const consumers = queues.map((queue) => queue.consume((item) => done.push(item.value), { concurrency: 3 }));
    const expected = Array.from({ length: 120 }, (_, index) => String(index));
    await Promise.all(expected.map((value, index) => queues[index % queues.length]!.add(value)));
    // The timeout applies to each item, because the total time depends on the load of the machine.
    for (let count = 1; count <= expected.length; count++)
      await waitFor(`${count} items are done`, () => done.length >= count);
    await Promise.all(consumers.map((consumer) => consumer.close()));
    assert.deepEqual([...done].sort(), [...expected].sort());
    assert.deepEqual(await queues[0]!.inspect(), { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 });
  });

  test("a failing item is redelivered, then dead-lettered, and can be retried or discarded", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { retry: { maxAttempts: 3, backoff: 10 } });
    await queue.addAll(["bad", "good"]);
    const attempts: number[] = [];
    let isMended = false;
    const consumer = queue.consume(({ value, attempt }) => {
      if (value === "good") return;
      attempts.push(attempt);
      if (!isMended) throw new Error("no such address");
    });
    const failures: unknown[] = [];
    consumer.on("failure", (error) => failures.push(error));
    await waitFor("it is put aside", async () => (await queue.inspect()).deadLetters === 1);
    assert.deepEqual(attempts, [1, 2, 3]);
    const [poison] = await queue.deadLetters.list();
    assert.deepEqual([poison?.value, poison?.failures, poison?.reason], ["bad", 3, "Error: no such address"]);
    isMended = true;
    assert.equal(await queue.deadLetters.retry(poison!.id), true);
    await waitFor("it was tried again", () => attempts.length === 4);
    await consumer.close();
    assert.equal(attempts[3], 1);
    assert.equal(await queue.deadLetters.discard(poison!.id), false);
    assert.equal(failures.length, 3);
    assert.deepEqual(await keysBelow(client, `${name}//reasons/`), []);
  });

  test("done() commits atomically, and a failed condition leaves the item claimed", async () => {
    await using faulty = await connectWithFaults(world);
    const { client } = faulty;
    const prefix = world.prefix();
    const queue = new Queue(client, `${prefix}mails`, { session: { ttl: "60s" } });
    await queue.add("a");
    const item = await queue.take();
    const refused = item.done(
      client
        .txn()
        .if(compare(`${prefix}absent`).exists())
        .then(op.put(`${prefix}x`, "1")),
    );
    const error = await rejection(refused);
    assert(error instanceof QuorateError && error.code === "CONFLICT");
    // Drop the response: the transaction must be applied once.
    faulty.faults.holdResponse("KV/Txn").drop();
    await item.done(client.txn().then(op.put(`${prefix}x`, "2")));
    assert.equal((await client.kv.get(`${prefix}x`))?.version, 1n);
    await assert.rejects(item.done(), /already settled/);
  });

  test("done() rejects writes in else(), unless they are nested", async () => {
    await using faulty = await connectWithFaults(world);
    const { client } = faulty;
    const key = `${world.prefix()}x`;
    const queue = new Queue(client, `${world.prefix()}mails`, { session: { ttl: "60s" } });
    await queue.add("a");
    const item = await queue.take();
    const txn = client.txn().if(compare(key).exists()).else(op.put(key, "else"));
    await assert.rejects(item.done(txn), /does not accept writes in else/);
    assert.equal(await client.kv.get(key), undefined);
    await item.done(client.txn().then(txn.asOp()));
    assert.equal((await client.kv.get(key))?.value, "else");
  });

  test("adding and taking with lost answers neither loses nor doubles an item", async () => {
    await using faulty = await connectWithFaults(world);
    const queue = new Queue(faulty.client, `${world.prefix()}mails`, { session: { ttl: "60s" } });
    await queue.add("first");
    for (const value of ["a", "b", "c"]) {
      faulty.faults.holdResponse("KV/Txn").drop();
      await queue.add(value);
    }
    assert.equal((await queue.inspect()).ready, 4);
    const values: string[] = [];
    for (let i = 0; i < 4; i++) {
      faulty.faults.holdResponse("KV/Txn").drop();
      const item = await queue.take({ timeout: "60s" });
      values.push(item.value);
      await item.done();
    }
    assert.deepEqual(values, ["first", "a", "b", "c"]);
    assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 });
  });

  test("a delayed add does not duplicate an item that was already processed", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const direct = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { session: { ttl: "60s" } });
    await queue.add("first", { delay: "1h" });
    const late = delayWrite(faults);
    await queue.add("second", { delay: 1 });
    await (await queue.take()).done();
    await late.release();
    assert.deepEqual(await new Queue(direct, name).inspect(), { ready: 0, delayed: 1, claimed: 0, deadLetters: 0 });
  });

  test("an invalid value is rejected on add and dead-lettered on take", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const codec = jsonCodec(z.object({ to: z.string() }));
    const queue = new Queue(client, name, { codec, decodeTimeout: 0 });
    await client.kv.put(`${name}/00100/0000000000000000`, "not json");
    const taking = queue.take({ timeout: "30s" });
    await waitFor("it is put aside", async () => (await queue.inspect()).deadLetters === 1);
    await queue.add({ to: "somebody" });
    const item = await taking;
    assert.equal(item.value.to, "somebody");
    const [poison] = await queue.deadLetters.list();
    assert.equal(poison?.value, undefined);
    assert.match(poison?.reason ?? "", /JSON/);
    assert.equal(await queue.deadLetters.discard(poison!.id), true);
    await item.release();
    const again = await queue.take();
    assert.deepEqual([again.id, again.attempt], [item.id, 1]);
    await again.done();
    const numbers = new Queue(client, `${name}2`, { codec: jsonCodec() });
    assert((await rejection(numbers.add(undefined))) instanceof CodecError);
  });

  test("a rejected settle keeps the claim, and an unclaimable item does not block the queue", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { retry: { maxAttempts: 1 } });
    await queue.add("a");
    const item = await queue.take();
    const tooMany = Array.from({ length: 200 }, (_, index) => op.put(`${name}-x/${index}`, ""));
    await assert.rejects(item.done(client.txn().then(...tooMany)), /too many/);
    assert.equal(item.isSettled, false);
    await assert.rejects(item.fail("late", { delay: Number.NaN }), /invalid delay/);
    await assert.rejects(item.fail("late", { delayMs: 1 } as never), /did you mean "delay"/);
    await item.fail("cannot be done");
    assert.equal((await queue.inspect()).deadLetters, 1);
    const other = new Queue(client, `${name}/of-others`);
    await other.add("theirs");
    assert((await rejection(queue.take({ timeout: 100 }))) instanceof TimeoutError);
    await (await other.take()).done();
  });

  test("an item of the maximum size can be processed, and a larger one is rejected", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`, { retry: { backoff: 0 } });
    const largest = "x".repeat(2 ** 20);
    await assert.rejects(queue.add(`${largest}x`), /got 1048577; store the payload elsewhere/);
    await queue.add(largest);
    await (await queue.take()).fail(new Error("y".repeat(2 ** 20)));
    const again = await queue.take();
    assert.deepEqual([again.value.length, again.attempt], [largest.length, 2]);
    await again.done();
  });

  test("closing the client ends take() and consumers", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`);
    const troubles: unknown[] = [];
    const consumer = queue.consume(() => undefined).on("warning", (error) => troubles.push(error));
    const waiting = rejection(queue.take());
    await queue.inspect();
    await client.close();
    assert((await waiting) instanceof ClosedError);
    await consumer.close();
    assert.deepEqual(troubles, []);
  });

  test("closing the client while the layout marker is written rejects take() with ClosedError", async () => {
    const client: Client = await world.connect({
      middleware: [
        async function* (call, options) {
          const { success = [] } = call.request as { success?: { request?: { $case: string } }[] };
          if (success.some(({ request }) => request?.$case === "requestPut"))
            void client.close({ revokeLeases: false });
          return yield* call.next(call.request, options);
        },
      ],
    });
    await assert.rejects(new Queue(client, `${world.prefix()}mails`).take(), ClosedError);
  });

  test("an available item is taken with timeout 0, and waiting survives a lost session", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { session: { ttl: "59s" } });
    await queue.add("a");
    const item = await queue.take({ timeout: 0 });
    const waiting = queue.take({ timeout: "60s" });
    await waitFor("it waits", () => client.inspect().watches.length >= 3);
    await client.lease.revoke((await client.kv.list({ prefix: `${name}//claims/` })).items[0]!.leaseId);
    const again = await waiting;
    assert.deepEqual([again.id, again.attempt], [item.id, 2]);
    await again.done();
    await waitFor("an idle queue closes its watches", () => client.inspect().watches.length === 0);
    await queue.add("b");
    await (await queue.take()).done();
  });

  test("an item is redelivered whatever value the handler throws", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`, { retry: { backoff: 0 } });
    await queue.add("a");
    const failures: unknown[] = [];
    await using consumer = queue.consume(({ attempt }) => {
      if (attempt === 1) throw Object.create(null);
    });
    consumer.on("failure", (error) => failures.push(error));
    await waitFor("it is done", async () => Object.values(await queue.inspect()).every((count) => count === 0));
    assert.equal(failures.length, 1);
  });
});

simulate("a partitioned consumer's items are redelivered, and its late acknowledgment is rejected", async (world) => {
  const [mine, other] = [await world.connect(), await world.connect()];
  const prefix = "test/";
  const session = await openSession(mine, { ttl: "60s" });
  const dying = new Queue(mine, `${prefix}mails`, { session });
  const living = new Queue(other, `${prefix}mails`);
  await dying.add("a");
  const item = await dying.take();
  const waiting = living.take({ timeout: "60s" });
  await sleep(50);
  assert(!(await isSettled(waiting)));
  await other.lease.revoke(session.id);
  const again = await waiting;
  assert.deepEqual([again.value, again.id, again.attempt], ["a", item.id, 2]);
  assert(again.token > item.token);
  const late = item.done(mine.txn().then(op.put(`${prefix}result`, "late")));
  assert((await rejection(late)) instanceof OwnershipLostError);
  await again.done(other.txn().then(op.put(`${prefix}result`, "good")));
  assert.equal((await other.kv.get(`${prefix}result`))?.value, "good");
});

simulate("take() claims nothing after it was aborted during one of its reads", async (world) => {
  const direct = await world.connect();
  // It reads the abandoned items, and then the next ones.
  for (const earlierReads of [0, 1]) {
    const { client, faults } = await world.start();
    const queue = new Queue(client, `jobs-${earlierReads}`);
    await queue.add("a");
    const reads = Array.from({ length: earlierReads + 1 }, () => faults.holdResponse("KV/Txn (read)"));
    const giveUp = new AbortController();
    const taking = queue.take({ signal: giveUp.signal });
    const last = reads.pop()!;
    for (const read of reads) await read.reached.then(read.release);
    await last.reached;
    const before = await direct.kv.keys({ prefix: queue.name });
    giveUp.abort();
    await assert.rejects(taking, { code: "ABORTED", outcome: "notApplied" });
    await last.release();
    await sleep(1000);
    assert.deepEqual(await direct.kv.keys({ prefix: queue.name }), before);
  }
});
