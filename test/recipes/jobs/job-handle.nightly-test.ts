// Seeing and steering schedules and singletons from another process.

import assert from "node:assert/strict";
import { once as nextEvent } from "node:events";
import * as prometheus from "prom-client";
import {
  collectMetrics,
  Election,
  JobHandle,
  listJobs,
  Mutex,
  runOnce,
  type ScheduleContext,
  startSchedule,
  startSingleton,
} from "../../../recipes/index.ts";
import { describeHolder } from "../../../recipes/ownership/contenders.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const yearly = "0 0 29 2 *";
const everySecond = "* * * * * *";
const untilAborted = ({ signal }: { readonly signal: AbortSignal }) => nextEvent(signal, "abort");
const untilLed = (client: Client, name: string) =>
  waitFor(`${name} has a leader and a record`, async () => {
    const job = await new JobHandle(client, name).inspect();
    return job?.leader !== undefined && (job.kind === "singleton" || job.pattern !== undefined);
  });

simulate("the last ten results have the name and code of an error, and nothing of its message", async (world) => {
  const registry = new prometheus.Registry();
  using _metrics = collectMetrics(prometheus, { registry });
  const [worker, operator] = [await world.connect(), await world.connect()];
  const thrown = [
    Object.assign(new TypeError("secret"), { code: "E_DB" }),
    "secret",
    { name: "a secret", code: "x=secret" },
  ];
  let runs = 0;
  const job = startSchedule(worker, "report", everySecond, async () => {
    await sleep(200);
    if (++runs > 9) throw thrown[runs - 10];
  }).on("failure", () => undefined);
  await waitFor(
    "twelve runs",
    async () => (await new JobHandle(operator, "report").inspect())?.consecutiveFailures === 3,
  );
  assert.match(await registry.metrics(), /schedule_next_run_timestamp_seconds\{schedule="report"\} \d+\n/);
  await job.close();
  const { results, pattern, timeZone, leader } = (await new JobHandle(operator, "report").inspect())!;
  assert.deepEqual([results.length, pattern, timeZone, leader], [10, everySecond, "UTC", undefined]);
  const unknown = { name: undefined, code: undefined };
  assert.deepEqual(
    results.slice(0, 4).map(({ error }) => error),
    [unknown, unknown, { name: "TypeError", code: "E_DB" }, undefined],
  );
  assert(results.every(({ durationMs }) => durationMs! >= 200 && durationMs! < 300));
  assert.doesNotMatch(
    JSON.stringify((await operator.kv.list({ prefix: "" })).items.map(({ value }) => value)),
    /secret/,
  );
  const page = await registry.metrics();
  assert.match(page, /job_runs_total\{kind="schedule",result="failed"\} 3\n/);
  assert.match(page, /job_repeated_failures_total\{kind="schedule"\} 2\n/);
  assert.doesNotMatch(page, /\{schedule="report"\}/);
  assert.deepEqual(world.warnings, []);
});

for (const missed of ["latest", "none", "all"] as const) {
  simulate(`a pause survives a deploy, and its slots run afterwards only with all: ${missed}`, async (world) => {
    const operator = await world.connect();
    const slots: number[] = [];
    const deploy = async () =>
      startSchedule(
        await world.connect(),
        "report",
        "*/5 * * * * *",
        ({ scheduledAt }) => slots.push(scheduledAt.getTime()),
        { missed },
      );
    const first = await deploy();
    await waitFor("a run", () => slots.length > 0);
    assert.deepEqual(
      [
        await new JobHandle(operator, "report").pause({ by: "ann", reason: "bad data" }),
        await new JobHandle(operator, "report").pause(),
      ],
      [true, false],
    );
    await sleep(12_000);
    await using _second = await deploy();
    await first.close();
    await sleep(15_000);
    const { pause, nextRunAt } = (await new JobHandle(operator, "report").inspect())!;
    assert.deepEqual([slots.length, pause?.by, pause?.reason, nextRunAt], [1, "ann", "bad data", undefined]);
    assert.deepEqual(
      [await new JobHandle(operator, "report").resume(), await new JobHandle(operator, "report").resume()],
      [true, false],
    );
    await sleep(4500);
    assert.deepEqual(
      slots.map((slot) => (slot - slots[0]!) / 1000),
      missed === "all" ? [0, 5, 10, 15, 20, 25, 30] : [0, 30],
    );
  });
}

