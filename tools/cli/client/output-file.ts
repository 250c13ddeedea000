// Checks an output path before a command changes anything.
import { mkdtempSync, rmdirSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { readFileIfExists } from "../../../lib/files/atomic-file.ts";
import { CommandError, exitStatus } from "./command-error.ts";

/** @throws CommandError unless a file can be created or replaced at `path`, with any missing parent directories. */
export function checkWritable(path: string): void {
  const find = (name: string) => statSync(name, { throwIfNoEntry: false });
  try {
    if (find(path)?.isDirectory()) throw new Error("it is a directory");
    let dir = dirname(resolve(path));
    while (find(dir) === undefined && dir !== dirname(dir)) dir = dirname(dir);
    // Permissions alone do not show whether the file system accepts a new entry.
    rmdirSync(mkdtempSync(join(dir, ".quorate-")));
  } catch (cause) {
    throw new CommandError(`failed to write ${path}: ${(cause as Error).message}`, exitStatus.io, { cause });
  }
}

/** Returns the text of a file that a command may replace, or undefined if it is missing or empty, so that nothing is lost. */
export async function readOutputFile(path: string): Promise<string | undefined> {
  const text = await readFileIfExists(path).catch((cause: Error) => {
    throw new CommandError(`failed to read ${path}: ${cause.message}`, exitStatus.io, { cause });
  });
  return text === "" ? undefined : text;
}

/** Creates the error for an existing file, in an output directory, that is not the command's own earlier output. */
export const cannotReplace = (what: string, reason: string, cause?: unknown): CommandError =>
  new CommandError(`failed to replace ${what}: ${reason}; delete it, or choose another directory`, exitStatus.io, {
    cause,
  });
