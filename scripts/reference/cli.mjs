// Renders docs/reference/cli.md from the compiled command and flag declarations.
import { loadCommands, summaryOf } from "../../dist/tools/cli/client/command-description.js";
import { commandTable } from "../../dist/tools/cli/client/commands-table.js";
import { globalFlags, variablesOf } from "../../dist/tools/cli/client/global-flags.js";
import { flagGroups, olderFlags } from "../../dist/tools/cli/serve/flags-table.js";
import { withChoices } from "../../dist/tools/cli/serve/help.js";

const code = (text) => (text === "" ? "" : `\`${text}\``);
const prose = (text) => text.replace(/`[^`]*`|<[\w-]+>/g, (match) => (match.startsWith("<") ? code(match) : match));
const row = (cells) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;

/** `variableOf` adds a column with each flag's environment variable. */
function flagTable(flags, variableOf) {
  const head = ["Flag", "Default", ...(variableOf ? ["Environment variable"] : []), "Description"];
  const rows = flags.map((flag) => [
    code(`${flag.short ? `-${flag.short}, ` : ""}--${flag.name}`),
    code(flag.default),
    ...(variableOf ? [code(variableOf(flag))] : []),
    prose(flag.help),
  ]);
  return [head, head.map(() => "---"), ...rows].map(row).join("\n");
}

function serverFlagTable(flags) {
  const labels = { "no-effect": "No effect", unsupported: "Rejected unless set to the default" };
  const described = flags
    .map(withChoices)
    .map((flag) =>
      flag.effect.reason
        ? { ...flag, help: `${flag.help} **${labels[flag.effect.kind]}:** ${flag.effect.reason}.` }
        : flag,
    );
  return flagTable(described, ({ name, isCommandLineOnly }) =>
    isCommandLineOnly ? "" : `QUORATE_${name.toUpperCase().replaceAll("-", "_")}`,
  );
}

const commandSection = ({ name, usage = "", summary, details, flags = [], isStandalone, isExperimental }) => [
  `### ${name}`,
  code(`quorate ${name} ${usage}`.trim()),
  `${summaryOf({ summary, isExperimental })}.${isStandalone ? " Does not accept the global flags." : ""}`,
  ...(details ? [prose(details).replace(/^ {2}(?=\S)/gm, "    ")] : []),
  ...(flags.length > 0 ? [flagTable(flags.filter(({ isHidden }) => !isHidden))] : []),
];

/** Returns the Markdown of the page. */
export async function render() {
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
    flagTable(globalFlags, ({ name }) => (name === "help" ? "" : variablesOf(name)[0])),
    "## Commands",
    ...(await loadCommands(commandTable)).flatMap(commandSection),
  ];
  return `${blocks.join("\n\n")}\n`;
}
