// Finding and repairing failed items, against BullMQ's failed jobs on one Redis server with fsync.
import assert from "node:assert/strict";
import { Worker } from "bullmq";
import { waitFor } from "../../../support/wait.ts";
import { timeOnce } from "../../lib/repeat.ts";
import { type Bench, type Row, row, timeOf } from "../bench.ts";
import { deadLettersOf, failureOf, newDeadLetters } from "../fixtures.ts";
import { newBullQueue } from "./queues.ts";

const pageSize = 100;

/** The counterpart of {@link newDeadLetters}. */
async function newFailedJobs(bench: Bench, count: number) {
  const { connection, queue } = await newBullQueue(bench, count);
  let failures = 0;
  const fail = () => Promise.reject(new Error(failureOf(failures++)));
  const worker = new Worker(queue.name, fail, { connection, concurrency: 50 });
  await waitFor("every job has failed", async () => (await queue.getFailedCount()) === count, 120_000);
  await worker.close();
  return queue;
}

const failedJobsOf = (bench: Bench, count: number) =>
  bench.fixture(`failed-${count}`, () => newFailedJobs(bench, count));

const queueNamed = ({ sdk, client }: Bench, name: string) => new sdk.Queue(client, name);

export const deadLetterRows: readonly Row[] = [
  row("dead-page", `list ${pageSize} of N dead letters`, 500, {
    async quorate(bench, size) {
      const queue = queueNamed(bench, await deadLettersOf(bench, size));
      const list = () => queue.list({ state: "dead", limit: pageSize });
      return timeOf(async () => assert.equal((await list()).items.length, pageSize));
    },
    async redis(bench, size) {
      const queue = await failedJobsOf(bench, size);
      return timeOf(async () => assert.equal((await queue.getFailed(0, pageSize - 1)).length, pageSize));
    },
  }),
  row("dead-search", "find one of N dead letters by its error", 500, {
    async quorate(bench, size) {
      const queue = queueNamed(bench, await deadLettersOf(bench, size));
      const search = () => queue.list({ state: "dead", match: failureOf(size - 1) });
      return timeOf(async () => assert.equal((await search()).items.length, 1));
    },
    async redis(bench, size) {
      const queue = await failedJobsOf(bench, size);
      const search = async () => (await queue.getFailed()).filter((job) => job.failedReason === failureOf(size - 1));
      return timeOf(async () => assert.equal((await search()).length, 1));
    },
  }),
  row("dead-retry", "retry one of N dead letters by its generated ID", 500, {
    async quorate(bench, size) {
      const queue = queueNamed(bench, await deadLettersOf(bench, size));
      const { id } = (await queue.deadLetters.list({ limit: size / 2 })).at(-1)!;
      return timeOnce(async () => assert(await queue.deadLetters.retry(id)));
    },
    async redis(bench, size) {
      const queue = await failedJobsOf(bench, size);
      const [middle] = await queue.getFailed(size / 2, size / 2);
      return timeOnce(async () => (await queue.getJob(middle!.id!))!.retry());
    },
  }),
  row("dead-retry-all", "retry N dead letters", 500, {
    async quorate(bench, size) {
      const queue = queueNamed(bench, await newDeadLetters(bench, size));
      return timeOnce(async () => assert.equal(await queue.deadLetters.retryAll(), size));
    },
    async redis(bench, size) {
      const queue = await newFailedJobs(bench, size);
      const ms = await timeOnce(() => queue.retryJobs());
      assert.equal(await queue.getWaitingCount(), size);
      return ms;
    },
  }),
];
