// Tells apart the clusters that have saved backups in one location, without asking any of them.

import { type BackupLocation, BackupLocationError, formatIdentity, type StoredBackup } from "./location.ts";

/** Returns the backups of each cluster, in the given order. */
export function groupByCluster(backups: readonly StoredBackup[]): StoredBackup[][] {
  return [...Map.groupBy(backups, ({ identity }) => identity).values()];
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
      `  Identity ${formatIdentity(latest.identity)}: the latest of ${backups.length} is ${latest.url}`,
      // The URLs come from the backup file and are untrusted, so control characters are replaced.
      `    saved ${time} at revision ${latest.revision}, ${size}, peer URLs: ${peerUrls.replace(/\p{C}/gu, "?")}`,
    );
  }
  return [...lines, "`quorate snapshot status FILE` shows the number of keys in a local file."].join("\n");
}
