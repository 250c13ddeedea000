// The backup flags of a printed join command.
import type { BackupSettings } from "../../../proto/gen/quoratepb/token.ts";
import type { BackupConfig } from "../../config.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { flagsByName } from "./flags-table.ts";

/** Any member may save a backup, so each needs these flags. A location contains no credentials. */
export function backupFlags(backup: BackupConfig | BackupSettings | undefined): string {
  if (backup === undefined) return "";
  const { location, maxBackups } = backup;
  const intervalMs = Number(backup.intervalMs);
  const interval = intervalMs % 3600_000 === 0 ? `${intervalMs / 3600_000}h` : `${intervalMs / 1000}s`;
  return Object.entries({ "backup-location": location, "backup-interval": interval, "max-backups": `${maxBackups}` })
    .filter(([name, value]) => value !== flagsByName.get(name)?.default)
    .map(([name, value]) => ` --${name} ${shellQuote(value)}`)
    .join("");
}
