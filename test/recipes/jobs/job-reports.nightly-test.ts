// What a job refuses at its start, and how it reports work that did not happen.
import assert from "node:assert/strict";
import { once as nextEvent } from "node:events";
import { test } from "node:test";
import * as prometheus from "prom-client";
import {
  collectMetrics,
  JobHandle,
  type ScheduleContext,
  startSchedule,
  startSingleton,
} from "../../../recipes/index.ts";
import { readJob } from "../../../recipes/jobs/job-info.ts";
import { parseCron } from "../../../recipes/jobs/slot-cursor.ts";
import type { Client, QuorateError } from "../../../sdk/index.ts";
import { jobText } from "../../../tools/cli/printers/jobs.ts";
import { checkJob } from "../../../tools/diagnostics/doctor/jobs.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const yearly = "0 0 29 2 *";
const everyMinute = "* * * * *";
const untilAborted = ({ signal }: Pick<ScheduleContext, "signal">) => nextEvent(signal, "abort");
const doNothing = (): undefined => undefined;

async function findingsOf(client: Client): Promise<string[]> {
  const job = await readJob(client, "job", new AbortController().signal);
  return checkJob(job!, client.clock.wallMs()).map(({ code }) => code);
}

for (const isRequested of [false, true]) {
  simulate(
    `a ${isRequested ? "requested" : "scheduled"} run that a shutdown cuts short is reported once`,
    async (world) => {
      const client = await world.connect();
      const handle = new JobHandle(client, "job");
      const pattern = isRequested ? yearly : everyMinute;
      const first = startSchedule(await world.connect(), "job", pattern, untilAborted, { gracePeriod: "1s" });
      await sleep(1000);
      if (isRequested) await handle.requestRun();
      await waitFor("the run", async () => (await handle.inspect())?.running !== undefined, 70_000, 500);
      await first.close();
      assert.match(String(world.warnings), /job job was shut down during its run/);
      assert.deepEqual(await findingsOf(client), ["job.interrupted"]);
      const codes: string[] = [];
      for (let deploy = 0; deploy < 2; deploy++) {
        await using next = startSchedule(client, "job", pattern, doNothing);
        next.on("failure", (error) => codes.push((error as QuorateError).code));
        await sleep(1000);
      }
      const results = (await handle.inspect())!.results.map(({ state, error }) => [state, error?.code]);
      assert.deepEqual([codes, results], [["RUN_INTERRUPTED"], [["failed", "RUN_INTERRUPTED"]]]);
      assert.deepEqual(await findingsOf(client), ["job.failed"]);
    },
  );
}

simulate("shutdowns never abandon a slot, even if each ends in a kill, but three crashes do", async (world) => {
  const slots: number[] = [];
  const failures: unknown[] = [];
  const deploy = async () => {
    const { client, process } = await world.start();
    const body = ({ scheduledAt }: ScheduleContext) => new Promise(() => slots.push(scheduledAt.getTime()));
    const job = startSchedule(client, "job", everyMinute, body, { retryInterrupted: true, session: { ttl: "6s" } });
    job.on("failure", (error) => failures.push(error)).on("warning", doNothing);
    return { job, process };
  };
  for (const isShutdown of [true, false, true, true, false, true, false]) {
    const runs = slots.length;
    const { job, process } = await deploy();
    await waitFor("the run", () => slots.length > runs, 70_000, 100);
    if (isShutdown) void job.close();
    await sleep(500);
    process.kill();
  }
  assert.deepEqual([new Set(slots).size, failures], [1, []]);
  await deploy();
  await waitFor("the failure", () => failures.length === 1);
  assert.match(String(failures[0]), /crashed or lost leadership 3 times/);
});

simulate("a run that kills its process shows in the metrics of each next process while it stands by", async (world) => {
  const timesMs: number[] = [];
  for (let crash = 0; crash < 6; crash++) {
    const registry = new prometheus.Registry();
    using _metrics = collectMetrics(prometheus, { registry });
    const { client, process } = await world.start();
    const kill = () => new Promise(() => process.kill());
    startSchedule(client, "job", "* * * * * *", kill).on("failure", doNothing).on("warning", doNothing);
    await sleep(500);
    const [, seconds] =
      /job_last_repeated_failure_timestamp_seconds\{kind="schedule"\} (\S+)/.exec(await registry.metrics()) ?? [];
    if (seconds !== undefined) timesMs.push(Number(seconds) * 1000);
    if (crash > 2) assert(client.clock.wallMs() - timesMs.at(-1)! < 2000);
    await waitFor("the crash", () => process.isDead, 30_000, 100);
  }
  assert.equal(new Set(timesMs).size, 3);
});

