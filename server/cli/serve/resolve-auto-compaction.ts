// Resolves --auto-compaction-mode and --auto-compaction-retention.
import type { AutoCompaction } from "../../replica/maintenance/auto-compactor.ts";
import { parseDurationMs, parseInteger } from "./flag-value.ts";
import type { Problem } from "./setting.ts";
import { type SettingsTable, typedAs } from "./settings-table.ts";

const hourMs = 60 * 60 * 1000;
const retentionName = "auto-compaction-retention";

/**
 * As in etcd, a plain number means hours, or revisions in revision mode. In revision mode etcd also accepts a duration
 * and uses its nanoseconds as the revision count; Quorate rejects that.
 */
export function resolveAutoCompaction(table: SettingsTable, problems: Problem[]): AutoCompaction | undefined {
  const text = table.string(retentionName);
  const isRevisions = table.string("auto-compaction-mode") === "revision";
  const count = parseInteger(text);
  const amount = isRevisions || count !== undefined ? count : parseDurationMs(text);
  if (amount === undefined || amount < 0) {
    const label = table.setting(retentionName)?.label ?? `--${retentionName}`;
    const expected = isRevisions
      ? "a number of revisions, or 0 to disable auto-compaction"
      : "a number of hours, a duration such as 90m, or 0 to disable auto-compaction";
    problems.push({ label, found: `"${text}"`, expected, type: typedAs(label, isRevisions ? "10000" : "8") });
    return undefined;
  }
  if (amount === 0) return undefined;
  if (isRevisions) return { mode: "revision", retentionRevisions: amount };
  return { mode: "periodic", retentionMs: count === undefined ? amount : amount * hourMs };
}
