// `job list|show|run|withdraw|pause|resume|delete`: shows and steers schedules and singletons.

import { listJobs } from "../../../recipes/for-tools.ts";
import { scanJobs } from "../../console/live/job-scan.ts";
import type { Command } from "../client/command.ts";
import { CommandError } from "../client/command-error.ts";
import { orderFlags, orderOf } from "../client/order-flags.ts";
import { deniedListHelp, listReadable } from "../client/readable-list.ts";
import { needsSupport, onJob, report } from "../job/order.ts";
import { run, withdraw } from "../job/requests.ts";
import { jobJson, jobTable, jobText, requestText } from "../printers/jobs.ts";
import { lines, print } from "../printers/report.ts";

const list: Command = {
  name: "job list",
  usage: "[prefix]",
  summary: "Lists the schedules and singletons, with their next runs and last results",
  details:
    "A user who may not read the whole prefix, or without one all keys, gets the jobs that their roles cover. " +
    `${deniedListHelp} ` +
    "A singleton that has never failed or returned is listed only while it has an instance or a pause.",
  async run(context) {
    context.expectAtMost(1, "job list takes at most a prefix");
    const [startsWith = ""] = context.args;
    const found = await listReadable(context, "jobs", {
      prefix: startsWith,
      all: (client) => listJobs(client, { startsWith, ...context.callOptions }),
      readable: scanJobs,
    });
    const jobs = found.jobs.filter(({ name }) => name.startsWith(startsWith));
    await print(context, jobs.map(jobJson), () => jobTable(jobs, Date.now()));
    if (found.isTruncated)
      context.warn("The search skipped keys, so jobs may be missing. Pass a prefix to search fewer.");
  },
};

const show = onJob(
  {
    name: "job show",
    summary: "Shows the instances, the pause, the requests and the last ten results of a job",
    isReadOnly: true,
  },
  async (context, handle) => {
    const { name } = handle;
    const job = await handle.inspect(context.callOptions);
    if (job === undefined)
      throw new CommandError(
        `failed to show job ${name}: there is none of this name; run quorate job list to see all jobs`,
      );
    await print(context, jobJson(job), () => jobText(job, Date.now()));
  },
);

const pause = onJob(
  {
    name: "job pause",
    summary: "Pauses a schedule or singleton until it is resumed, also across deploys",
    details: `A schedule finishes a run in progress, whereas the task of a singleton is told to stop. ${needsSupport}`,
    flags: orderFlags,
  },
  async (context, job) => {
    const { name } = job;
    const isNew = await job.pause(await orderOf(context));
    await report(context, name, isNew, isNew ? `Paused job ${name}.` : `Job ${name} is paused already.`);
    const { requests = [] } = (await job.inspect(context.callOptions)) ?? {};
    const note = "These requests are waiting, and run despite the pause. To cancel them, use quorate job withdraw.";
    if (requests.length > 0) context.warn(lines([note, ...requests.map(requestText)]).trimEnd());
  },
);

const resume = onJob(
  {
    name: "job resume",
    summary: "Ends the pause of a job",
    details: `A schedule skips the slots of the pause, even if no instance was running, unless it has missed: "all". ${needsSupport}`,
  },
  async (context, job) => {
    const { name } = job;
    const wasPaused = await job.resume(context.callOptions);
    await report(context, name, wasPaused, wasPaused ? `Resumed job ${name}.` : `Job ${name} is not paused.`);
  },
);

const remove = onJob(
  {
    name: "job delete",
    summary: "Deletes the records of a job that no instance runs any more",
    details: "It never deletes the marker of a one-time task.",
  },
  async (context, job) => {
    const { name } = job;
    await job.delete(context.callOptions);
    await report(context, name, true, `Deleted job ${name}.`);
  },
);

export const commands: readonly Command[] = [list, show, run, withdraw, pause, resume, remove];
