// `snapshot list`: lists the scheduled backups in a directory or an S3 prefix, without contacting a cluster.
import {
  BackupLocationError,
  type ManualSnapshot,
  openBackupLocation,
  type StoredBackup,
} from "../../backup/location.ts";
import type { Command } from "../client/command.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import { onStop } from "../client/until-signal.ts";
import { print, shortTime, table } from "../printers/report.ts";

export const listCommand: Command = {
  name: "snapshot list",
  usage: "<location>",
  summary: "Lists the scheduled backups in a directory or an s3:// location, oldest first",
  details: "The location is the members' --backup-location. S3 credentials come from the usual AWS_* variables.",
  async run(context) {
    const url = context.onlyArgument("snapshot list expects one argument: a directory or s3://bucket/prefix");
    const { scheduled, manual } = await list(url);
    const backups = scheduled.map(({ createdAtMs, revision, clusterId, sizeBytes, url }) => ({
      created: shortTime(new Date(createdAtMs).toISOString()),
      revision,
      clusterId: clusterId.toString(16),
      sizeBytes,
      url,
    }));
    const rows = backups.map(({ created, revision, clusterId, sizeBytes, url }) => [
      ...[created, String(revision), clusterId, `${(sizeBytes / 1_000_000).toFixed(1)} MB`, url],
    ]);
    await print(context, backups, () => table(["Created", "Revision", "Cluster ID", "Size", "Location"], rows));
    if (backups.length === 0) context.warn(`There are no backups in ${url}.`);
    for (const file of manual)
      context.warn(
        `Not a scheduled backup: ${file.url}, written ${shortTime(new Date(file.modifiedAtMs).toISOString())}.`,
      );
  },
};

async function list(url: string): Promise<{ scheduled: StoredBackup[]; manual: ManualSnapshot[] }> {
  using stop = onStop();
  try {
    const location = await openBackupLocation(url);
    try {
      return { scheduled: await location.list(stop.signal), manual: await location.listManual(stop.signal) };
    } finally {
      location.close();
    }
  } catch (cause) {
    if (cause instanceof BackupLocationError) throw new CommandError(cause.message, exitStatus.io, { cause });
    if (stop.signal.aborted) throw new CommandError("interrupted", undefined, { cause });
    throw cause;
  }
}
