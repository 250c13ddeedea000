// What the commands that steer a job share.

import { hostname } from "node:os";
import { JobHandle, type JobOrderOptions } from "../../../recipes/for-tools.ts";
import type { Command } from "../client/command.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";
import { lines, print } from "../printers/report.ts";

export const needsSupport = "Fails, and names the instance, if one has an SDK that would ignore this.";

export const orderFlags = [
  flag.string("reason", "Why; shown by job show"),
  flag.string("by", "A name to record beside the user of the credentials"),
];

/** Declares a command whose one argument is the name of a job. */
export function onJob(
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

export const report = (context: CommandContext, job: string, isChanged: boolean, text: string): Promise<void> =>
  print(context, { job, isChanged }, () => lines([text]));

export async function orderOf(context: CommandContext): Promise<JobOrderOptions> {
  const { flags, callOptions } = context;
  const login = process.env["USER"] || process.env["USERNAME"];
  // Without a user, the SDK would name this process, which means nothing once the command has ended.
  const hasUser = (await (await context.client()).readStatedUser()) !== undefined;
  const by = flags.string("by") || (hasUser ? undefined : login ? `${login}@${hostname()}` : hostname());
  return { by, reason: flags.string("reason") || undefined, ...callOptions };
}
