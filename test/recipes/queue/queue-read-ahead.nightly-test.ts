// A consumer reads a backlog ahead, and claims items together with acknowledgements. Neither may change what it delivers.
import assert from "node:assert/strict";
import { mock } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { openSession, Queue } from "../../../recipes/index.ts";
import { WaitDeadline } from "../../../recipes/internal/waiting.ts";
import { Finder } from "../../../recipes/queue/finder.ts";
import { QueueLayout } from "../../../recipes/queue/layout.ts";
import { ReadAhead } from "../../../recipes/queue/read-ahead.ts";
import type { Client } from "../../../sdk/index.ts";
import { searchSeed } from "../../support/seed.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { assertDelivers, emptyCounts } from "./queue-support.ts";

const numbered = (length: number): string[] => Array.from({ length }, (_, index) => String(index));

/** Returns a function that gives the number of transactions since then. */
function countTxns(client: Client): { readonly count: () => number } & Disposable {
  const { mock: calls } = mock.method(Object.getPrototypeOf(client.txn()), "commit");
  return { count: () => calls.callCount(), [Symbol.dispose]: () => calls.restore() };
}

/** Follows the claims of the queue `jobs`, and returns a function that gives their largest number at any revision. */
async function followClaims(client: Client): Promise<() => number> {
  const watch = client.watch({ prefix: "jobs//claims/" });
  await watch.ready;
  let [count, max] = [0, 0];
  void (async () => {
    for await (const { events } of watch) {
      for (const { type } of events) count += type === "put" ? 1 : -1;
      max = Math.max(max, count);
    }
  })();
  return () => max;
}

// Whether workers start in step is a matter of chance, so there are two runs with many.
for (const [concurrency, length, maxTxnsPerItem] of [
  [1, 100, 1.3],
  [40, 1200, 0.4],
  [50, 1500, 0.4],
] as const) {
  simulate(`a backlog takes few transactions, in order and within a concurrency of ${concurrency}`, async (world) => {
    const client = await world.connect();
    const queue = new Queue(client, "jobs");
    await queue.addAll(numbered(length));
    const maxClaims = await followClaims(client);
    const seen: string[] = [];
    using txns = countTxns(client);
    const consumer = queue.consume(({ value }) => void seen.push(value), { concurrency });
    await waitFor("all are delivered", () => seen.length === length);
    await consumer.close();
    assert(txns.count() <= length * maxTxnsPerItem, `${txns.count()} transactions`);
    assert.deepEqual(seen, numbered(length));
    assert(maxClaims() <= concurrency, `${maxClaims()} claims at once`);
    assert.deepEqual(await queue.inspect(), emptyCounts);
  });
}

simulate("each item is the first of a sorted list, whatever handlers add and cancel", async (world) => {
  const random = createRandom(searchSeed());
  const { client, faults } = await world.start();
  const queue = new Queue(await world.connect(), "jobs");
  /** Delayed items are the most urgent, and are due before their handler returns. */
  const model: { readonly id: string; readonly priority: number }[] = [];
  let count = 0;
  const add = async (priority: number, delay = 0): Promise<void> => {
    const id = `item${count++}`;
    await queue.add(id, { id, priority, delay });
    model.splice(model.findLastIndex((item) => item.priority <= priority) + 1, 0, { id, priority });
    await sleep(2 * delay);
  };
  for (let index = 0; index < 250; index++) await add(5 + Math.floor(random.next() * 3));
  const actions = [
    () => add(1 + Math.floor(random.next() * 8)),
    () => add(0, 5),
    () => model.length > 0 && queue.cancel(model.shift()!.id),
  ];
  const [seen, expected]: [string[], unknown[]] = [[], []];
  const consumer = new Queue(client, "jobs").consume(async ({ id }) => {
    seen.push(id);
    expected.push(model.shift()?.id);
    // The order must not depend on a watch, which can lag.
    if (seen.length === 5) void faults.stallStream("Watch/Watch");
    if (random.next() < 0.12) await actions[Math.floor(random.next() * actions.length)]!();
  });
  await waitFor("all are delivered", () => model.length === 0 && consumer.inFlight === 0, 600_000);
  assert.deepEqual(seen, expected);
  assert(seen.length > 200);
});

