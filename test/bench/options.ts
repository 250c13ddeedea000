// Shared by the command lines of all benchmarks.

/** An invalid command line. */
export class UsageError extends Error {
  override readonly name = "UsageError";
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
