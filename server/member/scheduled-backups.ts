// Wires up scheduled backups.
import { createHash } from "node:crypto";
import type { LocalSpace } from "../backup/local-space.ts";
import { isBackedUp } from "../backup/snapshot-extensions.ts";
import { Snapshots } from "../backup/snapshots.ts";
import type { BackupConfig } from "../config.ts";
import { systemUser } from "../core/state/auth/auth-command.ts";
import type { StateMachine } from "../core/state/state-machine.ts";
import type { MemberContext } from "../lifecycle/context.ts";
import type { MemberDirs } from "../lifecycle/env.ts";
import type { MemberCore } from "./core.ts";

export interface ScheduledBackupsOptions {
  readonly core: Pick<MemberCore, "replica" | "backend" | "reforcedHistoryId">;
  readonly clusterId: bigint;
  readonly dirs: MemberDirs;
  readonly randomId: () => bigint;
  /** Set for the default location. */
  readonly backupSpace: LocalSpace | undefined;
}

/** Digests what an operator has configured. The records of renewals are left out, because clients change them at any time. */
function credentialsVersionOf({ auth, settings, quotas }: StateMachine): string {
  const configured = settings.list("").filter(([name]) => isBackedUp(name) && !name.startsWith("certificate/renewed/"));
  const limits = quotas.list().map(({ prefix, maxKeys, maxBytes }) => [prefix, maxKeys, maxBytes]);
  return createHash("sha256")
    .update(JSON.stringify([auth.revision, auth.isEnabled, configured, limits]))
    .digest("base64url");
}

/** Call once the member has caught up with the cluster. Resolves with a function that stops the backups. */
export async function startScheduledBackups(
  context: MemberContext,
  config: BackupConfig,
  { core, clusterId, dirs, randomId, backupSpace }: ScheduledBackupsOptions,
): Promise<() => Promise<void>> {
  const { env, metrics } = context;
  const { clock } = env;
  const { replica, reforcedHistoryId } = core;
  const { machine } = replica;
  const logger = context.logger.child("backup/scheduler");
  const { openBackupLocation } = await import("../backup/location.ts");
  const { BackupScheduler } = await import("../backup/scheduler.ts");
  const { BackupLedger } = await import("../backup/ledger.ts");
  const location = await openBackupLocation(config.location);
  let sealedRevision = 0;
  const onSeal = (): void => {
    sealedRevision = machine.mvcc.currentRevision;
  };
  // Separate from the snapshots of clients, whose concurrency limit must not block a backup.
  const snapshots = new Snapshots({
    openDump: (tables) => replica.snapshotter.openDump(tables, onSeal),
    dir: dirs.spoolDir,
    clock,
    logger,
    onCorruption: (error) => replica.maintenance.corruption.report(error),
  });
  const ledger = new BackupLedger({
    randomId,
    logger,
    historyId: () => machine.historyId,
    getSetting: (name) => machine.settings.get(name),
    setSetting: async (name, value) => {
      const { result } = await replica.proposeInternal({ kind: "setting", name, value }, systemUser);
      if (result.kind === "rejected") throw result.error;
    },
  });
  if (reforcedHistoryId !== undefined) await ledger.takeOverFrom(reforcedHistoryId);
  const scheduler = new BackupScheduler({
    location,
    intervalMs: config.intervalMs,
    maxBackups: config.maxBackups,
    clusterId,
    memberId: replica.memberId,
    clock,
    logger,
    metrics,
    isLeader: () => replica.roleState.role === "leader",
    catchUp: async () => {
      await replica.readBarrier();
      // Backups of a corrupt store would replace the good ones.
      if (machine.alarms.isRaised("corrupt")) throw new Error("the CORRUPT alarm is raised");
      return machine.mvcc.currentRevision;
    },
    takeSnapshot: async (signal) => ({ ...(await snapshots.take(signal)), revision: sealedRevision }),
    credentialsVersion: () => credentialsVersionOf(machine),
    currentRevision: () => machine.mvcc.currentRevision,
    ledger,
    space: backupSpace,
  });
  metrics.gauge("quorate_backup_local").set(config.isLocal ? 1 : 0);
  metrics.gauge("quorate_backup_interval_seconds").set(config.intervalMs / 1000);
  metrics.beforeScrape(() => {
    metrics.gauge("quorate_backup_age_seconds").set(scheduler.ageMs / 1000);
    metrics.gauge("quorate_backup_consecutive_failures").set(scheduler.consecutiveFailures);
    metrics.gauge("quorate_backup_foreign_files").set(scheduler.foreignCount);
  });
  return async () => {
    scheduler.close();
    await snapshots.close();
    location.close();
  };
}
