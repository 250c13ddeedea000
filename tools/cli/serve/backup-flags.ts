// The backup flags of a printed join command.

import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { BackupSettings } from "../../../proto/gen/quoratepb/token.ts";
import { flagsByName } from "./flags-table.ts";
import { localSchedule } from "./resolve-backup.ts";

/** Any member may save a backup, so each needs these flags. A location contains no credentials. */
export function backupFlags(backup: BackupSettings | undefined): string {
  if (backup === undefined) return "";
  const { location, intervalMs, maxBackups } = backup;
  const local = flagsOf("", localSchedule.intervalMs, localSchedule.maxBackups);
  return Object.entries(flagsOf(location, Number(intervalMs), Number(maxBackups)))
    .filter(([name, value]) => value !== (location === "" ? local[name] : flagsByName.get(name)?.default))
    .map(([name, value]) => ` --${name} ${shellQuote(value)}`)
    .join("");
}

function flagsOf(location: string, intervalMs: number, maxBackups: number): { readonly [name: string]: string } {
  const interval = intervalMs % 3600_000 === 0 ? `${intervalMs / 3600_000}h` : `${intervalMs / 1000}s`;
  return { "backup-location": location, "backup-interval": interval, "max-backups": `${maxBackups}` };
}
