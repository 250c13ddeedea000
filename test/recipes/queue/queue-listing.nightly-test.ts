// Compares the pages, searches and counts of a queue with a model, and clears its dead letters.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { listQueues, Queue, type QueueEntry, type QueueListOptions } from "../../../recipes/index.ts";
import { jsonCodec, op } from "../../../sdk/index.ts";
import { eachTarget } from "../../sdk/harness.ts";
import { searchSeed } from "../../support/seed.ts";
import { waitFor } from "../../support/wait.ts";
import { assertDelivers, emptyCounts } from "./queue-support.ts";

const states = ["running", "ready", "delayed", "dead"] as const;

async function listAll(queue: Queue, options: QueueListOptions): Promise<readonly QueueEntry[]> {
  const all: QueueEntry[] = [];
  for (let after: string | undefined; ;) {
    const { items, next } = await queue.list({ ...options, after });
    assert(items.length <= (options.limit ?? 100));
    all.push(...items);
    if (next === undefined) return all;
    after = next;
  }
}

/** Fills a queue, and returns the ID, state, value and reason of each item. */
async function fill(queue: Queue, random: ReturnType<typeof createRandom>) {
  const model: Pick<QueueEntry, "id" | "state" | "value" | "reason">[] = [];
  const fates = ["running", "dead", "retried", "postponed", "delayed"] as const;
  for (let index = 0; index < 70; index++) {
    const fate = index < 50 ? fates[random.below(fates.length)]! : "ready";
    const value = `value ${index} é`;
    const options = { id: random.below(2) === 0 ? `-a/b ${index}` : undefined, priority: random.below(3) };
    const { id } = await queue.add(value, { ...options, delay: fate === "delayed" ? "1h" : 0 });
    const reason = fate === "dead" || fate === "postponed" ? `error ${index}` : undefined;
    const state = fate === "retried" ? "ready" : fate === "postponed" ? "delayed" : fate;
    model.push({ id, state, value, reason });
    if (fate === "ready" || fate === "delayed") continue;
    const item = await queue.take();
    if (fate === "postponed") await item.fail(reason, { delay: "1h" });
    else if (fate !== "running") await item.deadLetter(reason ?? "to be retried");
  }
  for (const { id, state } of model) if (state === "ready") await queue.deadLetters.retry(id);
  return model;
}

eachTarget((world) => {
  for (const keyLayout of ["prefix", "go"] as const)
    test(`pages, searches and counts agree with a model in the ${keyLayout} layout`, async () => {
      const random = createRandom(searchSeed());
      const client = await world.connect();
      const prefix = world.prefix();
      const queue = new Queue(client, `${prefix}jobs`, { keyLayout });
      const model = await fill(queue, random);
      const countOf = (state: string): number => model.filter((item) => item.state === state).length;
      const [claimed, ready, delayed, deadLetters] = states.map(countOf);
      await queue.pause();
      const { queues } = await listQueues(client, { startsWith: prefix });
      const pause = await queue.getPause();
      assert.deepEqual(queues, [{ name: queue.name, ready, delayed, claimed, deadLetters, pause }]);
      // Its keys are within the range of the ready items.
      await new Queue(client, `${queue.name}/0`).addAll(Array(30).fill("nested"));
      const toText = ({ id, state, value, reason }: (typeof model)[number]): string =>
        `${id} ${state} ${value} ${reason}`;
      for (let round = 0; round < 30; round++) {
        const state = [undefined, ...states][random.below(5)];
        const match = ["", "", "é", "value 1", "error", "a/b 2", "nothing"][random.below(7)]!;
        const listed = await listAll(queue, { state, match, limit: 1 + random.below(30) });
        const expected = model.filter(
          (item) =>
            (state ?? item.state) === item.state &&
            [item.id, item.value, item.reason].some((text) => text?.includes(match)),
        );
        assert.deepEqual(listed.map(toText).sort(), expected.map(toText).sort(), `${state} ${match}`);
      }
      for (const entry of await listAll(queue, {})) {
        assert.deepEqual(await queue.get(entry.id), entry);
        assert.equal(entry.failedAt !== undefined, entry.state === "dead");
        assert.equal(entry.dueAt !== undefined, entry.state === "delayed");
        assert.equal(entry.worker?.pid, entry.state === "running" ? process.pid : undefined);
      }
      assert.equal(await queue.get("unknown"), undefined);
    });

  test("a search reads a bounded number of items per call, and its cursor continues", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}jobs`);
    await queue.addAll([...Array(10_000).fill("hay"), "needle"]);
    const { items, next } = await queue.list({ match: "needle" });
    assert.deepEqual(items, []);
    assert.equal((await queue.list({ match: "needle", after: next! })).items[0]?.value, "needle");
  });

  test("an item that cannot be decoded is listed, and invalid options are rejected", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}jobs`;
    await new Queue(client, name).add("{");
    const queue = new Queue(client, name, { codec: jsonCodec() });
    assert.deepEqual(
      (await queue.list()).items.map(({ value }) => value),
      [undefined],
    );
    for (const options of [{ limit: 0 }, { state: "claimed" }, { after: "x" }, { match: 1 }, { cursor: "" }])
      await assert.rejects(queue.list(options as never), { code: "INVALID_ARGUMENT" });
    await assert.rejects(queue.deadLetters.retryAll({ maxRevision: 1 as never }), { code: "INVALID_ARGUMENT" });
  });

  test("maxRevision spares later dead letters, and concurrent calls clear each one once", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}jobs`);
    const { deadLetters } = queue;
    await queue.addAll(
      Array.from({ length: 60 }, (_, index) => String(index)),
      { id: (value) => value },
    );
    const consumer = queue.consume((item) => item.deadLetter("no"), { concurrency: 8 });
    await waitFor("all are dead", async () => (await queue.inspect()).deadLetters === 60);
    await consumer.close();
    const { revision: maxRevision } = await client.txn().then(op.keys("any")).commit();
    assert.equal(await deadLetters.retry("7", { maxRevision }), true);
    await (await queue.take()).deadLetter("again");
    assert.equal(await deadLetters.retry("7", { maxRevision }), false);
    assert.equal(await deadLetters.discard("7", { maxRevision }), false);
    const counts = await Promise.all([
      deadLetters.discardAll({ maxRevision }),
      deadLetters.discardAll({ maxRevision }),
    ]);
    assert.equal(counts[0] + counts[1], 59);
    assert.equal(await deadLetters.retryAll({ maxRevision }), 0);
    assert.equal(await deadLetters.retryAll(), 1);
    assert.deepEqual(await queue.inspect(), { ...emptyCounts, ready: 1 });
    assert.equal((await queue.add("8", { id: "8" })).isDuplicate, false);
    await assertDelivers(queue, ["7", "8"]);
    assert.equal(await client.kv.count({ prefix: `${queue.name}//reasons/` }), 0);
  });
});
