// `completion`: prints a shell completion script. The script calls `quorate completion words` for its candidates, so it stays
// valid when commands change.
import type { Command } from "../client/command.ts";
import { type CommandTable, loadCommands, nextWords } from "../client/command-description.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { globalFlags } from "../client/global-flags.ts";
import { flagsOf } from "../client/parse-command.ts";
import { flagGroups } from "../serve/flags-table.ts";

export const commands: readonly Command[] = [
  {
    name: "completion",
    usage: "<bash|zsh|fish|powershell>",
    summary: "Prints a shell completion script",
    run,
  },
];

async function run({ args, commandTable, out }: CommandContext): Promise<void> {
  const [shell = "", ...words] = args;
  if (shell === "words") return out.write((await completions(words, commandTable)).map((word) => `${word}\n`).join(""));
  if (!Object.hasOwn(scripts, shell))
    throw badArguments(`completion requires a shell: ${Object.keys(scripts).join(", ")}`);
  await out.write(scripts[shell]!);
}

/** Returns the candidates for the last of `words`, which is the word being completed. */
export async function completions(words: readonly string[], table: CommandTable): Promise<readonly string[]> {
  const partial = words.at(-1) ?? "";
  const before = words.slice(0, -1).filter((word) => !word.startsWith("-"));
  if (!partial.startsWith("-")) {
    const candidates = [...(await nextWords(table, before)), ...(before.length === 0 ? ["serve", "help"] : [])];
    return candidates.filter((word) => word.startsWith(partial)).sort();
  }
  const family = await loadCommands(table, before[0] ?? "");
  const command = family.find(({ name }) => `${before.join(" ")} `.startsWith(`${name} `));
  const clientFlags = command === undefined ? globalFlags : flagsOf(command);
  const flags = before[0] === "serve" ? flagGroups.flatMap((group) => [...group.flags]) : clientFlags;
  return flags.map(({ name }) => `--${name}`).filter((name) => name.startsWith(partial));
}

const bash = `# Completion for bash: source <(quorate completion bash)
_quorate() {
  local IFS=$'\\n'
  COMPREPLY=($(quorate completion words -- "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _quorate quorate
`;

const zsh = `# Completion for zsh: source <(quorate completion zsh)
_quorate() {
  local -a found
  found=("\${(@f)$(quorate completion words -- "\${(@)words[2,CURRENT]}" 2>/dev/null)}")
  compadd -- $found
}
compdef _quorate quorate
`;

const fish = `# Completion for fish: quorate completion fish | source
complete -c quorate -e
complete -c quorate -a '(quorate completion words -- (commandline -opc)[2..-1] (commandline -ct) 2>/dev/null)'
`;

const powershell = `# Completion for PowerShell: quorate completion powershell | Out-String | Invoke-Expression
Register-ArgumentCompleter -Native -CommandName quorate -ScriptBlock {
  param($wordToComplete, $commandAst, $cursorPosition)
  $words = @($commandAst.CommandElements | Select-Object -Skip 1 | Where-Object {
    $_.Extent.EndOffset -lt $cursorPosition } | ForEach-Object { $_.ToString() })
  quorate completion words '--' @words "$wordToComplete" 2>$null | ForEach-Object {
    [System.Management.Automation.CompletionResult]::new($_, $_, 'ParameterValue', $_) }
}
`;

const scripts: { readonly [shell: string]: string } = { bash, zsh, fish, powershell };
