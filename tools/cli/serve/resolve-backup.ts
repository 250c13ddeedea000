// Resolves the flags of scheduled backups.
import { resolve } from "node:path";
import { awsSdkInstallCommand, BackupLocationError, parseLocation } from "../../../server/backup/location.ts";
import type { BackupConfig } from "../../../server/config.ts";
import { dataFiles } from "../../../server/lib/data-files.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

/** The schedule of the default location, as in k3s. It is sparser than that of the flags, because it uses the data volume. */
export const localSchedule = { intervalMs: 12 * 3_600_000, maxBackups: 5 } as const;

/** Returns undefined if backups are disabled. */
export function resolveBackup(
  table: SettingsTable,
  dataDir: string,
  problems: Problem[],
  warnings: string[],
): BackupConfig | undefined {
  const isSet = (name: string): boolean => table.setting(name) !== undefined;
  const isLocal = !isSet("backup-location");
  const location = table.string("backup-location");
  const intervalMs =
    isLocal && !isSet("backup-interval") ? localSchedule.intervalMs : table.durationMs("backup-interval");
  const maxBackups = isLocal && !isSet("max-backups") ? localSchedule.maxBackups : table.integer("max-backups");
  // The time in a backup's name has a resolution of one second.
  if (intervalMs < 1000 || intervalMs % 1000 !== 0)
    problems.push(table.problem("backup-interval", "at least 1s, in whole seconds", "1h"));
  if (maxBackups < 1) problems.push(table.problem("max-backups", "at least 1", "72"));
  if (isLocal) return { location: resolve(dataDir, dataFiles.backups.name), intervalMs, maxBackups, isLocal };
  if (location === "" || location === "none") {
    for (const name of ["backup-interval", "max-backups"])
      if (isSet(name)) warnings.push(`${table.label(name)} has no effect, because backups are turned off`);
    return undefined;
  }
  try {
    const install = parseLocation(location) && awsSdkInstallCommand();
    if (install !== undefined) {
      const found = "an s3:// URL, but the AWS SDK is not installed";
      problems.push({ label: table.label("backup-location"), found, expected: "the AWS SDK", suggestion: install });
    }
  } catch (error) {
    if (!(error instanceof BackupLocationError)) throw error;
    // The value is not repeated, because it may contain credentials.
    problems.push(table.problem("backup-location", "a directory or an s3:// URL", "s3://bucket/prefix", error.message));
  }
  return { location, intervalMs, maxBackups };
}
