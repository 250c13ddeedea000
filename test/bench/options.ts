// Shared by the command lines of all benchmarks.
import { type ParseArgsConfig, parseArgs } from "node:util";

/** An invalid command line. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** @throws UsageError if a flag is unknown or lacks its value. */
export function parseFlags<Flags extends NonNullable<ParseArgsConfig["options"]>>(
  args: readonly string[],
  options: Flags,
): ReturnType<typeof parseArgs<{ args: string[]; options: Flags }>>["values"] {
  try {
    return parseArgs({ args: [...args], options }).values;
  } catch (cause) {
    throw new UsageError((cause as Error).message, { cause });
  }
}

export const listOf = (text: string): string[] => text.split(",").filter((part) => part !== "");

export function numberOf(flag: string, text: string, min: number): number {
  const value = Number(text);
  const mustBeWhole = min === 1;
  if (!Number.isFinite(value) || value < min || (mustBeWhole && !Number.isInteger(value))) {
    throw new UsageError(`--${flag} ${text}: a ${mustBeWhole ? "whole " : ""}number of at least ${min} is needed`);
  }
  return value;
}

/** Returns the `choices` that a comma-separated list names in any case, or all of them without a list. */
export function selectionOf<T extends string>(flag: string, list: string | undefined, choices: readonly T[]): T[] {
  if (list === undefined) return [...choices];
  return [...new Set(listOf(list.toLowerCase()))].map((name) => {
    const choice = choices.find((each) => each.toLowerCase() === name);
    if (choice === undefined) throw new UsageError(`--${flag} ${name}: one of ${choices.join(", ")} is needed`);
    return choice;
  });
}
