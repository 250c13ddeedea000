// Run-once tasks, singletons, schedules and barriers.
import assert from "node:assert/strict";
import {
  Barrier,
  DoubleBarrier,
  JobHandle,
  runOnce,
  startSchedule,
  startSingleton,
} from "../../../../recipes/index.ts";
import { decodeHistory, historyKey, pauseKey, requestKey } from "../../../../recipes/jobs/job-records.ts";
import { decodeRecord } from "../../../../recipes/jobs/schedule-record.ts";
import { op, QuorateError } from "../../../../sdk/index.ts";
import { type App, changesOf, isOutage, valuesOf, type Workload } from "./app.ts";
import { Outcomes } from "./delivery.ts";

/** Slots are whole seconds, and requested runs never are. */
const isRequested = (timeMs: number): boolean => timeMs % 1000 !== 0;

/** A job may have no instance at the moment, and then perhaps no record either. */
function ignoreRefusal(error: unknown): void {
  if (!(error instanceof QuorateError && ["NOT_FOUND", "FAILED_PRECONDITION"].includes(error.code))) throw error;
}

/** Gives a random order. Most pauses are short, so that the jobs keep running. */
async function steer(app: App, by: string): Promise<void> {
  const name = app.random.below(4) === 0 ? "singleton" : "schedule";
  const isPause = app.random.below(3) === 0;
  try {
    if (isPause) await new JobHandle(app.client, name).pause({ by });
    await new JobHandle(app.client, "schedule").requestRun({ by });
    if (isPause) await app.sleep(1500);
    await new JobHandle(app.client, name).resume();
  } catch (error) {
    ignoreRefusal(error);
  }
}

/** No slot starts during a pause, and no request starts twice. */
function verifyControls(cluster: Parameters<Workload>[0], requestedRuns: number): void {
  let isPaused = false;
  let lastSlotMs = 0;
  let requests = 0;
  const starts = new Map<string | undefined, number>();
  for (const { kind, keyValue, revision } of changesOf(cluster, "schedule")) {
    const text = kind === "delete" ? undefined : Buffer.from(keyValue.value).toString();
    if (keyValue.key === pauseKey("schedule")) isPaused = kind !== "delete";
    if (isPaused) cluster.world.note("job paused");
    if (keyValue.key === requestKey("schedule") && kind !== "delete") requests += 1;
    const slotMs = keyValue.key === "schedule" ? decodeRecord(text).run?.scheduledAt.getTime() : undefined;
    assert(
      !isPaused || slotMs === undefined || slotMs === lastSlotMs,
      `a slot started during a pause, at revision ${revision}`,
    );
    lastSlotMs = slotMs ?? lastSlotMs;
    const start = keyValue.key === historyKey("schedule") ? decodeHistory(text)?.requested : undefined;
    if (start === undefined) continue;
    const startMs = start.startedAt.getTime();
    assert.equal(
      starts.get(start.requestedBy) ?? startMs,
      startMs,
      `the request of ${start.requestedBy} started twice`,
    );
    starts.set(start.requestedBy, startMs);
  }
  assert(requestedRuns <= starts.size && starts.size <= requests, `${requests} requests caused ${requestedRuns} runs`);
}