for (const concurrency of [1, 20]) {
  simulate(
    `lost requests and responses neither lose nor repeat an item, with ${concurrency} workers`,
    async (world) => {
      const random = createRandom(searchSeed());
      const { client, faults } = await world.start();
      const queue = new Queue(client, "jobs");
      const length = 100 + 20 * concurrency;
      await queue.addAll(numbered(length));
      const seen: string[] = [];
      const late: Promise<void>[] = [];
      const loseNext = async (): Promise<void> => {
        const held = random.next() < 0.5 ? faults.holdRequest("KV/Txn") : faults.holdResponse("KV/Txn");
        await held.reached;
        held.drop();
        await sleep(random.next() * 300);
        await held.release();
      };
      const handle = ({ value }: { readonly value: string }): void => {
        if (seen.push(value) % Math.floor(length / 7) === 10) late.push(loseNext());
      };
      const consumer = queue.consume(handle, { concurrency });
      await waitFor("all are delivered", () => seen.length >= length, 600_000);
      await Promise.all([...late, consumer.close()]);
      assert.deepEqual(concurrency === 1 ? seen : seen.toSorted((a, b) => Number(a) - Number(b)), numbered(length));
      assert.deepEqual(await queue.inspect(), emptyCounts);
    },
  );
}

simulate("a late claim of an item that was read ahead does not strand it", async (world) => {
  const { client, faults } = await world.start();
  const [queue, other] = [new Queue(client, "jobs"), new Queue(await world.connect(), "jobs")];
  await other.addAll(numbered(12));
  for (let index = 0; index < 5; index++) await (await queue.take()).done();
  await other.add("urgent", { priority: 1 });
  const held = faults.holdRequest("KV/Txn");
  const taking = queue.take();
  await held.reached;
  held.drop();
  const urgent = await taking;
  assert.equal(urgent.value, "urgent");
  await urgent.done();
  await held.release();
  await assertDelivers(other, numbered(12).slice(5));
});

simulate("closing at any item releases its successor without counting an attempt", async (world) => {
  const queue = new Queue(await world.connect(), "jobs");
  await queue.addAll(numbered(100));
  const seen: string[] = [];
  for (let round = 0; round < 6; round++) {
    const last = seen.length + 6 + round;
    const consumer = queue.consume(({ value, attempt }) => {
      if (seen.push(attempt === 1 ? value : "again") === last) void sleep(round / 2).then(() => consumer.close());
    });
    await waitFor("the consumer is closed", () => consumer.state === "closed");
    assert.equal((await queue.inspect()).claimed, 0);
  }
  assert.deepEqual(seen, numbered(seen.length));
  await assertDelivers(queue, numbered(100).slice(seen.length));
});

simulate("items that were claimed together are redelivered in order after a crash", async (world) => {
  const client = await world.connect();
  const queue = new Queue(client, "jobs");
  await queue.addAll(numbered(130));
  const session = await openSession(client, { ttl: "60s" });
  const tokens: bigint[] = [];
  const consumer = new Queue(client, "jobs", { session }).consume(
    ({ value, token }) => Number(value) >= 100 && new Promise(() => tokens.push(token)),
    { concurrency: 10 },
  );
  consumer.on("warning", () => undefined);
  await waitFor("all workers hang", () => tokens.length === 10);
  const claims = await client.kv.keys({ prefix: "jobs//claims/" });
  const batches = Map.groupBy(claims, ({ createRevision }) => createRevision).values();
  assert(
    batches.some(({ length }) => length >= claims.length / 2),
    "half of the items were claimed together",
  );
  assert.deepEqual(
    tokens,
    [...new Set(tokens)].sort((a, b) => Number(a - b)),
  );
  await client.lease.revoke(session.id);
  await assertDelivers(queue, numbered(130).slice(100));
});

simulate("competing consumers deliver each item once", async (world) => {
  const queue = new Queue(await world.connect(), "jobs");
  await queue.addAll(numbered(600));
  const seen: number[][] = [];
  for (const concurrency of [1, 5, 20]) {
    const own: number[] = [];
    seen.push(own);
    const handle = async ({ value }: { readonly value: string }) => sleep(own.push(Number(value)) % 3);
    new Queue(await world.connect(), "jobs").consume(handle, { concurrency });
  }
  await waitFor("all are delivered", () => seen.flat().length >= 600, 600_000);
  assert.deepEqual(
    seen
      .flat()
      .sort((a, b) => a - b)
      .map(String),
    numbered(600),
  );
});

/** A consumer of a backlog whose workers all wait in their handlers, with the next items read ahead. */
async function holdWorkers(world: Simulation, concurrency: number) {
  const { client, faults } = await world.start();
  const other = new Queue(await world.connect(), "jobs");
  const ids = numbered(200);
  await other.addAll(ids, { id: (value) => value });
  const seen: string[] = [];
  const gates: (() => void)[] = [];
  const handle = async ({ id }: { readonly id: string }): Promise<void> => {
    if (seen.push(id) > 60 && gates.length < concurrency) await new Promise<void>((resolve) => gates.push(resolve));
  };
  const consumer = new Queue(client, "jobs").consume(handle, { concurrency });
  await waitFor("all workers wait", () => gates.length === concurrency);
  const drain = async (count: number): Promise<readonly string[]> => {
    await waitFor("all are delivered", () => seen.length >= count, 600_000);
    await consumer.close();
    assert.deepEqual(await other.inspect(), emptyCounts);
    return seen;
  };
  return { other, faults, ids, gates, drain, next: seen.length };
}

