// Wires up the maintenance that runs on a schedule: history retention, automatic defragmentation and backups.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../../lib/files/checked-json.ts";
import { type AutoCompaction, AutoCompactor, type CompactorState } from "../core/replica/maintenance/auto-compactor.ts";
import { AutoDefragmenter } from "../core/replica/maintenance/auto-defragmenter.ts";
import { dataFiles } from "../lib/data-files.ts";
import type { MemberContext } from "../lifecycle/context.ts";
import type { MemberMemory } from "./memory.ts";
import { type ScheduledBackupsOptions, startScheduledBackups } from "./scheduled-backups.ts";

export interface AutoMaintenanceOptions extends ScheduledBackupsOptions {
  readonly memory: MemberMemory;
}

const stateFileName = dataFiles.compactor.name;

/** Call once the member has caught up with the cluster. Resolves with a function that stops the maintenance. */
export async function startAutoMaintenance(
  context: MemberContext,
  options: AutoMaintenanceOptions,
): Promise<() => Promise<void>> {
  const { autoCompaction, autoDefrag, backup } = context.config;
  const stopBackups = backup && (await startScheduledBackups(context, backup, options));
  const compactor = autoCompaction && startCompactor(context, autoCompaction, options);
  const defragmenter = autoDefrag ? startDefragmenter(context, options) : undefined;
  return async () => {
    defragmenter?.close();
    await Promise.all([compactor?.close(), stopBackups?.()]);
  };
}

function startCompactor(
  context: MemberContext,
  settings: AutoCompaction,
  options: AutoMaintenanceOptions,
): AutoCompactor {
  const { disk, clock } = context.env;
  const { dir } = options.dirs;
  const { replica } = options.core;
  const logger = context.logger.child("replica/auto-compactor");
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
    metrics: context.metrics,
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

function startDefragmenter({ env, random, logger }: MemberContext, options: AutoMaintenanceOptions): AutoDefragmenter {
  const { core, memory, dirs } = options;
  const { replica, backend } = core;
  const { health, maintenance } = replica;
  const others = () => replica.machine.members.list().filter(({ id, name }) => id !== replica.memberId && name !== "");
  return new AutoDefragmenter({
    backend,
    clock: env.clock,
    random: random.fork("defragmentation"),
    logger: logger.child("replica/auto-defragmenter"),
    freeBytes: () => {
      try {
        return env.disk.freeBytes(dirs.dir);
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
