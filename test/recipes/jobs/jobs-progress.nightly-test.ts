// Jobs whose runs hang, and the placement of schedules on instances.

import assert from "node:assert/strict";
import { once as nextEvent } from "node:events";
import * as prometheus from "prom-client";
import {
  collectMetrics,
  Election,
  OwnershipLostError,
  runOnce,
  type Schedule,
  type ScheduleContext,
  type ScheduleOptions,
  startSchedule,
  startSingleton,
} from "../../../recipes/index.ts";
import { describeHolder } from "../../../recipes/ownership/contenders.ts";
import { type Client, op, TimeoutError } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const hang = (): Promise<never> => new Promise(() => undefined);
const matching = (warnings: readonly string[], pattern: RegExp) => warnings.filter((text) => pattern.test(text));

simulate("a hung run and the slots that it blocks are reported by default", async (world) => {
  const registry = new prometheus.Registry();
  using _metrics = collectMetrics(prometheus, { registry });
  const client = await world.connect();
  let runs = 0;
  startSchedule(client, "report", "* * * * *", () => (++runs === 1 ? hang() : undefined));
  void runOnce(client, "migration", hang);
  await sleep(60_000 - (client.clock.wallMs() % 60_000) + 5.5 * 60_000);
  assert.equal(runs, 1);
  assert.equal(matching(world.warnings, /run of job report .* still running after 300 s. Set runTimeout/).length, 1);
  assert.equal(matching(world.warnings, /task migration is still running after 300 s/).length, 1);
  assert.equal(matching(world.warnings, /job report skipped 1 slot since/).length, 4);
  const page = await registry.metrics();
  assert.match(page, /job_events_total\{kind="schedule",event="skipped"\} 4\n/);
  assert.match(page, /job_events_total\{kind="schedule",event="slow"\} 1\n/);
});

simulate("runTimeout aborts a run, which fails and can no longer commit", async (world) => {
  const client = await world.connect();
  const runs: ScheduleContext[] = [];
  const body = async (context: ScheduleContext): Promise<void> => {
    if (runs.push(context) === 1) await nextEvent(context.signal, "abort");
  };
  await using job = startSchedule(client, "report", "*/5 * * * * *", body, { runTimeout: "2s", missed: "none" });
  const failures: unknown[] = [];
  job.on("failure", (error) => failures.push(error));
  await sleep(13_000);
  const [first, second] = runs as [ScheduleContext, ScheduleContext];
  assert(first.signal.reason instanceof TimeoutError);
  assert.deepEqual(failures, [first.signal.reason]);
  assert.equal(second.scheduledAt.getTime() - first.scheduledAt.getTime(), 5000);
  assert(second.leadership.token > first.leadership.token);
  await assert.rejects(first.leadership.commit(client.txn().then(op.put("late", ""))), OwnershipLostError);
  assert.deepEqual(world.warnings, []);
});

// Only a schedule abandons a run. Copies of a singleton's task would accumulate, and a `runOnce` task must not overlap.
simulate("a run that ignores its timeout is reported and fenced before the next one starts", async (world) => {
  const client = await world.connect();
  const runs: ScheduleContext[] = [];
  const body = (context: ScheduleContext) => (runs.push(context) === 1 ? hang() : undefined);
  await using job = startSchedule(client, "report", "* * * * * *", body, { runTimeout: "2s" });
  const states: string[] = [];
  job.on("run", ({ state }) => states.push(state));
  await sleep(30_000);
  assert.equal(runs.length, 1);
  await sleep(5000);
  assert.deepEqual(states.slice(0, 2), ["failed", "done"]);
  assert.equal(matching(world.warnings, /although its signal has aborted. It may overlap/).length, 1);
  await assert.rejects(runs[0]!.leadership.commit(client.txn().then(op.put("late", ""))), OwnershipLostError);
});

