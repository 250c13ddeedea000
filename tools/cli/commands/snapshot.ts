// `snapshot save`: streams a snapshot from one member to a file.
import { type FileHandle, open, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { isS3Url } from "../../../server/backup/location.ts";
import { digestBytes, readDigest } from "../../../server/backup/snapshot-file.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import type { ProgressBar } from "../client/progress-bar.ts";
import { commands as fileCommands } from "./snapshot-file.ts";
import { listCommand } from "./snapshot-list.ts";
import { restore } from "./snapshot-restore.ts";

const megabyte = 1_000_000;

export const commands: readonly Command[] = [
  {
    name: "snapshot save",
    usage: "<file>",
    summary: "Saves a snapshot of one member to a file",
    run,
  },
  listCommand,
  ...fileCommands,
  restore,
];

/**
 * Writes to `<path>.part` and renames it after verifying the checksum, so that `path` never holds a partial snapshot.
 */
async function run(context: CommandContext): Promise<void> {
  const path = context.onlyArgument("snapshot save expects one argument");
  if (isS3Url(path)) {
    const remedy = "For backups to S3, start the members with --backup-location";
    throw badArguments(`failed to save a snapshot to ${path}: this command writes only local files. ${remedy}`);
  }
  if (path.endsWith("/") || (await stat(path).catch(() => undefined))?.isDirectory())
    throw badArguments(`failed to save a snapshot to ${path}: it is a directory; name a file`);
  const endpoints = await context.endpoints();
  if (endpoints.length !== 1) {
    const found = `snapshot must be requested to one selected node, not multiple [${endpoints.join(" ")}]`;
    throw badArguments(found);
  }
  const client = await context.connect(endpoints);
  const partPath = `${path}.part`;
  const file = await open(partPath, "w", 0o600).catch((cause: Error) => {
    throw new CommandError(`failed to write ${partPath}: ${cause.message}`, exitStatus.io, { cause });
  });
  try {
    await copy(client.maintenance.snapshot(), file, context.progressBar("saving"));
    await file.sync();
    await file.close();
    systemDisk.rename(partPath, path);
    await systemDisk.syncDir(dirname(path));
  } catch (error) {
    await file.close();
    await rm(partPath, { force: true });
    if ((error as NodeJS.ErrnoException).code !== "EBUSY") throw error;
    // Overwriting it in place could destroy the earlier snapshot without leaving a complete one.
    const message = `failed to replace ${path}: it is a mount point; mount its directory instead`;
    throw new CommandError(message, exitStatus.io, { cause: error });
  }
  await context.out.write(`Snapshot saved at ${path}\n`);
}

/** Copies the stream to `file` and verifies it: the last 32 bytes are the SHA-256 of the preceding bytes. */
async function copy(
  chunks: AsyncIterable<{ readonly blob: Uint8Array; readonly remainingBytes: number }>,
  file: FileHandle,
  progress: ProgressBar,
): Promise<void> {
  async function* written(): AsyncIterable<Uint8Array> {
    let savedBytes = 0;
    for await (const { blob, remainingBytes } of chunks) {
      await file.writeFile(blob);
      savedBytes += blob.length;
      progress.update(savedBytes / (savedBytes + remainingBytes), `${Math.floor(savedBytes / megabyte)} MB`);
      yield blob;
    }
  }
  const { digest, isValid } = await readDigest(written());
  progress.clear();
  if (digest.length < digestBytes) throw new CommandError("snapshot is empty or truncated", exitStatus.io);
  if (!isValid) throw new CommandError("snapshot checksum mismatch: the data was corrupted in transit", exitStatus.io);
}
