// `snapshot list`: lists the scheduled backups in a directory or an S3 prefix, without contacting a cluster.
import { describeClusters, groupByCluster } from "../../../server/backup/clusters.ts";
import { BackupLocationError, formatIdentity, withLocation } from "../../../server/backup/location.ts";
import type { Command } from "../client/command.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import { onStop } from "../client/until-signal.ts";
import { print, table, timeOf } from "../printers/report.ts";

export const listCommand: Command = {
  name: "snapshot list",
  usage: "<location>",
  summary: "Lists the scheduled backups in a directory or an s3:// location, oldest first",
  details: "The location is the members' --backup-location. S3 credentials come from the usual AWS_* variables.",
  async run(context) {
    const url = context.onlyArgument("snapshot list expects one argument: a directory or s3://bucket/prefix");
    const { scheduled, manual, clusters, choices } = await list(url);
    const backups = scheduled.map(({ createdAtMs, revision, clusterId, identity, sizeBytes, url }) => ({
      created: timeOf(createdAtMs),
      revision,
      clusterId: clusterId.toString(16),
      identity: formatIdentity(identity),
      sizeBytes,
      url,
    }));
    const rows = backups.map(({ created, revision, clusterId, identity, sizeBytes, url }) => [
      created,
      String(revision),
      clusterId,
      identity,
      `${(sizeBytes / 1_000_000).toFixed(1)} MB`,
      url,
    ]);
    await print(context, backups, () =>
      table(["Created", "Revision", "Cluster ID", "Identity", "Size", "Location"], rows),
    );
    if (backups.length === 0) context.warn(`There are no backups in ${url}.`);
    if (clusters.length > 1) {
      context.warn(
        `Warning: ${url} holds backups of ${clusters.length} clusters, so a restore has to name its file.\n${choices}`,
      );
    }
    for (const file of manual)
      context.warn(`Not a scheduled backup: ${file.url}, written ${timeOf(file.modifiedAtMs)}.`);
  },
};

/** `choices` describes the clusters if there are several. */
async function list(url: string) {
  using stop = onStop();
  return await withLocation(url, async (location) => {
    const scheduled = await location.list(stop.signal);
    const clusters = groupByCluster(scheduled);
    const choices = clusters.length > 1 ? await describeClusters(location, clusters, stop.signal) : "";
    return { scheduled, clusters, choices, manual: await location.listManual(stop.signal) };
  }).catch((cause: unknown) => {
    if (cause instanceof BackupLocationError) throw new CommandError(cause.message, exitStatus.io, { cause });
    if (stop.signal.aborted) throw new CommandError("interrupted", undefined, { cause });
    throw cause;
  });
}
