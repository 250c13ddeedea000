// `job run` and `job withdraw`.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import type { JobHandle, JobOrderOptions, JobResult, SlotSelection } from "../../../recipes/for-tools.ts";
import { QuorateError } from "../../../sdk/index.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { orderFlags, orderOf } from "../client/order-flags.ts";
import { confirm } from "../client/prompt.ts";
import { parseTimestampMs } from "../client/timestamp.ts";
import { onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { endText, requestText, slotsText } from "../printers/jobs.ts";
import { isJsonOutput, lines, print } from "../printers/report.ts";
import { needsSupport, onJob, report } from "./order.ts";

export const run = onJob(
  {
    name: "job run",
    summary: "Runs a schedule once more, or its past slots, even while it is paused",
    details:
      "Requests run in order, one run at a time, and none is repeated. A past slot gets its own time as scheduledAt, " +
      `and the schedule's position does not move. A range continues after a failure. ${needsSupport} ` +
      "Exit status with --wait: 1 if a run has failed, 7 if the request was withdrawn, and 9 if the wait timed out or was " +
      "interrupted.",
    flags: [
      flag.string("at", "Run the past slot at this time, such as 2026-01-31T03:00:00Z"),
      flag.string("from", "Run the past slots from this time on, inclusive; at most 1000"),
      flag.string("to", "The end of that range, inclusive"),
      flag.boolean("yes", "Run a range without confirmation"),
      flag.boolean("wait", "Wait for the runs, and exit with their result"),
      flag.duration("timeout", "Time limit for --wait, after which the request stays; 0s for none"),
      ...orderFlags,
    ],
  },
  async (context, job) => {
    const { flags } = context;
    if (flags.isSet("timeout") && !flags.boolean("wait")) throw badArguments("--timeout requires --wait");
    // An unsupported format must fail before anything runs.
    isJsonOutput(context);
    const { selection, subject } = await selectSlots(context, job);
    const options = { ...(await orderOf(context)), ...selection };
    if (flags.boolean("wait")) return runAndWait(context, job, options);
    const isNew = await job.requestRun(options);
    const text = isNew
      ? `Requested ${subject} of job ${job.name}.`
      : `An earlier request for ${subject} of job ${job.name} is still waiting.`;
    await report(context, job.name, isNew, `${text} See quorate job show for its result.`);
  },
);

function readTime({ flags }: CommandContext, name: string): Date | undefined {
  if (!flags.isSet(name)) return undefined;
  const timeMs = parseTimestampMs(flags.string(name));
  if (timeMs > 0) return new Date(timeMs);
  const expected = "a time with its offset, such as 2026-01-31T03:00:00Z or 2026-01-31T04:00+01:00";
  throw badArguments(`invalid --${name} "${flags.string(name)}": expected ${expected}`);
}

/** Returns the slots that the flags select, once a range is confirmed. */
async function selectSlots(
  context: CommandContext,
  job: JobHandle,
): Promise<{ readonly selection: SlotSelection; readonly subject: string }> {
  const { flags, io } = context;
  const [at, from, to] = ["at", "from", "to"].map((name) => readTime(context, name));
  if ((from === undefined) !== (to === undefined) || (at !== undefined && from !== undefined))
    throw badArguments("pass either --at, or both --from and --to");
  if (from === undefined) return { selection: { at }, subject: slotsText({ from: at, to: at, runs: 1 }) };
  const slots = await job.pastSlots({ from, to, ...context.callOptions });
  const selection = { from: slots[0], to: slots.at(-1) };
  const subject = slotsText({ ...selection, runs: slots.length });
  if (flags.boolean("yes")) return { selection, subject };
  context.warn(`This runs ${subject} of job ${job.name}, including any that have run before.`);
  if (io.input.isTTY === true && (await confirm("Continue?", io))) return { selection, subject };
  throw new CommandError(`failed to run job ${job.name}: it was not confirmed, so nothing was requested; add --yes`);
}

async function runAndWait(
  context: CommandContext,
  job: JobHandle,
  options: JobOrderOptions & SlotSelection,
): Promise<void> {
  const { name } = job;
  using stop = onStop();
  const timeout = context.flags.durationMs("timeout") || undefined;
  const onResult = (result: JobResult): void => context.warn(lines([endText(result)]).trimEnd());
  const results = await job.run({ ...options, timeout, signal: stop.signal, onResult }).catch((error: unknown) => {
    if (!(error instanceof QuorateError)) throw error;
    if (error.code === "CONFLICT") throw new CommandError(error.message, exitStatus.conflict);
    if (!["TIMEOUT", "ABORTED", "INDETERMINATE"].includes(error.code)) throw error;
    const advice = `The request may still run: see quorate job show ${shellQuotePositional(name)}, and quorate job withdraw`;
    throw new CommandError(`${stop.signal.aborted ? "interrupted" : error.message}\n${advice}`, exitStatus.unfinished);
  });
  const failures = results.filter(({ state }) => state !== "done").length;
  await print(context, { job: name, results }, () =>
    lines([`Runs of job ${name}: ${results.length - failures} done, ${failures} failed.`]),
  );
  if (failures > 0) throw new CommandError(`failed to run job ${name}: the log of each instance above has its error`);
}

export const withdraw = onJob(
  {
    name: "job withdraw",
    summary: "Withdraws a request for runs that have not started",
    details: "A run in progress continues. If several requests are waiting, pass --id or --all.",
    flags: [
      flag.string("id", "The request, as job show names it"),
      flag.boolean("all", "Withdraw every waiting request"),
    ],
  },
  async (context, job) => {
    const { flags, callOptions } = context;
    const { name } = job;
    if (flags.isSet("id") && flags.boolean("all")) throw badArguments("pass either --id or --all");
    const failure = `failed to withdraw a request of job ${name}`;
    const waiting = (await job.inspect(callOptions))?.requests;
    if (waiting === undefined)
      throw new CommandError(`${failure}: there is no job of this name; run quorate job list to see all jobs`);
    const chosen = flags.isSet("id") ? waiting.filter(({ id }) => id === flags.string("id")) : waiting;
    if (chosen.length > 1 && !flags.boolean("all"))
      throw new CommandError(
        `${failure}: several are waiting; pass --id or --all\n${lines(chosen.map(requestText)).trimEnd()}`,
      );
    const withdrawn: string[] = [];
    for (const { id } of chosen) if (await job.withdraw(id, callOptions)) withdrawn.push(id);
    // A script must not take a request that has started meanwhile for withdrawn.
    if (withdrawn.length === 0 && !flags.boolean("all"))
      throw new CommandError(
        `${failure}: no such request is waiting; run quorate job show to see whether it has started`,
      );
    await print(context, { job: name, isChanged: withdrawn.length > 0, withdrawn }, () =>
      lines([`Withdrawn requests of job ${name}: ${withdrawn.join(", ") || "none"}.`]),
    );
  },
);
