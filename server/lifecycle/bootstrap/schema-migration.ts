// Converts a data directory of storage schema 1, whose store lmdb 3.x wrote. The WAL, the rows and the other files are the
// same in both schemas. "Migration from storage schema 1" in core/storage/DESIGN.md lists the steps.
import { join } from "node:path";
import { systemDisk as disk } from "../../../lib/files/system-disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { createGeneration, findSchema1Store, storeExists } from "../../core/storage/generations.ts";
import { copyStore } from "../../core/storage/lmdb-copy.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { hasDirectoryId } from "../../peers/known-directories.ts";
import { currentFormat, MissingDataError, raiseFormat, StartError, storedFormat } from "../datadir/identity.ts";
import { isSettingAside } from "../datadir/set-aside.ts";

/**
 * Does nothing unless the member directory has storage schema 1, or its migration was interrupted. Call it with the
 * directory locked, before anything else reads it. It deletes none of the old files: `removeObsoleteGenerations` does,
 * once the new store has been found to match the WAL.
 *
 * @throws StartError, after which the next call starts again.
 */
export async function migrateSchema(dir: string, logger: StructuredLogger, signal: AbortSignal): Promise<void> {
  const storeDir = join(dir, dataFiles.store.name);
  try {
    const hasStoreDir = disk.list(dir).includes(dataFiles.store.name);
    if ((hasStoreDir && storeExists(storeDir)) || isSettingAside(disk, dir)) return;
    const format = storedFormat(disk, dir);
    // The format is raised before the commit point, so an interrupted migration may already have the current one.
    if (format !== 1 && format !== currentFormat) return;
    const sourceDir = hasStoreDir ? findSchema1Store(storeDir) : undefined;
    if (sourceDir !== undefined) return await convertStore(dir, sourceDir, logger, signal);
    if (format === currentFormat) return;
    if (hasDirectoryId(disk, dir))
      throw new MissingDataError(`failed to convert the store in ${storeDir}: data.mdb is missing or empty`);
    // The first start ended before it had created a store.
    await raiseFormat(disk, dir);
  } catch (cause) {
    if (cause instanceof StartError) throw cause;
    throw new StartError(
      `failed to migrate the data directory ${dir}: ${(cause as Error).message}. No data was lost. Correct the cause ` +
        'and start again, or see "From storage schema 1" in docs/operations/upgrading.md.',
      { cause },
    );
  }
}

async function convertStore(
  dir: string,
  sourceDir: string,
  logger: StructuredLogger,
  signal: AbortSignal,
): Promise<void> {
  logger.log("info", "converting the store from storage schema 1", { path: sourceDir });
  const path = await createGeneration(join(dir, dataFiles.store.name), async (targetDir) => {
    await copyStore({ sourceDir, targetDir, isReadOnly: true, logger, signal });
    // After the copy, so that the older build still starts if the copy fails. Before the commit point, so that it never
    // writes to a store that has been superseded.
    await raiseFormat(disk, dir);
  });
  logger.log("info", "converted the store; builds of storage schema 1 can no longer open this data directory", {
    path,
  });
}
