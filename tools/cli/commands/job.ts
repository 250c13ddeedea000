// `job list|show|run|pause|resume|delete`: shows and steers schedules and singletons.

import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { JobHandle, listJobs } from "../../../recipes/for-tools.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { scanJobs } from "../../console/live/job-scan.ts";
import type { Command } from "../client/command.ts";
import { CommandError } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";
import { jobJson, jobTable, jobText } from "../printers/jobs.ts";
import { lines, print } from "../printers/report.ts";

const needsSupport = "Fails, and names the instance, if one has an SDK that would ignore this.";

const orderFlags = [
  flag.string("reason", "Why; shown by job show"),
  flag.string("by", "Who gives the order (default: the user of the credentials or $USER, and this host)"),
];

const list: Command = {
  name: "job list",
  usage: "[prefix]",
  summary: "Lists the schedules and singletons, with their next runs and last results",
  details: "A user who may not read the whole prefix, or without one all keys, gets the jobs that their roles cover.",
  async run(context) {
    context.expectAtMost(1, "job list takes at most a prefix");
    const { jobs, isTruncated } = await listReadable(context, context.args[0] ?? "");
    await print(context, jobs.map(jobJson), () => jobTable(jobs, Date.now()));
    if (isTruncated) context.warn("The search skipped keys, so jobs may be missing. Pass a prefix to search fewer.");
  },
};

/** An application's role covers the names of its jobs, but no prefix that they share. */
async function listReadable(context: CommandContext, startsWith: string): ReturnType<typeof listJobs> {
  const client = await context.client();
  try {
    return await listJobs(client, { startsWith, ...context.callOptions });
  } catch (error) {
    const user = isDenied(error) ? clusterUserOf(context) : "";
    if (user === "") throw error;
    const { jobs, isTruncated } = await scanJobs(client, user, new AbortController().signal);
    context.warn(`Listing only the jobs that user ${user} may read.`);
    return { jobs: jobs.filter(({ name }) => name.startsWith(startsWith)), isTruncated };
  }
}

/** Returns the user of the password or the certificate, or `""` if the credentials name none. */
function clusterUserOf(context: CommandContext): string {
  const login = context.flags.string("user").split(":")[0]!;
  if (login !== "") return login;
  const { cert, certFile } = readTls(context.flags, "") ?? {};
  const pem = certFile === undefined ? cert : readFileSync(certFile);
  return pem === undefined ? "" : certificateNames(new X509Certificate(pem)).commonName;
}

/** Declares a command whose one argument is the name of a job. */
function onJob(
  command: Omit<Command, "usage" | "run">,
  run: (context: CommandContext, job: JobHandle) => Promise<void>,
): Command {
  return {
    ...command,
    usage: "<name>",
    async run(context) {
      const name = context.onlyArgument(`${command.name} requires one name: run quorate job list to see all jobs`);
      await run(context, new JobHandle(await context.client(), name));
    },
  };
}

const report = (context: CommandContext, job: string, isChanged: boolean, text: string): Promise<void> =>
  print(context, { job, isChanged }, () => lines([text]));

function orderOf(context: CommandContext): Parameters<JobHandle["pause"]>[0] {
  const { flags, callOptions } = context;
  const user = clusterUserOf(context) || process.env["USER"] || process.env["USERNAME"];
  const by = flags.string("by") || (user ? `${user}@${hostname()}` : hostname());
  return { by, reason: flags.string("reason") || undefined, ...callOptions };
}

const show = onJob(
  { name: "job show", summary: "Shows the instances, the pause and the last ten results of a job" },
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

const run = onJob(
  {
    name: "job run",
    summary: "Asks a schedule for one further run, even while it is paused",
    details: `The run starts when no other is in progress, and job show gives its result. ${needsSupport}`,
    flags: orderFlags,
  },
  async (context, job) => {
    const { name } = job;
    const isNew = await job.requestRun(orderOf(context));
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
  async (context, job) => {
    const { name } = job;
    const isNew = await job.pause(orderOf(context));
    await report(context, name, isNew, isNew ? `Paused job ${name}.` : `Job ${name} is paused already.`);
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

export const commands: readonly Command[] = [list, show, run, pause, resume, remove];
