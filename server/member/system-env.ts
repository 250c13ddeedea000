// The machine as a member's ground: its clock, its file system, LMDB.

import { join } from "node:path";
import { openDataDir, openWalDir } from "../datadir/data-dir.ts";
import { lockFolder } from "../datadir/dir-lock.ts";
import { StartError, upgradeDataDirFormat, wasRestored } from "../datadir/identity.ts";
import type { Logger } from "../lib/logger.ts";
import { systemClock as clock } from "../lib/system-clock.ts";
import { systemDisk as disk } from "../lib/system-disk.ts";
import { hasDirectoryId } from "../peers/known-directories.ts";
import {
  createGeneration,
  findLegacyStore,
  fsyncCurrentGeneration,
  removeObsoleteGenerations,
  storeExists,
} from "../storage/generations.ts";
import { copyStore } from "../storage/lmdb-copy.ts";
import { LmdbStore } from "../storage/lmdb-store.ts";
import type { Ground } from "./env.ts";

export const machineGround: Ground = {
  clock,
  disk,
  hasOwnProcess: true,
  async openFolders({ dataDir, walDir }, { onLost, onOpened }) {
    const folder = await openDataDir(dataDir);
    const logFolder = walDir === undefined ? undefined : await openWalDir(walDir);
    for (const own of logFolder === undefined ? [folder] : [folder, logFolder]) {
      const lock = await lockFolder(own, { clock, onLost });
      onOpened(() => lock.release());
    }
    return { folder, logFolder, spoolFolder: join(folder, "snapshots") };
  },
  async openStore(folder, metrics, logger) {
    const storeDir = join(folder, "store");
    disk.makeDir(storeDir);
    // An empty store would supersede the real one, and even matches the WAL of a recently restored member.
    if (!storeExists(storeDir) && (hasDirectoryId(disk, folder) || wasRestored(disk, folder))) {
      throw new StartError(
        `failed to open the store in ${storeDir}: data.mdb is missing or empty. Put the file back, restore a snapshot, ` +
          "or remove this member and add it again with an empty data directory.",
      );
    }
    await upgradeStore(folder, storeDir, logger);
    const store = new LmdbStore({ dir: storeDir, clock, metrics, logger });
    try {
      await fsyncCurrentGeneration(storeDir);
      await disk.syncDir(folder);
      return store;
    } catch (error) {
      await store.close();
      throw error;
    }
  },
  async removeObsoleteStores(folder, logger) {
    await removeObsoleteGenerations(join(folder, "store")).catch((error: unknown) => {
      logger.log("warn", "failed to remove the previous store; the next start will retry", { error: String(error) });
    });
  },
};

/** Brings the data directory to the current format, converting a store that lmdb 3.x wrote. */
async function upgradeStore(folder: string, storeDir: string, logger: Logger): Promise<void> {
  const sourceDir = findLegacyStore(storeDir);
  if (sourceDir === undefined) return upgradeDataDirFormat(disk, folder);
  logger.log("info", "converting the store", { path: sourceDir });
  const startedMs = clock.nowMs();
  const path = await createGeneration(storeDir, async (targetDir) => {
    await copyStore({ sourceDir, targetDir, isLegacy: true, logger });
    // After the copy, so that the older build still starts if the copy fails. Before the commit point, so that it never
    // writes to a store that has been superseded.
    await upgradeDataDirFormat(disk, folder);
  });
  logger.log("info", "converted the store; older builds now refuse this data directory", {
    path,
    took: `${Math.round(clock.nowMs() - startedMs)}ms`,
  });
}
