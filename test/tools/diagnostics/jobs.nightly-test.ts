// The doctor's findings about schedules.
import assert from "node:assert/strict";
import { once as nextEvent } from "node:events";
import { test } from "node:test";
import { findRecordedJobs } from "../../../recipes/for-tools.ts";
import { JobHandle, Mutex, type ScheduleContext, startSchedule } from "../../../recipes/index.ts";
import { ignoreCodes } from "../../../tools/diagnostics/client-errors.ts";
import { checkJob } from "../../../tools/diagnostics/doctor/jobs.ts";
import { runDoctor } from "../../../tools/diagnostics/index.ts";
import { eachTarget } from "../../recipes/support.ts";
import { waitFor } from "../../support/wait.ts";

eachTarget((world) => {
  test("the doctor reports schedules that hang, have timed out or are late", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const hang = ({ signal }: ScheduleContext) => nextEvent(signal, "abort");
    // Each schedule has missed exactly one slot, and its next one is almost a day away.
    const slot = new Date(Date.now() - 60_000);
    const pattern = `${slot.getUTCMinutes()} ${slot.getUTCHours()} * * *`;
    const start = async (name: string, body: (context: ScheduleContext) => unknown, runTimeout?: number) => {
      const since = new Date(slot.getTime() - 3_600_000);
      await client.kv.put(prefix + name, JSON.stringify({ pattern: `${pattern} UTC`, since }));
      const options = { gracePeriod: 1, ...(runTimeout === undefined ? {} : { runTimeout }) };
      return startSchedule(client, prefix + name, pattern, body, options).on("failure", () => undefined);
    };
    await using hung = await start("hung", hang);
    await using limited = await start("limited", hang, 1);
    await using healthy = await start("healthy", () => undefined);
    await using _lock = await new Mutex(client, `${prefix}lock`).acquire();
    await waitFor("the runs", async () => {
      const runs = await Promise.all([hung, limited, healthy].map((job) => job.lastRun()));
      return runs.map((run) => run?.state).join() === "running,failed,done";
    });
    await waitFor("the doctor's finding", async () =>
      (await runDoctor(client, { timeoutMs: 30_000 })).some(
        ({ code, values }) => code === "schedule.timedOut" && values["name"] === `${prefix}limited`,
      ),
    );
    await limited.close();
    const { signal } = new AbortController();
    const findingsAfter = async (minutes: number) =>
      (await findRecordedJobs(client, [`${prefix}limited`], signal)).jobs
        .filter(({ info }) => info.name.startsWith(prefix))
        .flatMap((job) => checkJob(job, Date.now() + minutes * 60_000))
        .map(({ code, values }) => `${code} ${String(values["name"]).slice(prefix.length)}`)
        .sort();
    const timedOut = "schedule.timedOut limited";
    assert.deepEqual(await findingsAfter(0), [timedOut]);
    assert.deepEqual(await findingsAfter(6), ["schedule.slow hung", timedOut]);
    const late = ["schedule.blocked hung", "schedule.late healthy", timedOut, "schedule.unattended limited"];
    assert.deepEqual(await findingsAfter(25 * 60), late);
    await new JobHandle(client, `${prefix}limited`).pause();
    assert.deepEqual(await findingsAfter(25 * 60), ["job.paused limited", ...late.slice(0, -1)]);
  });

  test("the doctor reports a timeout of a requested run, until a later run succeeds", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}report`;
    let runs = 0;
    const body = ({ signal }: ScheduleContext) => (++runs === 1 ? nextEvent(signal, "abort") : undefined);
    await using _job = startSchedule(client, name, "0 0 29 2 *", body, { runTimeout: 1 }).on(
      "failure",
      () => undefined,
    );
    const findingsAfterRun = async (count: number) => {
      // A leader leaves the election for a moment after a timeout.
      const request = () =>
        new JobHandle(client, name).requestRun().catch(ignoreCodes("NOT_FOUND", "FAILED_PRECONDITION"));
      await waitFor("the request", async () => (await request()) === true);
      await waitFor("its result", async () => (await new JobHandle(client, name).inspect())?.results.length === count);
      const { jobs } = await findRecordedJobs(client, [name], new AbortController().signal);
      return jobs
        .filter(({ info }) => info.name === name)
        .flatMap((job) => checkJob(job, Date.now()).map(({ code }) => code));
    };
    assert.deepEqual([await findingsAfterRun(1), await findingsAfterRun(2)], [["schedule.timedOut"], []]);
  });
});
