// What the commands that steer a job share.

import { JobHandle } from "../../../recipes/for-tools.ts";
import type { Command } from "../client/command.ts";
import type { CommandContext } from "../client/context.ts";
import type { RecipeUse } from "../client/permission-advice.ts";
import { lines, print } from "../printers/report.ts";

export const needsSupport = "Fails, and names the instance, if one has an SDK that would ignore this.";

/** Declares a command whose one argument is the name of a job. */
export function onJob(
  { isReadOnly, ...command }: Omit<Command, "usage" | "uses" | "run"> & Pick<RecipeUse, "isReadOnly">,
  run: (context: CommandContext, job: JobHandle) => Promise<void>,
): Command {
  return {
    ...command,
    usage: "<name>",
    uses: { declaredIn: ["schedules", "singletons"], ...(isReadOnly && { isReadOnly }) },
    async run(context) {
      const name = context.onlyArgument(`${command.name} requires one name: run quorate job list to see all jobs`);
      await run(context, new JobHandle(await context.client(), name));
    },
  };
}

export const report = (context: CommandContext, job: string, isChanged: boolean, text: string): Promise<void> =>
  print(context, { job, isChanged }, () => lines([text]));