simulate("no slot starts after a pause, even if the leader has not seen it", async (world) => {
  const [worker, operator] = [await world.start(), await world.connect()];
  let runs = 0;
  await using _job = startSchedule(worker.client, "report", "*/5 * * * * *", () => runs++);
  await waitFor("a result", async () => (await new JobHandle(operator, "report").inspect())?.results.length === 1);
  const start = worker.faults.holdRequest("KV/Txn");
  await start.reached;
  await new JobHandle(operator, "report").pause();
  await start.release();
  await sleep(11_000);
  assert.equal(runs, 1);
});

simulate("a requested run waits for the run in progress, happens once, and takes no slot", async (world) => {
  const operator = await world.connect();
  const runs: ScheduleContext[] = [];
  let active = 0;
  const body = async (context: ScheduleContext): Promise<void> => {
    runs.push(context);
    assert.equal(++active, 1);
    await sleep(2000);
    active--;
  };
  await using _one = startSchedule(await world.connect(), "report", "*/10 * * * * *", body);
  await using _two = startSchedule(await world.connect(), "report", "*/10 * * * * *", body);
  await waitFor("a run", () => runs.length === 1);
  assert.deepEqual(
    [
      await new JobHandle(operator, "report").requestRun({ by: "ann" }),
      await new JobHandle(operator, "report").requestRun(),
    ],
    [true, false],
  );
  await sleep(15_000);
  const { results, request } = (await new JobHandle(operator, "report").inspect())!;
  assert.deepEqual(
    results.map(({ state, requestedBy }) => [state, requestedBy]),
    [
      ["done", undefined],
      ["done", "ann"],
      ["done", undefined],
    ],
  );
  assert.deepEqual([request, runs[2]!.scheduledAt.getTime() - runs[0]!.scheduledAt.getTime()], [undefined, 10_000]);
  await new JobHandle(operator, "report").pause();
  await new JobHandle(operator, "report").requestRun();
  await sleep(30_000);
  assert.equal(runs.length, 4);
  assert.deepEqual(world.warnings, []);
});

simulate("a requested run happens although the response to its start is lost", async (world) => {
  const [worker, operator] = [await world.start(), await world.connect()];
  let runs = 0;
  await using _job = startSchedule(worker.client, "report", yearly, () => runs++);
  await untilLed(operator, "report");
  const start = worker.faults.holdResponse("KV/Txn");
  await new JobHandle(operator, "report").requestRun();
  await start.reached;
  start.drop();
  await sleep(5000);
  assert.equal(runs, 1);
});

simulate("a requested run that a crash ends is recorded, and never repeated", async (world) => {
  const [worker, operator] = [await world.start(), await world.connect()];
  let runs = 0;
  const body = (context: ScheduleContext) => {
    runs++;
    return untilAborted(context);
  };
  const first = startSchedule(worker.client, "report", yearly, body, { retryInterrupted: true }).on(
    "failure",
    () => undefined,
  );
  await untilLed(operator, "report");
  await new JobHandle(operator, "report").requestRun({ by: "ann" });
  await waitFor(
    "the run",
    async () => (await new JobHandle(operator, "report").inspect())?.running?.requestedBy === "ann",
  );
  await operator.lease.revoke((await new JobHandle(operator, "report").inspect())!.leader!.leaseId);
  await sleep(30_000);
  const { results, running } = (await new JobHandle(operator, "report").inspect())!;
  assert.deepEqual([runs, running], [1, undefined]);
  assert.deepEqual(
    results.map(({ state, durationMs, error }) => [state, durationMs, error?.code]),
    [["failed", undefined, "RUN_INTERRUPTED"]],
  );
  await first.close();
});

