// Renders `quorate --help` and the help for client commands from their declarations.
import type { Argv } from "yargs";
import { addFlagHelp, createYargs } from "../yargs.ts";
import { type CommandDescription, loadCommands, summaryOf } from "./command-description.ts";
import { commandSections, commandTable } from "./commands-table.ts";
import { globalFlags } from "./global-flags.ts";

/** Returns help for the command named by `words`, or else a list of the commands that start with them. */
export async function helpText(words: readonly string[]): Promise<string> {
  if (words.length === 0) return overview();
  if (words.length === 1 && words[0] === "all") return fullOverview();
  const name = words.join(" ");
  const commands = await loadCommands(commandTable, words[0]);
  const command = commands.find((candidate) => candidate.name === name);
  return `${await (command === undefined ? listHelp(name, commands) : commandHelp(command)).getHelp()}\n`;
}

const nameColumns = 19;

/** yargs starts a column at a tab, and wraps the text within it. */
const row = (name: string, text: string): string => `  ${name.padEnd(nameColumns)}\t${text}`;

async function overviewRow(word: string): Promise<string> {
  const family = await loadCommands(commandTable, word);
  if (family.length === 1) return row(family[0]!.name, summaryOf(family[0]!));
  return row(`${word} ...`, family.map(({ name }) => name.slice(word.length + 1)).join(", "));
}

/** What an application team does, and the command for it. */
const dailyJobs: { readonly [word: string]: string } = {
  service: "List, drain and register the instances of services",
  config: "Publish, compare and roll back configuration",
  job: "Inspect, run and pause schedules and singletons",
  queue: "Read items, retry dead letters and pause queues",
  lock: "Run a command under a lock",
  app: "Give applications their credentials and permissions",
  explain: "Find out why a lock, queue or service is stuck",
  doctor: "Check the cluster and its applications",
  console: "Do most of this in a browser",
};

/** Fits on one screen, and loads no command. */
async function overview(): Promise<string> {
  const parser = createYargs().usage("quorate <command> [flags]");
  for (const [word, job] of Object.entries(dailyJobs)) parser.epilog(`  ${word.padEnd(9)}\t${job}`);
  parser.epilog("").epilog(row("Server:", "serve (the default command)"));
  for (const [title, table] of Object.entries(commandSections)) {
    const others = [...table.keys()].filter((word) => !Object.hasOwn(dailyJobs, word));
    parser.epilog(row(`${title}:`, others.join(", ")));
  }
  parser.epilog("\nRun 'quorate <command> --help' for details, or 'quorate help all' for a list.");
  return `${await parser.getHelp()}\n`;
}

async function fullOverview(): Promise<string> {
  const parser = createYargs().usage("quorate <command> [flags]");
  parser.epilog("Server:").epilog(row("serve", "Runs a cluster member (the default command)"));
  for (const [title, table] of Object.entries(commandSections)) {
    parser.epilog(`\n${title}:`);
    for (const word of table.keys()) parser.epilog(await overviewRow(word));
  }
  parser.epilog("\nRun 'quorate <command> --help' for a command's flags, and 'quorate serve --help' for the server's.");
  return `${await parser.getHelp()}\n`;
}

function listHelp(group: string, commands: readonly CommandDescription[]): Argv {
  const parser = createYargs().usage(`quorate ${group} <command> [flags]`);
  for (const command of commands) parser.command(`${command.name} ${command.usage ?? ""}`.trim(), summaryOf(command));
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