simulate(
  "one client refuses a second job of one name, unless it is the same or the first is closing",
  async (world) => {
    const client = await world.connect();
    const refusal = { code: "INVALID_ARGUMENT", message: /already runs it as the schedule "\* \* \* \* \* UTC"/ };
    const first = startSchedule(client, "job", everyMinute, doNothing);
    assert.throws(() => startSchedule(client, "job", yearly, doNothing), refusal);
    assert.throws(() => startSchedule(client, "job", everyMinute, doNothing, { timeZone: "Asia/Tokyo" }), refusal);
    assert.throws(() => startSingleton(client, "job", doNothing), refusal);
    await startSchedule(client, "job", ` ${everyMinute}`, doNothing).close();
    void first.close();
    const second = startSingleton(client, "job", untilAborted);
    assert.throws(() => startSchedule(client, "job", yearly, doNothing), /already runs it as a singleton/);
    void second.close();
    await using third = startSchedule(client, "job", yearly, doNothing);
    await waitFor("the leadership", () => third.state === "running");
  },
);

simulate("instances that disagree on the pattern show in job show and doctor", async (world) => {
  const client = await world.connect();
  await using _first = startSchedule(client, "job", yearly, doNothing);
  await sleep(1000);
  const second = startSchedule(await world.connect(), "job", everyMinute, doNothing);
  await sleep(1000);
  const show = async () => jobText((await new JobHandle(client, "job").inspect())!, client.clock.wallMs());
  assert.match(await show(), /disagree.*Leader: .*with 0 0 29 2 \* \(UTC\)\nStandby: .*with \* \* \* \* \* \(UTC\)/s);
  assert.deepEqual(await findingsOf(client), ["schedule.patternsDiffer"]);
  await second.close();
  assert.doesNotMatch(await show(), /disagree/);
  assert.deepEqual(await findingsOf(client), []);
});

simulate("a missed slot that a new pattern or a pause discards is reported", async (world) => {
  const client = await world.connect();
  const deploy = async (pattern: string) => {
    await using _job = startSchedule(client, "job", pattern, doNothing);
    await sleep(1000);
  };
  await deploy("0 * * * * *");
  await sleep(60_000);
  await deploy(everyMinute);
  await sleep(60_000);
  await new JobHandle(client, "job").pause();
  await sleep(120_000);
  await deploy(everyMinute);
  assert.deepEqual(
    world.warnings.map((text) => /skipped (.*) since/.exec(text)?.[1]),
    ["at least 1 slot", "1 slot"],
  );
});

test("a time zone is a name or link of the IANA database, or an offset", () => {
  const parse = (timeZone: string) => parseCron("0 3 * * *", timeZone, new Date(0));
  const links = ["UTC", "utc", "GMT", "CET", "EST", "PRC", "GB", "EST5EDT", "US/Pacific", "Asia/Kolkata", "Etc/GMT+5"];
  for (const timeZone of [...Intl.supportedValuesOf("timeZone").filter((_, at) => at % 10 === 0), ...links])
    parse(timeZone);
  assert.equal(parse("+02:00").nextRun(new Date(0))?.toISOString(), "1970-01-01T01:00:00.000Z");
  for (const timeZone of ["BST", "bst", "IST", "CST", "PST", "AST", "ECT", "JST", "SystemV/EST5EDT"])
    assert.throws(() => parse(timeZone), { code: "INVALID_ARGUMENT", message: /not in the IANA time zone database/ });
});

test("times in the hour that a clock change skips are merged", () => {
  const runs = parseCron("0,30 2 * * *", "Europe/Berlin", new Date(0)).nextRuns(2, new Date("2027-03-27T12:00Z"));
  assert.deepEqual(
    runs.map((run) => run.toISOString()),
    ["2027-03-28T01:00:00.000Z", "2027-03-29T00:00:00.000Z"],
  );
});
