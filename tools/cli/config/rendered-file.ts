// The output file of `config render`, and the command that makes a program load it.
import { constants, existsSync } from "node:fs";
import { access, chmod, realpath, rm, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { readFileIfExists, replaceFile } from "../../../lib/files/atomic-file.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { TimeLimit } from "../../../lib/time/time-limit.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { Environment } from "../client/flag-values.ts";
import { startShellCommand } from "../process/program.ts";

export interface RenderedFileOptions {
  readonly path: string;
  readonly mode: number;
  /** Shell command to run after a change; empty for none. */
  readonly reloadCommand: string;
  readonly reloadTimeoutMs: number;
  /** The environment of the reload command. */
  readonly environment: Environment;
  readonly warn: (message: string) => void;
}

/**
 * Replaces the file and runs the reload command. If that fails, restores and reloads the previous content, so that the
 * program does not load a rejected release at its next start. Resolves with whether anything changed.
 *
 * @throws CommandError if the file cannot be written or the command fails.
 */
export async function updateFile(text: string, options: RenderedFileOptions): Promise<boolean> {
  try {
    return await replaceAndReload(text, options);
  } catch (error) {
    if (error instanceof CommandError) throw error;
    const { message, code, syscall } = error as NodeJS.ErrnoException;
    const isForeign = code === "EPERM" && syscall?.endsWith("chmod");
    const remedy = isForeign ? "; the file belongs to another user, so set --mode to its current mode" : "";
    throw new CommandError(`failed to write ${options.path}: ${message}${remedy}`, exitStatus.io);
  }
}

async function replaceAndReload(text: string, options: RenderedFileOptions): Promise<boolean> {
  const { mode, reloadCommand, warn } = options;
  const previous = await readFileIfExists(options.path);
  // Replace the target of a symbolic link, not the link.
  const path = previous === undefined ? options.path : await realpath(options.path);
  const owner = previous === undefined ? undefined : await stat(path);
  // Exists from before the write until the reload has succeeded. Otherwise, after a crash between the two, the next run
  // would find the file up to date and never reload it.
  const marker = join(dirname(path), `.${basename(path)}.reload-pending`);
  // A file that is mounted alone may be in a read-only directory. Without a marker, a reload may always be pending.
  const canMark = previous === undefined || (await isWritable(dirname(path)));
  if (text === previous) {
    if ((owner!.mode & 0o777) !== mode) await chmod(path, mode);
    if (reloadCommand === "" || (canMark && !existsSync(marker))) return false;
  }
  if (reloadCommand !== "" && canMark) await replaceFile(marker, "");
  if (text !== previous) await replaceFile(path, text, { mode, owner });
  if (reloadCommand === "") return true;
  const failure = await reload(options);
  if (failure === undefined) {
    if (canMark) await rm(marker, { force: true });
    return true;
  }
  if (previous !== undefined && previous !== text) {
    await replaceFile(path, previous, { mode, owner });
    const secondFailure = await reload(options);
    if (secondFailure !== undefined)
      warn(`failed to reload the previous ${options.path}: the command ${secondFailure}`);
    else if (canMark) await rm(marker, { force: true });
  }
  throw new CommandError(`failed to reload ${options.path}: the command ${failure}`);
}

const isWritable = (path: string): Promise<boolean> =>
  access(path, constants.W_OK).then(
    () => true,
    () => false,
  );

/**
 * Runs the reload command and returns why it failed, if it did. Its output goes to stderr only: it may quote a secret,
 * and the reason is stored in the cluster.
 */
async function reload(options: RenderedFileOptions): Promise<string | undefined> {
  const { reloadCommand, reloadTimeoutMs, environment, warn } = options;
  using timeout = new TimeLimit(systemClock, reloadTimeoutMs, { ref: true });
  try {
    const { child, ended } = await startShellCommand(reloadCommand, timeout.signal, {
      environment,
      // The command may start the server in the background.
      leftovers: "leave",
      stdio: ["ignore", 2, 2],
      warn,
    });
    await ended;
    if (timeout.signal.aborted) return `timed out after ${reloadTimeoutMs} ms`;
    const { exitCode, signalCode } = child;
    if (exitCode === 0) return undefined;
    return signalCode === null ? `exited with status ${exitCode}` : `was killed by ${signalCode}`;
  } catch (error) {
    return `could not be run: ${(error as Error).message}`;
  }
}
