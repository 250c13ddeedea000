// Arguments, flags and errors that the `config` commands share.

import { ConfigError, encryptionKeysVariable, splitKeys } from "../../../recipes/for-tools.ts";
import { AuthError, InvalidArgumentError, QuorateError } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { readTextFile } from "../client/read-input.ts";
import { flag } from "../flag.ts";
import { escapeControls } from "../printers/report.ts";

/** There is no flag for the keys themselves, because other users can read a command line. */
export const keysFlag = flag.string(
  "encryption-keys-file",
  `File with the encryption keys, one per line, newest first; overrides ${encryptionKeysVariable}`,
);

/** Never returns `undefined`, for which the SDK would read `process.env` instead of the command's environment. */
export function readKeys({ flags, io }: CommandContext, flagName = "encryption-keys-file"): readonly string[] {
  if (io.environment["QUORATE_CONFIG_KEYS"]) {
    throw badArguments(`unknown variable QUORATE_CONFIG_KEYS: set ${encryptionKeysVariable} instead`);
  }
  const path = flags.string(flagName);
  const text = path === "" ? (io.environment[encryptionKeysVariable] ?? "") : readTextFile(path);
  const keys = splitKeys(text);
  if (keys.length === 0 && path !== "") throw badArguments(`invalid --${flagName}: ${path} is empty`);
  return keys;
}

/** Returns an integer flag, or `undefined` if it is not set. */
export function readCount({ flags }: CommandContext, name: string): number | undefined {
  if (!flags.isSet(name)) return undefined;
  const value = Number(flags.integer(name));
  if (value < 0 || !Number.isSafeInteger(value)) {
    throw badArguments(`invalid --${name}: expected a non-negative integer, got ${flags.string(name)}`);
  }
  return value;
}

/** Returns the paths of a list flag. A comma within double quotes is part of a name. */
export const readPaths = ({ flags }: CommandContext, name: string): string[] =>
  flags.occurrences(name).flatMap((list) => list.match(/(?:"(?:[^"\\]|\\.)*"|[^,])+/g) ?? []);

/** Parses a list flag of `name=value` pairs. */
export function readLabels({ flags }: CommandContext, name: string): Record<string, string> {
  const pairs = flags.list(name).map((pair) => {
    const at = pair.indexOf("=");
    if (at < 1) throw badArguments(`invalid --${name}: expected name=value, such as zone=eu-1, got ${pair}`);
    return [pair.slice(0, at), pair.slice(at + 1)];
  });
  return Object.fromEntries(pairs);
}

export interface ConfigCommand extends Omit<Command, "run"> {
  /** Maximum number of arguments, including the name. Default: 1. */
  readonly maxArguments?: number;
  run(context: CommandContext, name: string): Promise<void>;
}

/** Declares a command whose first argument is the name of a configuration. */
export const configCommand = ({ maxArguments = 1, run, ...description }: ConfigCommand): Command => ({
  uses: { declaredIn: ["config-releases"] },
  ...description,
  async run(context) {
    const [name] = context.args;
    if (!name) throw badArguments(`${description.name} requires a name: run quorate config list to see all names`);
    context.expectAtMost(maxArguments, `${description.name} takes ${description.usage}`);
    await run(context, name).catch((error: unknown) => {
      throw toCommandError(error);
    });
  },
});

/** Maps an error of the recipes to an exit status. */
export function toCommandError(error: unknown): unknown {
  if (error instanceof InvalidArgumentError) return badArguments(error.message);
  // Connection and authentication failures have the same message and status in every command.
  if (!(error instanceof QuorateError) || error instanceof AuthError || error.code === "UNAVAILABLE") return error;
  return new CommandError(escapeControls(error.message), statusOf(error), { cause: error });
}

function statusOf(error: QuorateError): number {
  if (error instanceof ConfigError) return error.code === "CONFIG_INVALID" ? exitStatus.invalidInput : exitStatus.error;
  if (error.code === "CONFLICT" || error.code === "FAILED_PRECONDITION") return exitStatus.conflict;
  return error.code === "TIMEOUT" || error.code === "INDETERMINATE" ? exitStatus.unfinished : exitStatus.error;
}
