// Tells apart the clusters that have saved backups in one location, without asking any of them.
import { lineageOf } from "../core/state/cluster/lineage.ts";
import { type BackupLocation, BackupLocationError, formatIdentity, type StoredBackup } from "./location.ts";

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

/**
 * Describes the latest backup of each cluster, so that an operator can choose one. It reads only a few pages of each.
 *
 * @throws The signal's abort reason.
 */
export async function describeClusters(
  location: BackupLocation,
  clusters: readonly (readonly StoredBackup[])[],
  signal: AbortSignal,
): Promise<string> {
  const lines: string[] = [];
  for (const backups of clusters) {
    const latest = backups.at(-1);
    if (latest === undefined) continue;
    const identity = backups.find((backup) => backup.identity !== undefined)?.identity;
    const cluster = identity === undefined ? "No identity (release 0.3)" : `Identity ${formatIdentity(identity)}`;
    const peerUrls = await location.readOrigin(latest, signal).then(
      (origin) => origin?.peerUrls.join(", ") || "unknown",
      (error: unknown) => {
        // A listed backup may be unreadable: the credentials may allow only listing, or it may be archived.
        if (error instanceof BackupLocationError) return `unknown (${error.message})`;
        throw error;
      },
    );
    const time = new Date(latest.createdAtMs).toISOString().replace(".000", "");
    const size = `${(latest.sizeBytes / 1_000_000).toFixed(1)} MB`;
    lines.push(
      `  ${cluster}: the latest of ${backups.length} is ${latest.url}`,
      // The URLs come from the backup file and are untrusted, so control characters are replaced.
      `    saved ${time} at revision ${latest.revision}, ${size}, peer URLs: ${peerUrls.replace(/\p{C}/gu, "?")}`,
    );
  }
  return [...lines, "`quorate snapshot status FILE` shows the number of keys in a local file."].join("\n");
}
