// Renders docs/reference/cli.md from the command and flag declarations.

import { type CommandDescription, loadCommands, summaryOf } from "../../tools/cli/client/command-description.ts";
import { commandTable } from "../../tools/cli/client/commands-table.ts";
import { globalFlags, variablesOf } from "../../tools/cli/client/global-flags.ts";
import type { Flag } from "../../tools/cli/flag.ts";
import { flagGroups, olderFlags } from "../../tools/cli/serve/flags-table.ts";
import { withChoices } from "../../tools/cli/serve/help.ts";

const code = (text: string): string => (text === "" ? "" : `\`${text}\``);
const prose = (text: string): string =>
  text.replace(/`[^`]*`|<[\w-]+>/g, (match) => (match.startsWith("<") ? code(match) : match));
const row = (cells: readonly string[]): string => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;

/** `variableOf` adds a column with each flag's environment variable. */
function flagTable(flags: readonly Flag[], variableOf?: (flag: Flag) => string): string {
  const head = ["Flag", "Default", ...(variableOf ? ["Environment variable"] : []), "Description"];
  const rows = flags.map((flag) => [
    code(`${flag.short ? `-${flag.short}, ` : ""}--${flag.name}`),
    code(flag.default),
    ...(variableOf ? [code(variableOf(flag))] : []),
    prose(flag.help),
  ]);
  return [head, head.map(() => "---"), ...rows].map(row).join("\n");
}

function serverFlagTable(flags: readonly Flag[]): string {
  const labels = { "no-effect": "No effect", unsupported: "Rejected unless set to the default" };
  const described = flags
    .map(withChoices)
    .map((flag) =>
      "reason" in flag.effect
        ? { ...flag, help: `${flag.help} **${labels[flag.effect.kind]}:** ${flag.effect.reason}.` }
        : flag,
    );
  return flagTable(described, ({ name, isCommandLineOnly }) =>
    isCommandLineOnly ? "" : `QUORATE_${name.toUpperCase().replaceAll("-", "_")}`,
  );
}

function commandSection(command: CommandDescription): string[] {
  const { name, usage = "", details, flags = [], isStandalone } = command;
  return [
    `### ${name}`,
    code(`quorate ${name} ${usage}`.trim()),
    `${summaryOf(command)}.${isStandalone ? " Does not accept the global flags." : ""}`,
    ...(details ? [prose(details).replace(/^ {2}(?=\S)/gm, "    ")] : []),
    ...(flags.length > 0 ? [flagTable(flags.filter(({ isHidden }) => !isHidden))] : []),
  ];
}

/** Returns the Markdown of the page. */
export async function render(): Promise<string> {
  const blocks = [
    "# Command-line reference",
    "Generated from the declarations in `tools/cli/`. Do not edit.",
    "## Server flags",
    "`quorate [serve] [flags]` runs a cluster member. Precedence, highest first: the command line, `QUORATE_*` variables, " +
      "`ETCD_*` variables, `--config-file`, `QUORATE_DEFAULT_*` variables, the default.",
    ...flagGroups.flatMap(({ title, flags }) => [`### ${title}`, serverFlagTable(flags)]),
    "### Deprecated flags",
    serverFlagTable(olderFlags),
    "## Global flags",
    "Client commands accept these flags. A flag overrides its `QUORATECTL_*` variable, which overrides the `ETCDCTL_*` one.",
    flagTable(globalFlags, ({ name }) => (name === "help" ? "" : variablesOf(name)[0]!)),
    "## Commands",
    ...(await loadCommands(commandTable)).flatMap(commandSection),
  ];
  return `${blocks.join("\n\n")}\n`;
}
