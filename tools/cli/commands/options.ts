// `options`: lists the global flags.
import type { Command } from "../client/command.ts";
import type { CommandContext } from "../client/context.ts";
import { globalFlags } from "../client/global-flags.ts";
import { addFlagHelp, createYargs } from "../yargs.ts";

export const commands: readonly Command[] = [
  {
    name: "options",
    summary: "Lists the global flags",
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "options takes no arguments");
  const parser = createYargs().usage("These flags are accepted by all client commands.");
  await context.out.write(`${await addFlagHelp(parser, globalFlags, "Flags:").getHelp()}\n`);
}