export const jobs: Workload = (cluster) => {
  const { note, scheduler } = cluster.world;
  const tasks = new Outcomes();
  const slots = new Set<number>();
  /** The leaderships that have a run in progress. */
  const busy = new Set<bigint>();
  const put = (app: App, key: string, value: string) => app.client.txn().then(op.put(`data/${key}`, value));

  function startJobs(app: App): void {
    const options = { ...app.options, restartDelay: 100 };
    // After a lost response the position in the log is unknown, so the task fails and is started again.
    const log = startSingleton(
      app.client,
      "singleton",
      async ({ leadership }) => {
        for (let number = 1; number <= 10; number++) {
          await leadership.commit(put(app, "singleton", `${leadership.token} ${number}`));
          await app.dwell();
          await app.sleep(1000);
        }
      },
      options,
    );
    const ticks = startSchedule(
      app.client,
      "schedule",
      "* * * * * *",
      async ({ scheduledAt: slot, leadership }) => {
        if (slots.has(slot.getTime())) cluster.fail(`slot ${slot.toISOString()} was started twice`);
        slots.add(slot.getTime());
        if (busy.has(leadership.token)) cluster.fail(`the run for ${slot.toISOString()} began beside another`);
        busy.add(leadership.token);
        await app.dwell().finally(() => busy.delete(leadership.token));
        if (isRequested(slot.getTime())) return note("request run");
        await leadership.commit(put(app, "schedule", `${leadership.token} ${slot.getTime()}`));
        note("slot run");
      },
      options,
    );
    const onFailure = (error: unknown) => isOutage(error) || cluster.fail("a job failed", error);
    log.on("failure", onFailure);
    ticks.on("failure", onFailure);
  }

  return {
    run(app) {
      startJobs(app);
      const steering = app.repeat(2500, () => steer(app, `${app.host} ${scheduler.nowMs}`));
      const running = app.repeat(1500, async () => {
        const name = `once/${Math.floor(scheduler.nowMs / 2000)}`;
        await runOnce(
          app.client,
          name,
          ({ done }) => app.dwell().then(() => done(put(app, "once", name))),
          app.options,
        );
        tasks.told.set(name, "applied");
        note("once completed");
      });
      return Promise.all([steering, running]);
    },
    async verify(app) {
      const { revision } = cluster.world.truth;
      await app.eventually(async () => {
        // A delayed request can still pause a job.
        for (const name of ["singleton", "schedule"])
          await new JobHandle(app.client, name).resume().catch(ignoreRefusal);
        for (const key of ["data/singleton", "data/schedule"])
          assert(
            changesOf(cluster, key).some((change) => change.revision > revision),
            `${key} is no longer written`,
          );
      });
      verifyControls(cluster, [...slots].filter(isRequested).length);
      tasks.verify(valuesOf(cluster, "data/once"));
      // A leader's own delayed write may land after its later ones, but not after those of its successor.
      const runs = valuesOf(cluster, "data/schedule").map((run) => run.split(" ").map(Number) as [number, number]);
      for (const [at, [epoch, slot]] of runs.entries())
        assert(
          runs.slice(0, at).every(([e, s]) => e === epoch || (e < epoch && s < slot)),
          `slot ${slot} ran out of order`,
        );
      let [lastEpoch, lastNumber] = [0, 0];
      for (const entry of valuesOf(cluster, "data/singleton")) {
        const [epoch = 0, number = 0] = entry.split(" ").map(Number);
        assert(
          epoch === lastEpoch ? number === lastNumber + 1 : epoch > lastEpoch && number === 1,
          `${entry} is out of order`,
        );
        if (lastEpoch > 0 && epoch > lastEpoch) note("singleton moved");
        [lastEpoch, lastNumber] = [epoch, number];
      }
    },
  };
};

async function passDoubleBarrier(app: App): Promise<void> {
  const barrier = new DoubleBarrier(app.client, "barrier", { ...app.options, count: 2 });
  const handle = await barrier.enter({ timeout: 2000 }).catch((error: unknown) => {
    // The round is full, or may have been before a compaction.
    if (!(error instanceof QuorateError && ["CONFLICT", "FAILED_PRECONDITION"].includes(error.code))) throw error;
  });
  await app.dwell();
  await handle?.leave({ timeout: 2000 });
}

/** Holds and releases a barrier that no other process uses. It is attached to the session, in case of a crash. */
async function holdBarrier(app: App, name: string): Promise<void> {
  const barrier = new Barrier(app.client, name);
  const forever = { timeout: Number.POSITIVE_INFINITY };
  await barrier.hold({ ...app.options, ...forever });
  await app.dwell();
  await barrier.release(forever);
}

export const barrier: Workload = (cluster) => ({
  run: (app) =>
    Promise.all([
      app.repeat(1000, () => passDoubleBarrier(app)),
      app.repeat(1000, () => holdBarrier(app, `gate/${app.random.below(2 ** 30)}`)),
    ]),
  async verify(app) {
    await app.eventually(async () =>
      assert.deepEqual(
        (await app.client.kv.keys({ prefix: "gate/" })).map(({ key }) => key),
        [],
      ),
    );
    const arrived = new Set<string>();
    for (const { kind, keyValue, revision } of changesOf(cluster, "barrier/")) {
      if (kind === "delete") arrived.delete(keyValue.key);
      else if (keyValue.key.includes("/waiters/")) arrived.add(keyValue.key);
      else if (keyValue.key.endsWith("/ready")) {
        assert(arrived.size >= 2, `a round started with ${arrived.size} participants at revision ${revision}`);
        arrived.clear();
        cluster.world.note("barrier passed");
      }
    }
  },
});
