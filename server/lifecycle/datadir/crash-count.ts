// Counts the consecutive runs that ended early and without a shutdown. LMDB may crash the process on a corrupt file, which
// leaves no other trace. Each run creates an empty file, without an fsync: a power loss is not such a crash.
import { join } from "node:path";
import { type Disk, isNoSpaceError } from "../../../lib/files/disk.ts";
import { dataFiles, isNameOf } from "../../lib/data-files.ts";

const prefix = dataFiles.run.name;
/** One or two look like kills, after which a restart must be fast. */
const suspiciousCrashes = 3;

const markersIn = (disk: Disk, dir: string): string[] => disk.list(dir).filter((name) => isNameOf(dataFiles.run, name));

export const hasCrashedRepeatedly = (disk: Disk, dir: string): boolean =>
  markersIn(disk, dir).length >= suspiciousCrashes;

/** Counts this run as a crash, until {@link forgetCrashes} is called. */
export async function countRun(disk: Disk, dir: string): Promise<void> {
  const markers = markersIn(disk, dir);
  let number = 1;
  while (markers.includes(prefix + number)) number++;
  try {
    await disk.open(join(dir, prefix + number), "create").close();
  } catch (error) {
    // A member must be able to start on a full disk.
    if (!isNoSpaceError(error)) throw error;
  }
}

export function forgetCrashes(disk: Disk, dir: string): void {
  for (const name of markersIn(disk, dir)) disk.remove(join(dir, name));
}
