// The backup settings that a member passes on to those that join it.

/** A member's `BackupConfig`. */
export interface OwnBackupSettings {
  readonly location: string;
  readonly intervalMs: number;
  readonly maxBackups: number;
  readonly isLocal?: boolean;
}

/** The message `BackupSettings`. */
interface JoinSettings {
  /** Empty if each member uses its own default, and `none` if that default has been turned off. */
  readonly location: string;
  readonly intervalMs: bigint;
  readonly maxBackups: bigint;
}

/** It has the schedule that the flags default to, because a join command repeats any other. */
const off: JoinSettings = { location: "none", intervalMs: 3_600_000n, maxBackups: 72n };

export function joinSettingsOf(backup: OwnBackupSettings | undefined): JoinSettings {
  if (backup === undefined) return off;
  const { location, intervalMs, maxBackups, isLocal } = backup;
  return { location: isLocal ? "" : location, intervalMs: BigInt(intervalMs), maxBackups: BigInt(maxBackups) };
}