simulate("a canceled item does not let later items overtake those that were claimed with it", async (world) => {
  const { other, ids, gates, drain, next } = await holdWorkers(world, 20);
  assert.equal(await other.cancel(ids[next]!), "canceled");
  for (const open of gates) open();
  assert.deepEqual(await drain(199), ids.toSpliced(next, 1));
});

for (const isLost of [false, true]) {
  simulate(`an urgent item does not reorder others around a ${isLost ? "lost" : "slow"} claim`, async (world) => {
    const { other, faults, ids, gates, drain } = await holdWorkers(world, 2);
    const held = faults.holdRequest("KV/Txn");
    gates[0]!();
    await held.reached;
    gates[1]!();
    await sleep(50);
    await other.add("urgent", { id: "urgent", priority: 1 });
    if (isLost) held.drop();
    else await held.release();
    assert.deepEqual(
      (await drain(201)).filter((id) => id !== "urgent"),
      ids,
    );
  });
}

simulate("an item that is fenced off after a lost claim does not overtake an earlier one", async (world) => {
  const { other, faults, ids, gates, drain, next } = await holdWorkers(world, 2);
  await other.add("urgent", { id: "urgent", priority: 1 });
  const slow = faults.holdRequest("KV/Txn");
  gates[0]!();
  await slow.reached;
  const lost = faults.holdRequest("KV/Txn");
  gates[1]!();
  await lost.reached;
  lost.drop();
  await slow.release();
  assert.deepEqual(await drain(201), ids.toSpliced(next, 0, "urgent"));
});

simulate("many workers get each priority in order, whatever is added, canceled, delayed and lost", async (world) => {
  const random = createRandom(searchSeed());
  const { client, faults } = await world.start();
  const other = new Queue(await world.connect(), "jobs");
  const ids = numbered(500);
  await other.addAll(ids, { id: (value) => value });
  const maxClaims = await followClaims(client);
  const [seen, urgent, canceled]: [string[], string[], string[]] = [[], [], []];
  const actions = [
    async () => {
      const id = String(seen.length - urgent.length + Math.floor(random.next() * 40));
      if ((await other.cancel(id)) === "canceled") canceled.push(id);
    },
    async () => urgent.push((await other.add("urgent", { priority: 1 })).id),
    async () => {
      const held = faults.holdRequest("KV/Txn");
      await held.reached;
      if (random.next() < 0.5) held.drop();
      await sleep(random.next() * 30);
      await held.release();
    },
  ];
  const handle = async ({ id }: { readonly id: string }): Promise<void> => {
    seen.push(id);
    await sleep(Math.floor(random.next() * 3));
  };
  const consumer = new Queue(client, "jobs").consume(handle, { concurrency: 24 });
  while (seen.length < 400) {
    await sleep(random.next() * 20);
    await Promise.all(actions.filter(() => random.next() < 0.4).map((act) => act()));
  }
  const count = ids.length + urgent.length - canceled.length;
  await waitFor("all are delivered", () => seen.length >= count, 600_000);
  await consumer.close();
  const expected = [urgent, ids.filter((id) => !canceled.includes(id))];
  assert.deepEqual([seen.filter((id) => urgent.includes(id)), seen.filter((id) => !urgent.includes(id))], expected);
  assert(maxClaims() <= 24, `${maxClaims()} claims at once`);
  assert.deepEqual(await other.inspect(), emptyCounts);
});

simulate("a page in which an item precedes a claim in flight is not used", async (world) => {
  const client = await world.connect();
  const queue = new Queue(client, "jobs");
  await queue.addAll(numbered(40));
  const [layout, finder] = [new QueueLayout("jobs", "prefix", client.clock), new Finder(client)];
  using deadline = new WaitDeadline(client, "the test", {});
  const search = (count: number) => finder.find({ layout, count, dueCount: 1, includeSuspects: true, deadline });
  const readAhead = new ReadAhead(client.clock);
  for (const candidate of (await search(4)).candidates) readAhead.onClaimEnd(candidate, true);
  await readAhead.refill(layout, search);
  assert(readAhead.next());
  await queue.add("urgent", { priority: 1 });
  await readAhead.refill(layout, search);
  // A claim from this page would succeed, and make the failed one before it count as next.
  assert.equal(readAhead.next(), undefined);
});
