// Schedules and singletons, against the job schedulers of BullMQ on one Redis server with fsync.
import assert from "node:assert/strict";
import { Worker } from "bullmq";
import { waitFor } from "../../../support/wait.ts";
import { range, timeOnce, times } from "../../lib/repeat.ts";
import { median } from "../../lib/statistics.ts";
import { type Bench, type Row, row, uniqueName } from "../bench.ts";
import { newBullQueue } from "./queues.ts";

async function scheduleDelay({ sdk, client }: Bench, size: number): Promise<number> {
  const delaysMs = new Map<number, number>();
  const schedules = range(size).map((index) =>
    sdk.startSchedule(client, uniqueName("schedule"), "* * * * * *", ({ scheduledAt }) => {
      delaysMs.set(index, Date.now() - scheduledAt.getTime());
    }),
  );
  await waitFor("every schedule has run", () => delaysMs.size === size);
  await Promise.all(schedules.map((schedule) => schedule.close()));
  return median([...delaysMs.values()]);
}

async function bullDelay(bench: Bench, size: number): Promise<number> {
  const { connection, queue } = await newBullQueue(bench, 0);
  const delaysMs = new Map<string, number>();
  const worker = new Worker(queue.name, async ({ name, opts }) => delaysMs.set(name, Date.now() - opts.prevMillis!), {
    connection,
    concurrency: size,
  });
  await times(size, (index) => queue.upsertJobScheduler(`schedule-${index}`, { pattern: "* * * * * *" }));
  await waitFor("every schedule has run", () => delaysMs.size === size);
  await worker.close();
  return median([...delaysMs.values()]);
}

/** The time runs from the shutdown of the active instance until a standby runs all of its singletons. */
async function singletonHandover(bench: Bench, size: number): Promise<number> {
  const names = range(size).map(() => uniqueName("singleton"));
  const start = async () => {
    const client = await bench.connect();
    const running = new Set<string>();
    const singletons = names.map((name) =>
      bench.sdk.startSingleton(client, name, ({ signal }) => {
        running.add(name);
        return new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()));
      }),
    );
    const untilActive = () => waitFor("every singleton runs", () => running.size === size, 60_000, 1);
    return { untilActive, close: () => Promise.all(singletons.map((singleton) => singleton.close())) };
  };
  const active = await start();
  await active.untilActive();
  const candidates = () => bench.client.kv.count({ prefix: "singleton-" });
  const before = await candidates();
  const standby = await start();
  await waitFor("the standby is a candidate", async () => (await candidates()) >= before + size);
  const ms = await timeOnce(() => Promise.all([active.close(), standby.untilActive()]));
  await standby.close();
  return ms;
}

/** The time runs from the request until the caller has the result of the last slot. */
async function pastSlots({ sdk, client }: Bench, size: number): Promise<number> {
  const name = uniqueName("schedule");
  await using _ = sdk.startSchedule(client, name, "0 0 * * *", () => {});
  const job = new sdk.JobHandle(client, name);
  await waitFor("the schedule has a leader", async () => (await job.inspect())?.pattern !== undefined);
  const range = { from: new Date(Date.UTC(2020, 0, 1)), to: new Date(Date.UTC(2020, 0, size)) };
  return await timeOnce(async () => assert.equal((await job.run(range)).length, size));
}

export const jobRows: readonly Row[] = [
  row("schedules", "delay of a run, with N schedules due at once", 10, { quorate: scheduleDelay, redis: bullDelay }),
  row("past-slots", "run N past slots of a schedule", 30, pastSlots),
  row("singletons", "N singletons move to a standby", 10, singletonHandover),
];
