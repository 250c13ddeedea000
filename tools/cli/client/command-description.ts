// Declarations of client commands. Parsing, help, completion and the CLI reference are derived from them.
import type { Flag } from "../flag.ts";

export interface CommandDescription {
  /** The command's words, such as `lease grant`. */
  readonly name: string;
  /** Positional arguments as shown in help, such as `<key> [range_end]`. */
  readonly usage?: string;
  /** One line, without a final period. */
  readonly summary: string;
  /** Additional help text. */
  readonly details?: string;
  readonly flags?: readonly Flag[];
  /** The command accepts neither the global flags nor their environment variables, like etcd's proxies. */
  readonly isStandalone?: true;
  /** The command, its flags and its output may change in a minor release; see docs/compatibility.md. */
  readonly isExperimental?: true;
}

/** Returns the line that describes a command in lists, in its help and in the reference. */
export const summaryOf = ({ summary, isExperimental }: CommandDescription): string =>
  isExperimental ? `${summary} (experimental)` : summary;

/** Maps the first word of each command to a loader for the module that declares it. */
export type CommandTable<Command extends CommandDescription = CommandDescription> = ReadonlyMap<
  string,
  () => Promise<{ readonly commands: readonly Command[] }>
>;

/** Loads the commands whose first word is `word`, or all commands if `word` is omitted. */
export async function loadCommands<Command extends CommandDescription>(
  table: CommandTable<Command>,
  word?: string,
): Promise<readonly Command[]> {
  if (word === undefined) return (await Promise.all([...table.keys()].map((key) => loadCommands(table, key)))).flat();
  const module = await table.get(word)?.();
  return module?.commands.filter(({ name }) => name.split(" ")[0] === word) ?? [];
}

/** Returns the command words that can follow `words`. Loads only the module of the first word. */
export async function nextWords(table: CommandTable, words: readonly string[]): Promise<readonly string[]> {
  if (words.length === 0) return [...table.keys()];
  return (await loadCommands(table, words[0]))
    .map(({ name }) => name.split(" "))
    .filter((parts) => parts.length > words.length && words.every((word, index) => parts[index] === word))
    .map((parts) => parts[words.length]!);
}
