// The production environment of a member: system clock, real file system and LMDB.

import { join } from "node:path";
import { systemDisk as disk } from "../../lib/files/system-disk.ts";
import { systemClock as clock } from "../../lib/time/system-clock.ts";
import { checkRow } from "../core/state/row-checks.ts";
import {
  currentGeneration,
  fsyncCurrentGeneration,
  removeObsoleteGenerations,
  storeExists,
} from "../core/storage/generations.ts";
import { checkStoreFile } from "../core/storage/lmdb-file-check.ts";
import { LmdbStore } from "../core/storage/lmdb-store.ts";
import { dataFiles } from "../lib/data-files.ts";
import { hasDirectoryId } from "../peers/known-directories.ts";
import { migrateSchema } from "./bootstrap/schema-migration.ts";
import { openDataDir, openWalDir } from "./datadir/data-dir.ts";
import { lockDir } from "./datadir/dir-lock.ts";
import { missingStoreError, wasRestored } from "./datadir/identity.ts";
import type { Env } from "./env.ts";

const hasStore = (dir: string): boolean =>
  disk.list(dir).includes(dataFiles.store.name) && storeExists(join(dir, dataFiles.store.name));

/** Limits the time that the check before each open adds to a start. */
const sampleBytes = 32 * 2 ** 20;

async function checkStore(dir: string, maxBytes?: number): Promise<void> {
  const storeDir = join(dir, dataFiles.store.name);
  if (hasStore(dir)) await checkStoreFile(join(currentGeneration(storeDir), "data.mdb"), clock, maxBytes);
}

export const systemEnv: Env = {
  clock,
  disk,
  hasOwnProcess: true,
  async openDirs({ dataDir, walDir: configuredWalDir }, { logger, onLost, onOpened }) {
    const dir = await openDataDir(dataDir);
    const walDir = configuredWalDir === undefined ? undefined : await openWalDir(configuredWalDir);
    for (const own of walDir === undefined ? [dir] : [dir, walDir]) {
      const lock = await lockDir(own, { clock, logger, onLost });
      onOpened(() => lock.release());
    }
    const closed = new AbortController();
    const migration = migrateSchema(dir, logger.child("storage"), closed.signal);
    // A canceled start must not release the lock while the migration writes. The start itself reports a failure.
    onOpened(async () => {
      closed.abort();
      await Promise.allSettled([migration]);
    });
    await migration;
    return { dir, walDir, spoolDir: join(dir, dataFiles.snapshots.name) };
  },
  async openStore(dir, metrics, logger) {
    // Do not create an empty store: it would supersede the real one, and would even pass the WAL check of a recently
    // restored member.
    if (!hasStore(dir) && (hasDirectoryId(disk, dir) || wasRestored(disk, dir))) throw missingStoreError(dir);
    // LMDB crashes the process on a truncated or zeroed file.
    await checkStore(dir, sampleBytes);
    const storeDir = join(dir, dataFiles.store.name);
    disk.makeDir(storeDir);
    const store = new LmdbStore({ dir: storeDir, clock, metrics, logger, checkRow });
    try {
      await fsyncCurrentGeneration(storeDir);
      await disk.syncDir(dir);
      return store;
    } catch (error) {
      await store.close();
      throw error;
    }
  },
  hasStore,
  checkStore,
  async removeObsoleteStores(dir, logger) {
    await removeObsoleteGenerations(join(dir, dataFiles.store.name)).catch((error: unknown) => {
      logger.log("warn", "failed to remove the previous store; the next start will retry", { error: String(error) });
    });
  },
};
