// Wires up the maintenance that runs on a schedule: history retention, automatic defragmentation and backups.
import { join } from "node:path";
import type { AutoMaintenanceConfig } from "../config.ts";
import { type AutoCompaction, AutoCompactor, type CompactorState } from "../core/replica/maintenance/auto-compactor.ts";
import { AutoDefragmenter } from "../core/replica/maintenance/auto-defragmenter.ts";
import type { ReplicaConfig } from "../core/replica/options.ts";
import { readCheckedJson, writeCheckedJson } from "../lib/checked-json.ts";
import type { Disk } from "../lib/disk.ts";
import type { Random } from "../lib/random.ts";
import type { MemberMemory } from "./memory.ts";
import { type ScheduledBackupsOptions, startScheduledBackups } from "./scheduled-backups.ts";

export interface AutoMaintenanceOptions extends ScheduledBackupsOptions {
  readonly config: AutoMaintenanceConfig & Pick<ReplicaConfig, "autoCompaction">;
  readonly memory: MemberMemory;
  readonly disk: Disk;
  readonly random: Random;
}

const stateFileName = "compactor.json";

/** Call once the member has caught up with the cluster. Resolves with a function that stops the maintenance. */
export async function startAutoMaintenance(options: AutoMaintenanceOptions): Promise<() => Promise<void>> {
  const { autoCompaction, autoDefrag, backup } = options.config;
  const stopBackups = backup && (await startScheduledBackups(backup, options));
  const compactor = autoCompaction && startCompactor(autoCompaction, options);
  const defragmenter = autoDefrag ? startDefragmenter(options) : undefined;
  return async () => {
    defragmenter?.close();
    await Promise.all([compactor?.close(), stopBackups?.()]);
  };
}

function startCompactor(settings: AutoCompaction, options: AutoMaintenanceOptions): AutoCompactor {
  const { disk, clock, metrics } = options;
  const { dir } = options.dirs;
  const { replica } = options.core;
  const logger = options.logger.child("replica/auto-compactor");
  const path = join(dir, stateFileName);
  // Failures are only logged: without the saved samples, history is merely retained for longer.
  const warn = (verb: string, error: unknown): void =>
    logger.log("warn", `failed to ${verb} the revision samples; auto-compaction may be late`, {
      path,
      error: String(error),
    });
  let saved: CompactorState | undefined;
  try {
    if (disk.list(dir).includes(stateFileName)) saved = readCheckedJson(disk, path) as CompactorState;
  } catch (error) {
    warn("read", error);
  }
  return new AutoCompactor({
    settings,
    clock,
    logger,
    metrics,
    isLeader: () => replica.roleState.role === "leader",
    currentRevision: () => replica.machine.mvcc.currentRevision,
    compactRevision: () => replica.machine.mvcc.compactRevision,
    clientCompactions: () => replica.machine.compactions.clientRequests,
    // An explicit retention sends no reason, so members with the default treat it as an external compactor.
    compact: (revision) =>
      replica.maintenance.compact(revision, settings.mode === "adaptive" ? "retention" : undefined),
    saved,
    save: (state) => writeCheckedJson(disk, dir, path, state).catch((error: unknown) => warn("save", error)),
  });
}

function startDefragmenter(options: AutoMaintenanceOptions): AutoDefragmenter {
  const { core, memory, disk, dirs, clock, random, logger } = options;
  const { replica, backend } = core;
  const { health, maintenance } = replica;
  const others = () => replica.machine.members.list().filter(({ id, name }) => id !== replica.memberId && name !== "");
  return new AutoDefragmenter({
    backend,
    clock,
    random: random.fork("defragmentation"),
    logger: logger.child("replica/auto-defragmenter"),
    freeBytes: () => {
      try {
        return disk.freeBytes(dirs.dir);
      } catch {
        // DiskSpace logs the error.
        return 0;
      }
    },
    hasFollowers: () => replica.roleState.role === "leader" && others().some(({ isLearner }) => !isLearner),
    whileUnavailable: (work) => health.whileUnavailable(work),
    areOthersHealthy: () => health.areHealthy(others().map(({ id }) => id)),
    transferLeadership: () => replica.leaderTransfer.transferToBest(),
    needsFlush: () => maintenance.isNearQuota || backend.memoryBytes > memory.replica.maxWriteBufferBytes / 2,
    defragment: (signal) => maintenance.defragment(signal),
    onFailed: (error) => replica.fail(error),
  });
}