simulate(
  "a hung run does not stop its instance from leading again, and a hung singleton is reported",
  async (world) => {
    const client = await world.connect();
    let runs = 0;
    let starts = 0;
    startSchedule(client, "jobs/report", "* * * * * *", () => (++runs === 1 ? hang() : undefined));
    startSingleton(client, "jobs/feed", () => ++starts && hang());
    await sleep(2000);
    for (const prefix of ["jobs/report/", "jobs/feed/"]) await client.kv.delete({ prefix });
    await sleep(40_000);
    assert(runs > 1);
    assert.equal(starts, 1);
    assert.equal(matching(world.warnings, /job jobs\/report .* although its signal has aborted/).length, 1);
    assert.equal(matching(world.warnings, /job jobs\/feed .* although its signal has aborted/).length, 1);
  },
);

simulate("a task that exceeds its runTimeout is run by the next caller", async (world) => {
  const client = await world.connect();
  const first = runOnce(client, "migration", ({ signal }) => nextEvent(signal, "abort"), { runTimeout: "2s" });
  assert((await rejection(first)) instanceof TimeoutError);
  assert.equal(await runOnce(client, "migration", () => undefined), true);
});

simulate("after a long outage the latest slot runs, and the others are reported once", async (world) => {
  const client = await world.connect();
  await sleep(1300 - (client.clock.wallMs() % 1000));
  const nowMs = client.clock.wallMs();
  await client.kv.put("tick", JSON.stringify({ pattern: "* * * * * * UTC", since: new Date(nowMs - 86_400_000) }));
  await using job = startSchedule(client, "tick", "* * * * * *", () => undefined);
  const [run] = await nextEvent(job, "run");
  assert.equal(run.scheduledAt.getTime(), Math.floor(nowMs / 1000) * 1000);
  assert.equal(matching(world.warnings, /job tick skipped at least \d+ slots/).length, 1);
});

/** Twelve schedules that run every second, and the slots that each has run. */
class Fleet {
  readonly #slots = Array.from({ length: 12 }, (): number[] => []);

  start(client: Client, options: ScheduleOptions = { missed: "none" }): readonly Schedule[] {
    return this.#slots.map((slots, index) =>
      startSchedule(client, `jobs/${index}`, "* * * * * *", (run) => slots.push(run.scheduledAt.getTime()), options),
    );
  }

  assertEverySlotRanOnce(client: Client): void {
    for (const slots of this.#slots) {
      assert.deepEqual(
        slots,
        slots.map((_, index) => slots[0]! + index * 1000),
      );
      assert(client.clock.wallMs() - slots.at(-1)! < 2000);
    }
  }
}

const led = (jobs: readonly Schedule[]): number => jobs.filter(({ state }) => state === "running").length;

// Hashing is uneven for a dozen schedules, and resigning after every run moves those with the same pattern together.
simulate("schedules spread over instances that start one after another, and then stay", async (world) => {
  const fleet = new Fleet();
  const instances: (readonly Schedule[])[] = [];
  for (const expected of [[12], [6, 6], [4, 4, 4]]) {
    instances.push(fleet.start(await world.connect()));
    await sleep(4000);
    assert.deepEqual(instances.map(led), expected);
  }
  let moves = 0;
  for (const job of instances.flat()) job.on("state", () => moves++);
  await sleep(4000);
  assert.equal(moves, 0);
  fleet.assertEverySlotRanOnce(await world.connect());
  assert.deepEqual(world.warnings, []);
});

simulate("a handover to an instance that has just crashed loses no slot", async (world) => {
  const fleet = new Fleet();
  const client = await world.connect();
  const jobs = fleet.start(client);
  await sleep(2000);
  const doomed = await world.start();
  fleet.start(doomed.client, { session: { ttl: "5s" } });
  await sleep(500);
  doomed.process.pause();
  await sleep(2000);
  assert.equal(led(jobs), 6);
  await sleep(8000);
  assert.equal(led(jobs), 12);
  fleet.assertEverySlotRanOnce(client);
});

simulate("schedules are not handed to a candidate that does not take part in the placement", async (world) => {
  const fleet = new Fleet();
  const [client, older] = [await world.connect(), await world.connect()];
  const jobs = fleet.start(client);
  await waitFor("it leads", () => led(jobs) === 12);
  for (const { name } of jobs) void new Election(older, name).campaign(describeHolder(older, undefined));
  await sleep(100);
  fleet.start(await world.connect());
  await sleep(4000);
  assert.equal(led(jobs), 12);
});
