// Priorities apply among all items that are due, however many there are.
// Due items are not moved to the ready range, because that would write each of them once more.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemRandom } from "../../../lib/random.ts";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { Queue } from "../../../recipes/index.ts";
import { generateId, QueueLayout } from "../../../recipes/queue/layout.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget } from "../support.ts";

/** Stores items that are long due, in the given order. The value of each is `priority/index`. */
async function storeDue(client: Client, name: string, priorities: readonly number[]) {
  const layout = new QueueLayout(name, "prefix", globalClock);
  const values = priorities.map((priority, index) => `${priority}/${index}`);
  const puts = priorities.map((priority, index) => {
    const record = { id: generateId(systemRandom), hasCustomId: false, priority, failures: 0, isSuspect: false };
    return op.put(layout.delayedKey(1000 + index, record), values[index]!);
  });
  for (let at = 0; at < puts.length; at += 100)
    await client
      .txn()
      .then(...puts.slice(at, at + 100))
      .commit();
  return values;
}

async function takeValue(queue: Queue): Promise<string> {
  const item = await queue.take({ timeout: "60s" });
  await item.done();
  return item.value;
}

eachTarget((world) => {
  test("two consumers take a backlog of due items by priority, and then by due time", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}mails`];
    // The most urgent items are the last to become due, and the others are spread over the backlog.
    const priorities = Array.from({ length: 800 }, (_, index) => (index > 795 ? 1 : index % 90 === 7 ? 5 : 100));
    const values = await storeDue(client, name, priorities);
    const first = new Queue(client, name);
    const second = new Queue(await world.connect(), name);
    const seen: string[] = [];
    while (seen.length < 20) seen.push(await takeValue(seen.length % 3 === 0 ? second : first));
    // Other consumers have taken most of what was scanned.
    const { delayedStart } = new QueueLayout(name, "prefix", globalClock);
    await client.kv.delete({ from: delayedStart(1020), to: delayedStart(1740) });
    const left = values.filter((value, index) => index < 20 || index >= 740 || seen.includes(value));
    await using _consumer = first.consume(({ value }) => seen.push(value), { concurrency: 16 });
    await waitFor("all items are delivered", () => seen.length === left.length, 120_000);
    assert.deepEqual(
      seen,
      left.sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10)),
    );
  });

  test("a worker whose items take longer than the idle time does not scan the backlog for each", async (t) => {
    const [client, name] = [await world.connect(), `${world.prefix()}mails`];
    await storeDue(client, name, Array(600).fill(100));
    const queue = new Queue(client, name);
    const reads = t.mock.method(client.kv, "keys");
    const timers = t.mock.method(globalThis, "setTimeout");
    /** Takes an item, lets the idle time pass while it is held, and returns whether the backlog was scanned for it. */
    const scans = async (): Promise<boolean> => {
      reads.mock.resetCalls();
      const item = await queue.take({ timeout: "60s" });
      const idleTimer = timers.mock.calls.findLast(({ arguments: [, ms] }) => ms === 5000)!;
      // Otherwise it would fire a second time, when the queue can no longer cancel it, and stop a later take.
      clearTimeout(idleTimer.result);
      const [onIdle] = idleTimer.arguments;
      onIdle();
      await item.done();
      return reads.mock.calls.some(({ arguments: [, options] }) => options?.limit === 10_000);
    };
    assert(await scans());
    // The start of the watch causes one more scan.
    let rescans = 0;
    for (let count = 0; count < 5; count++) if (await scans()) rescans++;
    assert(rescans <= 1, `${rescans} of 5 items caused a scan`);
  });

  test("an urgent item that is written into a backlog after its scan overtakes it", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}mails`];
    await storeDue(client, name, Array(1100).fill(100));
    const queue = new Queue(client, name);
    // The first searches can precede the start of the watch.
    for (let index = 0; index < 5; index++) assert.equal(await takeValue(queue), `100/${index}`);
    // As from a producer whose clock is behind.
    const record = { id: generateId(systemRandom), hasCustomId: false, priority: 1, failures: 0, isSuspect: false };
    await client.kv.put(new QueueLayout(name, "prefix", globalClock).delayedKey(1900, record), "urgent");
    let taken = 0;
    while ((await takeValue(queue)) !== "urgent") assert(++taken < 200, "the urgent item waits for its turn");
  });
});
