// Tests of consumers: closing, and the isolation of items that may have crashed a process.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { OwnershipLostError, openSession, Queue, type QueueItem } from "../../../recipes/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, isSettled } from "../support.ts";
import { assertDelivers, crash, emptyCounts } from "./queue-support.ts";

/** A handler whose calls run until the test finishes them. */
class Handlers {
  readonly running = new Map<string, { readonly item: QueueItem; readonly finish: () => void }>();

  readonly handle = (item: QueueItem): Promise<void> =>
    new Promise<void>((finish) => this.running.set(item.value, { item, finish })).then(() => {
      this.running.delete(item.value);
    });

  waitFor = (...values: readonly string[]): Promise<void> =>
    waitFor(`exactly ${values} run`, () => String([...this.running.keys()].sort()) === String(values));

  finish = (value: string): void => this.running.get(value)!.finish();
}

eachTarget((world) => {
  test("close stops taking items and waits for the handlers in flight", async () => {
    const queue = new Queue(await world.connect(), `${world.prefix()}mails`);
    await queue.addAll(["a", "b", "c"]);
    const handlers = new Handlers();
    const consumer = queue.consume(handlers.handle, { concurrency: 2, gracePeriod: "10m" });
    await handlers.waitFor("a", "b");
    const closing = consumer.close();
    handlers.finish("a");
    await waitFor("the first item is done", async () => (await queue.inspect()).claimed === 1);
    assert.equal(await isSettled(closing), false);
    handlers.finish("b");
    await closing;
    assert.deepEqual(await queue.inspect(), { ...emptyCounts, ready: 1 });
  });

  test("a bounded close releases unfinished items without counting an attempt", async () => {
    const queue = new Queue(await world.connect(), `${world.prefix()}mails`, { retry: { maxAttempts: 1 } });
    for (const options of [{ timeout: 1 }, { signal: AbortSignal.abort() }]) {
      await queue.addAll(["ignores its signal", "throws"]);
      const signals: AbortSignal[] = [];
      const consumer = queue.consume(
        async ({ value, signal }) => {
          signals.push(signal);
          await once(signal, "abort");
          if (value === "throws") throw signal.reason;
          await new Promise(() => undefined);
        },
        { concurrency: 2 },
      );
      const events: unknown[] = [];
      consumer.on("failure", (error) => events.push(error)).on("warning", (error) => events.push(error));
      await waitFor("both handlers run", () => signals.length === 2);
      await consumer.close(options);
      await consumer.close();
      assert(signals.every(({ aborted }) => aborted));
      assert.match(events.join("\n"), /^ClosedError: .*releasing the unfinished items [^\n]*$/);
      for (const value of ["ignores its signal", "throws"]) {
        const item = await queue.take();
        assert.deepEqual([item.value, item.attempt], [value, 1]);
        await item.done();
      }
    }
  });

  test("close waits for the release of an item that was being claimed", async () => {
    await using proxied = await connectThroughProxy(world);
    const name = `${world.prefix()}mails`;
    const direct = new Queue(await world.connect(), name);
    const stop = new AbortController();
    const seen: string[] = [];
    const consumer = new Queue(proxied.client, name).consume(({ value }) => seen.push(value), { signal: stop.signal });
    await waitFor("the consumer watches", () => proxied.client.inspect().watches.length > 0);
    proxied.proxy.delay(200, "toClient");
    await direct.add("a");
    await waitFor("the item is claimed", async () => seen.length > 0 || (await direct.inspect()).claimed === 1);
    stop.abort();
    await consumer.close();
    await proxied.client.close();
    // On a slow machine the claim's response arrives first, and the item is processed.
    assert.deepEqual(await direct.inspect(), { ...emptyCounts, ready: 1 - seen.length });
  });

  test("an item is redelivered if its handler lost an unrelated lock", async () => {
    const queue = new Queue(await world.connect(), `${world.prefix()}mails`, { retry: { backoff: 0 } });
    await queue.add("a");
    const attempts: number[] = [];
    await using consumer = queue.consume(({ attempt }) => {
      attempts.push(attempt);
      if (attempt === 1) throw new OwnershipLostError("lock", "other", 1n, "deleted");
    });
    consumer.on("failure", () => undefined);
    await waitFor("the item is redelivered", () => attempts.length === 2);
  });

  test("an item can fail with a reason that is truncated within a surrogate pair", async () => {
    const queue = new Queue(await world.connect(), `${world.prefix()}mails`, { retry: { maxAttempts: 1 } });
    await queue.add("a");
    const start = "x".repeat(999);
    await (await queue.take()).fail(`${start}\u{1f600}`);
    assert.equal((await queue.deadLetters.list())[0]?.reason, `${start}\ufffd`);
  });

  test("after an absence, the items of expired sessions are delivered first and in order", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`);
    const values = ["1", "2", "3", "4", "5"];
    await queue.addAll(values);
    await crash(client, queue.name, values.length - 1);
    await assertDelivers(queue, values);
  });
});

simulate("suspects run one at a time, across queues", async (world) => {
  const client = await world.connect();
  const [name, otherName] = ["mails", "sms"];
  const queue = new Queue(client, name, { retry: { maxAttempts: 1 } });
  const other = new Queue(client, otherName, { retry: { maxAttempts: 1 } });
  const handlers = new Handlers();
  const session = await openSession(client, { ttl: "60s" });
  await queue.addAll(["suspect 1", "suspect 2", "running"]);
  const crashing = new Queue(client, name, { session });
  for (let count = 0; count < 2; count++) await crashing.take();
  queue.consume(handlers.handle, { concurrency: 4, gracePeriod: 0 });
  await handlers.waitFor("running");
  await client.lease.revoke(session.id);
  await waitFor("both are requeued", async () => (await queue.inspect()).ready === 2);
  await queue.add("next");
  await handlers.waitFor("next", "running", "suspect 1");
  for (const value of ["next", "running"]) handlers.finish(value);

  await other.addAll(["other suspect", "other"]);
  await crash(await world.connect(), otherName, 1);
  other.consume(handlers.handle, { concurrency: 4, gracePeriod: 0 });
  await handlers.waitFor("other", "suspect 1");
  handlers.finish("other");
  const suspects = new Set(["suspect 1", "suspect 2", "other suspect"]);
  while (suspects.size > 0) {
    await sleep(1000);
    const [value = "", ...more] = handlers.running.keys();
    assert.deepEqual([suspects.delete(value), more], [true, []]);
    handlers.finish(value);
  }
  await handlers.waitFor();
});
