// The SDK's queue, against BullMQ on one Redis server with fsync.
import assert from "node:assert/strict";
import { Queue as BullQueue, Worker } from "bullmq";
import { Redis } from "ioredis";
import { waitFor } from "../../../support/wait.ts";
import { range, timeOnce, times } from "../../lib/repeat.ts";
import { type Bench, type Row, row, timeOf, uniqueName } from "../bench.ts";
import { newQueue, value } from "../fixtures.ts";

export async function newBullQueue(bench: Bench, count: number) {
  const connection = new Redis(bench.access.endpoint, { maxRetriesPerRequest: null });
  bench.defer(() => connection.quit());
  const queue = new BullQueue(uniqueName("queue"), { connection, defaultJobOptions: { removeOnComplete: true } });
  bench.defer(() => queue.obliterate());
  const addAll = (size: number) => queue.addBulk(range(size).map(() => ({ name: "job", data: value })));
  await addAll(count);
  return { connection, queue, addAll };
}

/** The time runs from the start of the consumer until it has acknowledged every item. */
const consume = (concurrency: number): Row["on"] => ({
  async quorate(bench, size) {
    const queue = new bench.sdk.Queue(bench.client, await newQueue(bench, size));
    const handled = new Set<string>();
    const ms = await timeOnce(async () => {
      await using _ = queue.consume(({ id }) => handled.add(id), { concurrency });
      await waitFor("every item is handled", () => handled.size === size, 120_000, 1);
    });
    assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 });
    return ms;
  },
  async redis(bench, size) {
    const { connection, queue } = await newBullQueue(bench, size);
    const completed = new Set<string | undefined>();
    const worker = new Worker(queue.name, async () => undefined, { connection, concurrency });
    worker.on("completed", ({ id }) => completed.add(id));
    const ms = await timeOnce(() => waitFor("every job is completed", () => completed.size === size, 120_000, 1));
    await worker.close();
    return ms;
  },
});

export const queueRows: readonly Row[] = [
  row("queue-consume-50", "consume N items, concurrency 50", 200, consume(50)),
  row("queue-consume-1", "consume N items, concurrency 1", 30, consume(1)),
  row("queue-add", "N concurrent adds", 50, {
    quorate({ sdk, client }, size) {
      const queue = new sdk.Queue(client, uniqueName("queue"));
      return timeOf(() => times(size, () => queue.add(value)));
    },
    async redis(bench, size) {
      const { queue } = await newBullQueue(bench, 0);
      return timeOf(() => times(size, () => queue.add("job", value)));
    },
  }),
  row("queue-add-all", "add N items in one call", 200, {
    quorate: (bench, size) => timeOf(() => newQueue(bench, size)),
    async redis(bench, size) {
      const { addAll } = await newBullQueue(bench, 0);
      return timeOf(() => addAll(size));
    },
  }),
  row("queue-take", "take and finish one of N items", 500, async (bench, size) => {
    const queue = new bench.sdk.Queue(bench.client, await newQueue(bench, size));
    return timeOf(async () => (await queue.take()).done());
  }),
  row("queue-pause", "pause and resume a queue of N items", 500, {
    async quorate(bench, size) {
      const queue = new bench.sdk.Queue(bench.client, await newQueue(bench, size));
      return timeOf(async () => assert((await queue.pause()) && (await queue.resume())));
    },
    async redis(bench, size) {
      const { queue } = await newBullQueue(bench, size);
      return timeOf(() => queue.pause().then(() => queue.resume()));
    },
  }),
];