simulate("a command names an instance whose SDK would ignore it, and changes nothing", async (world) => {
  const [worker, older] = [await world.connect(), await world.connect()];
  await using _job = startSchedule(worker, "report", yearly, () => undefined);
  await untilLed(worker, "report");
  const value = describeHolder(older, undefined, { schedule: { pattern: `${yearly} UTC`, ordinal: 0 } });
  new Election(older, "report").campaign(value).catch(() => undefined);
  await waitFor(
    "both instances",
    async () => (await new JobHandle(worker, "report").inspect())?.instances.length === 2,
  );
  for (const command of ["pause", "resume", "requestRun"] as const)
    await assert.rejects(new JobHandle(worker, "report")[command](), {
      code: "FAILED_PRECONDITION",
      message: new RegExp(`\\(pid ${process.pid}\\) would ignore it`),
    });
  assert.equal(await worker.kv.count({ prefix: "report//job/control/" }), 0);
  await older.close();
});

simulate("a singleton records its failures, stops at a pause, and starts again at its end", async (world) => {
  const operator = await world.connect();
  const signals: AbortSignal[] = [];
  const body = (context: { readonly signal: AbortSignal }) => {
    if (signals.push(context.signal) <= 2) throw new RangeError("secret");
    return untilAborted(context);
  };
  const start = async () => startSingleton(await world.connect(), "poll", body).on("failure", () => undefined);
  await using _one = await start();
  await using _two = await start();
  await waitFor("the third start", () => signals.length === 3);
  await assert.rejects(new JobHandle(operator, "poll").requestRun(), {
    code: "FAILED_PRECONDITION",
    message: /is a singleton/,
  });
  await new JobHandle(operator, "poll").pause();
  await sleep(70_000);
  assert.deepEqual([signals.length, signals[2]!.aborted], [3, true]);
  const { kind, results } = (await new JobHandle(operator, "poll").inspect())!;
  assert.deepEqual([kind, results.map(({ error }) => error?.name)], ["singleton", ["RangeError", "RangeError"]]);
  await new JobHandle(operator, "poll").resume();
  await sleep(1000);
  assert.deepEqual([signals.length, signals[3]!.aborted, world.warnings], [4, false, []]);
});

simulate("jobs are listed with and without an instance, and deleted only without", async (world) => {
  const client = await world.connect();
  const retired = startSchedule(client, "jobs/retired", yearly, () => undefined);
  await using _poll = startSingleton(client, "jobs/retired/poll", untilAborted);
  await using _lock = await new Mutex(client, "jobs/lock").acquire();
  await client.kv.put("jobs/data", JSON.stringify({ pattern: `${yearly} UTC`, since: new Date(0) }));
  await runOnce(client, "jobs/migration", () => undefined);
  await untilLed(client, "jobs/retired");
  const names = async (startsWith?: string) => (await listJobs(client, { startsWith })).jobs.map(({ name }) => name);
  await assert.rejects(new JobHandle(client, "jobs/retired").delete(), {
    code: "FAILED_PRECONDITION",
    message: /still runs it/,
  });
  await new JobHandle(client, "jobs/retired").pause();
  await retired.close();
  await assert.rejects(new JobHandle(client, "jobs/retired").requestRun(), {
    code: "FAILED_PRECONDITION",
    message: /no instance/,
  });
  assert.deepEqual(
    [await names(), await names("jobs/retired/")],
    [["jobs/retired", "jobs/retired/poll"], ["jobs/retired/poll"]],
  );
  for (const name of ["jobs/data", "jobs/lock", "jobs/migration", "jobs/none"])
    for (const command of ["delete", "pause"] as const)
      await assert.rejects(new JobHandle(client, name)[command](), { code: "NOT_FOUND" });
  await new JobHandle(client, "jobs/retired").delete();
  assert.deepEqual([await names(), await client.kv.count({ prefix: "jobs/retired" })], [["jobs/retired/poll"], 1]);
});

