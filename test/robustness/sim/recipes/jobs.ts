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

/** Each request for past slots has a range of its own, long before any slot that the schedule runs by itself. */
const isPast = (timeMs: number): boolean => timeMs < 1e9;
const rangeMs = 10_000;
const maxAttempts = 3;
const planned = new Error("a planned failure");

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

/** Asks for ranges of past slots, and checks that each slot starts once, in order, unless it is withdrawn. */
class PastSlots {
  #ranges = 0;
  /** The slots of the requests that were confirmed, and that nobody has tried to withdraw. */
  readonly #owed = new Set<number>();

  async request(app: App): Promise<void> {
    const job = new JobHandle(app.client, "schedule");
    const fromMs = ++this.#ranges * rangeMs;
    const slots = Array.from({ length: 1 + app.random.below(3) }, (_, index) => fromMs + index * 1000);
    await job.requestRun({ by: app.host, from: new Date(fromMs), to: new Date(slots.at(-1)!) });
    if (app.random.below(4) > 0) {
      for (const slot of slots) this.#owed.add(slot);
      return;
    }
    const request = (await job.inspect())?.requests.find(({ from }) => from?.getTime() === fromMs);
    if (request !== undefined) await job.withdraw(request.id);
  }

  verify(cluster: Parameters<Workload>[0]): void {
    const starts = new Map<number, number>();
    for (const text of valuesOf(cluster, historyKey("schedule"))) {
      const start = decodeHistory(text)?.requested;
      if (start?.request?.from === undefined) continue;
      const [slotMs, startMs] = [start.scheduledAt!.getTime(), start.startedAt.getTime()];
      assert.equal(starts.get(slotMs) ?? startMs, startMs, `the past slot ${slotMs} started twice`);
      assert(slotMs % rangeMs === 0 || starts.has(slotMs - 1000), `the past slot ${slotMs} started out of order`);
      starts.set(slotMs, startMs);
    }
    for (const slotMs of this.#owed) assert(starts.has(slotMs), `the past slot ${slotMs} never started`);
  }
}

/** Checks that an attempt happens once, and only after the previous one has thrown. */
class Attempts {
  readonly started = new Set<string>();
  readonly #failed = new Set<string>();
  readonly #cluster: Parameters<Workload>[0];

  constructor(cluster: Parameters<Workload>[0]) {
    this.#cluster = cluster;
  }

  async run(slotMs: number, attempt: number, body: () => Promise<void>): Promise<void> {
    const id = `${slotMs} ${attempt}`;
    if (this.started.has(id)) this.#cluster.fail(`attempt ${attempt} at slot ${slotMs} was started twice`);
    this.started.add(id);
    if (attempt > 1) {
      const isAllowed = attempt <= maxAttempts && !isPast(slotMs) && !isRequested(slotMs);
      if (!isAllowed || !this.#failed.has(`${slotMs} ${attempt - 1}`))
        this.#cluster.fail(`attempt ${attempt} at slot ${slotMs} is no retry of a failed slot`);
      this.#cluster.world.note("slot retried");
    }
    await body().catch((error: unknown) => {
      this.#failed.add(id);
      throw error;
    });
  }
}

/** No slot or retry starts during a pause, and no request starts twice. */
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
    const { run, attempt = 1 } = decodeRecord(keyValue.key === "schedule" ? text : undefined);
    const slotMs = run && run.scheduledAt.getTime() + attempt;
    assert(
      !isPaused || slotMs === undefined || slotMs === lastSlotMs,
      `a slot started during a pause, at revision ${revision}`,
    );
    lastSlotMs = slotMs ?? lastSlotMs;
    const start = keyValue.key === historyKey("schedule") ? decodeHistory(text)?.requested : undefined;
    if (start === undefined || start.request?.from !== undefined) continue;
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
  const attempts = new Attempts(cluster);
  const pastSlots = new PastSlots();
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
      ({ scheduledAt: slot, attempt, leadership }) =>
        attempts.run(slot.getTime(), attempt, async () => {
          if (busy.has(leadership.token)) cluster.fail(`the run for ${slot.toISOString()} began beside another`);
          busy.add(leadership.token);
          await app.dwell().finally(() => busy.delete(leadership.token));
          if (app.random.below(4) === 0) throw planned;
          if (isPast(slot.getTime())) return note("past slot run");
          if (isRequested(slot.getTime())) return note("request run");
          await leadership.commit(put(app, "schedule", `${leadership.token} ${slot.getTime() + attempt}`));
          note("slot run");
        }),
      { ...options, retry: { maxAttempts, backoff: 200 } },
    );
    const onFailure = (error: unknown) => error === planned || isOutage(error) || cluster.fail("a job failed", error);
    log.on("failure", onFailure);
    ticks.on("failure", onFailure);
  }

  return {
    run(app) {
      startJobs(app);
      const steering = app.repeat(2500, () => steer(app, `${app.host} ${scheduler.nowMs}`));
      const repairing = app.repeat(4000, () => pastSlots.request(app).catch(ignoreRefusal));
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
      return Promise.all([steering, repairing, running]);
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
        pastSlots.verify(cluster);
      });
      verifyControls(cluster, [...attempts.started].filter((id) => isRequested(Number.parseInt(id, 10))).length);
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
