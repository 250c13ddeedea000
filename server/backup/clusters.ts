// Tells apart the clusters that have saved backups in one location, without asking any of them.
import { lineageOf } from "../state/cluster/lineage.ts";
import { type BackupLocation, formatIdentity, type StoredBackup } from "./location.ts";

/**
 * Returns the backups of each cluster, in the given order. A backup of release 0.3 has no identity, so it belongs to the
 * first cluster with its cluster ID and the lineage ID in the file.
 *
 * @throws BackupLocationError, or the signal's abort reason.
 */
export async function groupByCluster(
  location: BackupLocation,
  backups: readonly StoredBackup[],
  signal: AbortSignal,
): Promise<StoredBackup[][]> {
  const clusters = new Map<string, StoredBackup[]>();
  for (const backup of backups) {
    const { clusterId } = backup;
    const lineageId = backup.identity === undefined ? await location.readLineage(backup, signal) : undefined;
    const isSuccessor = (other: StoredBackup): boolean =>
      other.clusterId === clusterId && other.identity !== undefined && lineageOf(other.identity) === lineageId;
    const identity = backup.identity ?? backups.find(isSuccessor)?.identity;
    const key = identity === undefined ? `${clusterId} ${lineageId}` : `${identity}`;
    clusters.set(key, [...(clusters.get(key) ?? []), backup]);
  }
  return [...clusters.values()];
}

/** Returns one indented line per cluster, with its latest backup. */
export function describeClusters(clusters: readonly (readonly StoredBackup[])[]): string {
  const lines = clusters.map((backups) => {
    const identity = backups.find((backup) => backup.identity !== undefined)?.identity;
    const cluster = identity === undefined ? "No identity (release 0.3)" : `Identity ${formatIdentity(identity)}`;
    return `  ${cluster}: the latest of ${backups.length} is ${backups.at(-1)?.url}`;
  });
  return lines.join("\n");
}