simulate("deleting a job spares the marker of a one-time task with its name", async (world) => {
  const client = await world.connect();
  const job = startSchedule(client, "cleanup", yearly, () => undefined);
  await untilLed(client, "cleanup");
  await job.close();
  await client.kv.delete("cleanup");
  assert.equal(await runOnce(client, "cleanup", () => undefined), true);
  await new JobHandle(client, "cleanup").delete();
  assert.equal(await runOnce(client, "cleanup", () => undefined), false);
  assert.equal(await new JobHandle(client, "cleanup").inspect(), undefined);
});

simulate("deleting a job spares keys that only resemble its records", async (world) => {
  const client = await world.connect();
  const job = startSchedule(client, "search", yearly, () => undefined);
  await untilLed(client, "search");
  await job.close();
  await client.kv.put("search", JSON.stringify({ pattern: "*.ts" }));
  await runOnce(client, "search//job/migration", () => undefined);
  await new JobHandle(client, "search").delete();
  assert.deepEqual(
    (await client.kv.keys({ prefix: "search" })).map(({ key }) => key),
    ["search", "search//job/migration"],
  );
});

simulate("a job is deleted although keys are being created under a nested name", async (world) => {
  const [client, operator] = [await world.connect(), await world.start()];
  const job = startSchedule(client, "mail", yearly, () => undefined);
  await untilLed(client, "mail");
  await job.close();
  const write = operator.faults.holdRequest("KV/Txn");
  const deleting = new JobHandle(operator.client, "mail").delete();
  await write.reached;
  await client.kv.put("mail/outbox/1", "");
  await write.release();
  assert.equal(await client.kv.get("mail"), undefined);
  await deleting;
});

simulate("a paused singleton can be seen, resumed and deleted while it has no instance", async (world) => {
  const client = await world.connect();
  for (const command of ["resume", "delete"] as const) {
    const job = startSingleton(client, "poll", untilAborted);
    await waitFor("the task", () => job.state === "running");
    await new JobHandle(client, "poll").pause({ by: "ann" });
    await job.close();
    assert.deepEqual(
      (await listJobs(client)).jobs.map(({ name, kind, pause }) => [name, kind, pause?.by]),
      [["poll", "singleton", "ann"]],
    );
    await new JobHandle(client, "poll")[command]();
    assert.equal(await client.kv.count({ prefix: "poll" }), 0);
  }
});

for (const [clock, offsetMs, expected] of [
  ["is right", 0, [0, 40]],
  ["is a day ahead", 86_400_000, [0, 40]],
  ["is 5 s behind", -5000, [0, 30, 40]],
] as const) {
  simulate(`a pause without an instance is skipped up to its end, by a clock that ${clock}`, async (world) => {
    const [client, operator] = [await world.connect(), await world.start()];
    operator.process.wallOffsetMs += offsetMs;
    const slots: number[] = [];
    const deploy = () =>
      startSchedule(client, "report", "*/10 * * * * *", ({ scheduledAt }) => slots.push(scheduledAt.getTime()));
    const first = deploy();
    await waitFor("a run", () => slots.length === 1);
    await new JobHandle(operator.client, "report").pause();
    await first.close();
    await sleep(32_000);
    await new JobHandle(operator.client, "report").resume();
    assert.equal(
      (await new JobHandle(client, "report").inspect())?.nextRunAt?.getTime(),
      slots[0]! + expected[1] * 1000,
    );
    await using _second = deploy();
    await sleep(12_000);
    assert.deepEqual(
      slots.map((slot) => (slot - slots[0]!) / 1000),
      expected,
    );
    assert.deepEqual([world.warnings, await client.kv.count({ prefix: "report//job/control/" })], [[], 0]);
  });
}

simulate("a slot of a pause does not start, even if the leader has seen neither of its ends", async (world) => {
  const [worker, operator] = [await world.start(), await world.connect()];
  let runs = 0;
  await using _job = startSchedule(worker.client, "report", "*/10 * * * * *", () => runs++);
  await waitFor("a result", async () => (await new JobHandle(operator, "report").inspect())?.results.length === 1);
  const start = worker.faults.holdRequest("KV/Txn");
  await start.reached;
  await new JobHandle(operator, "report").pause();
  await sleep(100);
  await new JobHandle(operator, "report").resume();
  await start.release();
  await sleep(5000);
  assert.equal(runs, 1);
  await sleep(6000);
  assert.equal(runs, 2);
});

