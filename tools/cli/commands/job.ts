// `job list|show|run|pause|resume|delete`: shows and steers schedules and singletons.

import { hostname } from "node:os";
import {
  deleteJob,
  inspectJob,
  type JobOrderOptions,
  listJobs,
  pauseJob,
  resumeJob,
  runJob,
} from "../../../recipes/internal.ts";
import type { Client } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";
import { jobJson, jobTable, jobText } from "../printers/jobs.ts";
import { lines, print } from "../printers/report.ts";

const needsSupport = "Fails, and names the instance, if one has an SDK that would ignore this.";

const orderFlags = [
  flag.string("reason", "Why; shown by job show"),
  flag.string("by", "Who gives the order (default: the name in --user or $USER, and this host)"),
];

const list: Command = {
  name: "job list",
  usage: "[prefix]",
  summary: "Lists the schedules and singletons, with their next runs and last results",
  details: "Requires read permission on the prefix, such as jobs/, or without one on all keys.",
  async run(context) {
    context.expectAtMost(1, "job list takes at most a prefix");
    const [startsWith] = context.args;
    const { jobs, isTruncated } = await listJobs(await context.client(), { startsWith, ...context.callOptions });
    await print(context, jobs.map(jobJson), () => jobTable(jobs, Date.now()));
    if (isTruncated) context.warn("The search skipped keys, so jobs may be missing. Pass a prefix to search fewer.");
  },
};

/** Declares a command whose one argument is the name of a job. */
function onJob(
  command: Omit<Command, "usage" | "run">,
  run: (context: CommandContext, client: Client, name: string) => Promise<void>,
): Command {
  return {
    ...command,
    usage: "<name>",
    async run(context) {
      const name = context.onlyArgument(`${command.name} requires one name: run quorate job list to see all jobs`);
      await run(context, await context.client(), name);
    },
  };
}

const report = (context: CommandContext, job: string, isChanged: boolean, text: string): Promise<void> =>
  print(context, { job, isChanged }, () => lines([text]));

function orderOf({ flags, callOptions }: CommandContext): JobOrderOptions {
  const user = flags.string("user").split(":")[0] || process.env["USER"] || process.env["USERNAME"];
  const by = flags.string("by") || (user ? `${user}@${hostname()}` : hostname());
  return { by, reason: flags.string("reason") || undefined, ...callOptions };
}

const show = onJob(
  { name: "job show", summary: "Shows the instances, the pause and the last ten results of a job" },
  async (context, client, name) => {
    const job = await inspectJob(client, name, context.callOptions);
    if (job === undefined)
      throw new CommandError(
        `failed to show job ${name}: there is none of this name; run quorate job list to see all jobs`,
      );
    await print(context, jobJson(job), () => jobText(job, Date.now()));
  },
);

const run = onJob(
  {
    name: "job run",
    summary: "Asks a schedule for one further run, even while it is paused",
    details: `The run starts when no other is in progress, and job show gives its result. ${needsSupport}`,
    flags: orderFlags,
  },
  async (context, client, name) => {
    const isNew = await runJob(client, name, orderOf(context));
    const text = isNew
      ? `Requested a run of job ${name}.`
      : `An earlier request for a run of job ${name} is still waiting.`;
    await report(context, name, isNew, `${text} See quorate job show for its result.`);
  },
);

const pause = onJob(
  {
    name: "job pause",
    summary: "Pauses a schedule or singleton until it is resumed, also across deploys",
    details: `A schedule finishes a run in progress, whereas the task of a singleton is told to stop. ${needsSupport}`,
    flags: orderFlags,
  },
  async (context, client, name) => {
    const isNew = await pauseJob(client, name, orderOf(context));
    await report(context, name, isNew, isNew ? `Paused job ${name}.` : `Job ${name} is paused already.`);
  },
);

const resume = onJob(
  {
    name: "job resume",
    summary: "Ends the pause of a job",
    details: `A schedule runs the slots of the pause only if it has missed: "all". ${needsSupport}`,
  },
  async (context, client, name) => {
    const wasPaused = await resumeJob(client, name, context.callOptions);
    await report(context, name, wasPaused, wasPaused ? `Resumed job ${name}.` : `Job ${name} is not paused.`);
  },
);

const remove = onJob(
  {
    name: "job delete",
    summary: "Deletes the records of a job that no instance runs any more",
    details: "It never deletes the marker of a one-time task.",
  },
  async (context, client, name) => {
    await deleteJob(client, name, context.callOptions);
    await report(context, name, true, `Deleted job ${name}.`);
  },
);

export const commands: readonly Command[] = [list, show, run, pause, resume, remove].map((command) => ({
  ...command,
}));
