// Tells the default backups how much of the data volume the store needs.
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { LocalSpace } from "../backup/local-space.ts";
import { openBackupLocation } from "../backup/location.ts";
import { bytesForRejoin } from "../core/replica/membership/repair-handler.ts";
import { dataFiles } from "../lib/data-files.ts";
import type { MemberContext } from "../lifecycle/context.ts";

/** For what the member writes before a backup has been deleted. A small volume gets an eighth of its size. */
const maxMarginBytes = 256 * 2 ** 20;

/**
 * Call before the data is opened, because a repair or the recovery of a full disk needs the space too.
 *
 * @param dir The member directory.
 */
export async function guardLocalBackups(
  { config: { backup }, env: { disk, clock }, logger, parts }: MemberContext,
  dir: string,
): Promise<LocalSpace | undefined> {
  if (backup?.isLocal !== true) return undefined;
  const spareBytes = (): number => {
    const totalBytes = disk.totalBytes(dir);
    // Some FUSE file systems report no size at all.
    if (totalBytes === 0) return Number.POSITIVE_INFINITY;
    const [storeBytes = 0, ...copies] = generationSizes(join(dir, dataFiles.store.name)).sort((a, b) => b - a);
    // A rejoin needs more space than a defragmentation. A copy that either is writing has already taken its part.
    const neededBytes = copies.reduce((rest, bytes) => rest - bytes, bytesForRejoin(storeBytes));
    return disk.freeBytes(dir) - neededBytes - Math.min(maxMarginBytes, totalBytes / 8);
  };
  const location = await openBackupLocation(backup.location);
  const space = new LocalSpace({ location, spareBytes, clock, logger: logger.child("backup/local-space") });
  parts.add(() => space.close());
  return space;
}

/** See core/storage/generations.ts. Reads the files, because the store may be closed or corrupt. */
const generationSizes = (storeDir: string): number[] =>
  (existsSync(storeDir) ? readdirSync(storeDir, { withFileTypes: true }) : [])
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => statSync(join(storeDir, name, "data.mdb"), { throwIfNoEntry: false })?.size ?? 0);