simulate("ten minutes without a failure end the consecutive failures of a singleton", async (world) => {
  const registry = new prometheus.Registry();
  using _metrics = collectMetrics(prometheus, { registry });
  const client = await world.connect();
  const earlier = { state: "failed", startedAt: new Date(client.clock.wallMs() - 11 * 60_000), durationMs: 1, by: "" };
  await client.kv.put("poll//job/history", JSON.stringify({ kind: "singleton", results: [earlier, earlier] }));
  assert.equal((await new JobHandle(client, "poll").inspect())?.consecutiveFailures, 0);
  let starts = 0;
  const body = (context: { readonly signal: AbortSignal }) => (++starts === 1 ? assert.fail() : untilAborted(context));
  await using _job = startSingleton(client, "poll", body).on("failure", () => undefined);
  await waitFor("the restart", () => starts === 2);
  const { results, consecutiveFailures } = (await new JobHandle(client, "poll").inspect())!;
  assert.deepEqual([results.length, consecutiveFailures], [3, 1]);
  assert.match(await registry.metrics(), /job_repeated_failures_total\{kind="singleton"\} 0\n/);
});

simulate("a command whose write gets no response in time rejects with a timeout", async (world) => {
  const [worker, operator] = [await world.connect(), await world.start()];
  await using _job = startSchedule(worker, "report", yearly, () => undefined);
  await untilLed(worker, "report");
  const write = operator.faults.holdResponse("KV/Txn");
  await assert.rejects(new JobHandle(operator.client, "report").pause({ timeout: "1s" }), {
    code: "TIMEOUT",
    outcome: "unknown",
  });
  await write.release();
});

simulate("a request whose response is lost is not sent again", async (world) => {
  const [worker, operator] = [await world.connect(), await world.start()];
  let runs = 0;
  await using _job = startSchedule(worker, "report", yearly, () => runs++);
  await untilLed(worker, "report");
  const write = operator.faults.holdResponse("KV/Txn");
  const rejected = assert.rejects(new JobHandle(operator.client, "report").requestRun(), { outcome: "unknown" });
  await waitFor("the run", () => runs === 1);
  write.drop();
  await rejected;
  await sleep(5000);
  assert.equal(runs, 1);
});

simulate("many jobs under one prefix are all listed", async (world) => {
  const client = await world.connect();
  const history = JSON.stringify({ kind: "singleton", results: [] });
  // A schedule with four instances has as many keys.
  const suffixes = ["//job/history", "", "/a", "/b", "/c", "/d"];
  for (let job = 0; job < 400; job++)
    await client
      .txn()
      .then(...suffixes.map((suffix) => op.put(`jobs/${job}${suffix}`, history)))
      .commit();
  const { jobs, isTruncated } = await listJobs(client, { startsWith: "jobs/" });
  assert.deepEqual([jobs.length, isTruncated], [400, false]);
});

simulate("a resume ends no later pause than the one that it means", async (world) => {
  const [client, operator] = [await world.connect(), await world.start()];
  await using _job = startSchedule(client, "mail", yearly, () => undefined);
  await untilLed(client, "mail");
  const job = new JobHandle(client, "mail");
  await job.pause({ by: "ann" });
  const pausedAt = (await job.inspect())!.pause!.at;
  const write = operator.faults.holdRequest("KV/Txn");
  const late = new JobHandle(operator.client, "mail").resume();
  await write.reached;
  assert.equal(await job.resume({ pausedAt }), true);
  await job.pause({ by: "bob" });
  await write.release();
  assert.deepEqual([await late, await job.resume({ pausedAt })], [false, false]);
  assert.equal((await job.inspect())!.pause?.by, "bob");
});
