// New credentials wait in a pending file until the cluster accepts them. A password therefore survives an interruption, and
// the file that an application is given is never one that is denied.
import { existsSync } from "node:fs";
import { rename, rm } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { writePrivateFile } from "../../../server/pki/pki-dir.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";

export interface Destination {
  readonly user: string;
  /** Undefined for stdout. */
  readonly path: string | undefined;
}

export const fileNameOf = (user: string): string => `${encodeURIComponent(user.replaceAll("/", "-"))}.context.json`;

/** Credentials for stdout wait in the working directory, under a name that no file's pending file has by default. */
export const pendingPathOf = ({ user, path }: Destination): string =>
  `${path ?? resolve(`${fileNameOf(user)}.stdout`)}.pending`;

export const hasPendingFile = (destination: Destination): boolean => existsSync(pendingPathOf(destination));

const writing = (path: string, work: Promise<void>): Promise<void> =>
  work.catch((cause: Error) => {
    throw new CommandError(`failed to write ${path}: ${cause.message}`, exitStatus.io, { cause });
  });

export function writePendingFile(destination: Destination, text: string): Promise<void> {
  const pending = pendingPathOf(destination);
  return writing(pending, writePrivateFile(pending, text));
}

export async function deletePendingFile(destination: Destination): Promise<void> {
  const pending = pendingPathOf(destination);
  if (existsSync(pending)) await writing(pending, rm(pending));
}

/** Moves the pending file, whose content is `text`, to its destination. */
export async function deliver({ out }: CommandContext, destination: Destination, text: string): Promise<void> {
  const { path } = destination;
  if (path === undefined) {
    await out.write(text);
    await out.flush();
    out.check();
    if (out.isGone) throw new CommandError("failed to write the output: the pipe is closed", exitStatus.io);
    return deletePendingFile(destination);
  }
  const move = async (): Promise<void> => {
    try {
      await rename(pendingPathOf(destination), path);
    } catch (error) {
      // A file that is mounted alone into a container can only be overwritten.
      if ((error as NodeJS.ErrnoException).code !== "EBUSY") throw error;
      await writePrivateFile(path, text);
      await deletePendingFile(destination);
    }
    await systemDisk.syncDir(dirname(path));
  };
  await writing(path, move());
}
