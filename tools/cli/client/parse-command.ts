// Finds the client command on a command line and parses its arguments. As in etcdctl, flags and arguments may come in any
// order, global flags may precede the command, and command words may be abbreviated to a unique prefix.

import type { Flag } from "../flag.ts";
import { nearestName } from "../nearest-name.ts";
import { areConflicting, repetitionInCommand } from "../repeated-flags.ts";
import { type ArgumentError, type ParsedArguments, parseArguments } from "../yargs.ts";
import { type CommandDescription, type CommandTable, loadCommands, nextWords } from "./command-description.ts";
import { CommandError, exitStatus } from "./command-error.ts";
import { globalFlags } from "./global-flags.ts";

/** A command to run, or a request for help on the commands that start with `words`. */
export type Parsed<Command extends CommandDescription> =
  | ({ readonly kind: "command"; readonly command: Command } & ParsedArguments)
  | { readonly kind: "help"; readonly words: readonly string[] };

/** An unknown command or an invalid flag. `words` are the command words recognized so far. */
export class UsageError extends CommandError {
  readonly words: readonly string[];

  constructor(message: string, words: readonly string[]) {
    super(message, exitStatus.error);
    this.words = words;
  }
}

/** Parses the flags and positional arguments of one command. @throws UsageError */
export function parseCommandArguments(
  args: readonly string[],
  flags: readonly Flag[],
  words: readonly string[],
): ParsedArguments {
  const parsed = parseArguments(args, flags, "pflag");
  const [error] = parsed.errors;
  if (error !== undefined) throw new UsageError(errorMessage(error, flags), words);
  return parsed;
}

/** Returns etcdctl's message for the error, with a suggestion if a flag has a similar name. */
function errorMessage({ kind, name, arg }: ArgumentError, flags: readonly Flag[]): string {
  const isLong = arg.startsWith("--");
  if (kind === "missing-value") return `flag needs an argument: ${isLong ? arg : `'${name}' in ${arg}`}`;
  // No flag has white space in its name. This is a value, such as a private key in PEM format, so it is not shown.
  if (/\s/.test(isLong ? name : arg)) return "unknown flag: a value starts with a dash; put -- before the arguments";
  // What follows the letter may be a password, as in `-uroot:password`.
  if (!isLong) return `unknown shorthand flag: '${name}' in -${name}${arg === `-${name}` ? "" : "..."}`;
  const names = flags.map((flag) => flag.name);
  const near = nearestName(name, names);
  return `unknown flag: --${name}${didYouMean(near === undefined ? [] : [`--${near}`])}`;
}

const didYouMean = (names: readonly string[]): string =>
  names.length === 0 ? "" : `\n\nDid you mean this?\n${names.map((name) => `\t${name}\n`).join("")}`;

/** Returns the positional arguments that precede `--` and the first flag that is not global. */
export function leadingWords(args: readonly string[]): readonly string[] {
  const parsed = parseArguments(args, globalFlags, "pflag");
  return parsed.args.slice(0, parsed.dashAt);
}

/** Returns all flags that a command accepts. */
export const flagsOf = ({ flags = [], isStandalone }: CommandDescription): readonly Flag[] => [
  ...(isStandalone ? globalFlags.filter(({ name }) => name === "help") : globalFlags),
  ...flags,
];

/** Finds the command, loads its module and parses its arguments. @throws UsageError */
export async function parseCommand<Command extends CommandDescription>(
  args: readonly string[],
  table: CommandTable<Command>,
): Promise<Parsed<Command>> {
  const leading = leadingWords(args);
  if (leading[0] === "help") return { kind: "help", words: leading.slice(1) };
  const words: string[] = [];
  for (const typed of leading) {
    words.push(expandWord(typed, words, await nextWords(table, words)));
    const commands = await loadCommands(table, words[0]);
    const command = commands.find(({ name }) => name === words.join(" "));
    if (command === undefined) continue;
    const parsed = parseCommandArguments(args, flagsOf(command), words);
    if (parsed.given.get("help")?.at(-1) === "true") return { kind: "help", words };
    const dashAt = parsed.dashAt === undefined ? undefined : parsed.dashAt - words.length;
    const given = resolveRepeated(command, parsed.given, words);
    return { ...parsed, kind: "command", command, given, args: parsed.args.slice(words.length), dashAt };
  }
  // The words name at most a group, such as `lease`. Report an invalid flag, or list the group's commands.
  parseCommandArguments(args, globalFlags, words);
  return { kind: "help", words };
}

/** Returns the values that count, so that no command has to handle a repeated flag. @throws UsageError */
function resolveRepeated(
  command: CommandDescription,
  given: ParsedArguments["given"],
  words: readonly string[],
): ParsedArguments["given"] {
  const resolved = new Map(given);
  for (const flag of flagsOf(command)) {
    const values = given.get(flag.name) ?? [];
    const repetition = repetitionInCommand(command.name, flag, globalFlags.includes(flag));
    // The values may be secrets.
    if (repetition === "refuse" && areConflicting(flag, values))
      throw new UsageError(`flag --${flag.name} takes one value, but is given different ones; keep one of them`, words);
    // The overridden values of other types stay, because an invalid one is an error in etcdctl too.
    if (repetition === "last" && flag.type === "list" && values.length > 1) resolved.set(flag.name, values.slice(-1));
  }
  return resolved;
}

/** Expands an abbreviated command word. @throws UsageError if it is unknown or ambiguous. */
function expandWord(typed: string, words: readonly string[], choices: readonly string[]): string {
  if (choices.includes(typed)) return typed;
  const matches = choices.filter((choice) => choice.startsWith(typed));
  if (matches.length === 1) return matches[0]!;
  const program = ["quorate", ...words].join(" ");
  throw new UsageError(`unknown command "${typed}" for "${program}"${didYouMean(matches)}`, words);
}
