// Renders help for client commands from their declarations.
import type { Argv } from "yargs";
import { addFlagHelp, createYargs } from "../yargs.ts";
import { type CommandDescription, loadCommands, summaryOf } from "./command-description.ts";
import { commandTable } from "./commands-table.ts";
import { globalFlags } from "./global-flags.ts";

/** Returns help for the command named by `words`, or else a list of the commands that start with them. */
export async function helpText(words: readonly string[]): Promise<string> {
  const name = words.join(" ");
  const commands = await loadCommands(commandTable, words[0]);
  const command = commands.find((candidate) => candidate.name === name);
  return `${await (command === undefined ? listHelp(name, commands) : commandHelp(command)).getHelp()}\n`;
}

function listHelp(group: string, commands: readonly CommandDescription[]): Argv {
  const parser = createYargs().usage(`quorate ${group === "" ? "" : `${group} `}<command> [flags]`);
  for (const command of commands) parser.command(`${command.name} ${command.usage ?? ""}`.trim(), summaryOf(command));
  if (group === "") parser.command("serve [flags]", "Runs a cluster member (see quorate serve --help)");
  return addFlagHelp(parser, globalFlags, "Global flags:").epilog(
    "Global flags can also be set by environment variables: QUORATECTL_ENDPOINTS or ETCDCTL_ENDPOINTS for --endpoints.",
  );
}

function commandHelp(command: CommandDescription): Argv {
  const { name, usage = "", details, flags = [], isStandalone, isExperimental } = command;
  const parser = addFlagHelp(
    createYargs().usage(`quorate ${name} ${usage}\n\n${summaryOf(command)}.`),
    flags.filter(({ isHidden }) => !isHidden),
    "Flags:",
  );
  if (details !== undefined) parser.epilog(details).epilog("");
  if (isExperimental) parser.epilog("This command, its flags and its output may change in a minor release.").epilog("");
  const names = globalFlags.map((flag) => `${flag.short === undefined ? "" : `-${flag.short} `}--${flag.name}`);
  return isStandalone ? parser : parser.epilog(`Global flags (see quorate options): ${names.join(", ")}`);
}
