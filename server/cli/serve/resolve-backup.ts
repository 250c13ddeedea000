// Resolves the flags of scheduled backups.
import { awsSdkInstallCommand, BackupLocationError, parseLocation } from "../../backup/location.ts";
import type { BackupConfig } from "../../config.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

/** Returns undefined if backups are disabled. */
export function resolveBackup(table: SettingsTable, problems: Problem[], warnings: string[]): BackupConfig | undefined {
  const location = table.string("backup-location");
  const intervalMs = table.durationMs("backup-interval");
  const maxBackups = table.integer("max-backups");
  // The time in a backup's name has a resolution of one second.
  if (intervalMs < 1000 || intervalMs % 1000 !== 0)
    problems.push(table.problem("backup-interval", "at least 1s, in whole seconds", "1h"));
  if (maxBackups < 1) problems.push(table.problem("max-backups", "at least 1", "72"));
  if (location === "") {
    for (const name of ["backup-interval", "max-backups"])
      if (table.setting(name) !== undefined)
        warnings.push(`${table.label(name)} has no effect without --backup-location`);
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
