// Moves a member's data into a subdirectory, so that the member can rejoin under a new ID. The data stays there until the
// replacement is promoted, because its WAL may hold acknowledged entries that few other members have.
import { join, resolve, sep } from "node:path";
import type { Disk } from "../../../lib/files/disk.ts";
import { dataFiles, findDataFile } from "../../lib/data-files.ts";

export interface DataDirs {
  readonly disk: Disk;
  /** The member directory. */
  readonly dir: string;
  /** Undefined unless the WAL has its own directory. */
  readonly walDir?: string | undefined;
}

const setAsideName = dataFiles.setAside.name;
const walSetAsideName = dataFiles.walSetAside.name;
const markerName = dataFiles.settingAside.name;
const discardMarkerName = dataFiles.discarding.name;
/** A WAL directory may be the root of a volume, with other files in it. */
const isWalName = (name: string): boolean => findDataFile("wal", name)?.repair === "moves";

/** Returns each directory that has data, with the name of the subdirectory that the data is moved to. */
function rootsOf({ dir, walDir }: DataDirs): (readonly [root: string, name: string])[] {
  return [[dir, setAsideName], ...(walDir === undefined ? [] : [[walDir, walSetAsideName] as const])];
}

/** Returns a sentence that names the data that has been set aside, if there is any. */
export function describeSetAside(disk: Disk, dir: string): string | undefined {
  if (!disk.list(dir).includes(setAsideName)) return undefined;
  return `This member's former data is in ${join(dir, setAsideName)}, and in ${walSetAsideName} of a --wal-dir.`;
}

/** Starts from empty directories, because the member may have created files of the same names since. */
export const copyBackAdvice =
  `move the files in its --data-dir and --wal-dir to another directory, copy member/${setAsideName} from there to ` +
  `member in --data-dir and the files in ${walSetAsideName} to --wal-dir`;

const markerIn = (disk: Disk, dir: string): string | undefined =>
  disk.list(dir).find((name) => name === markerName || name === discardMarkerName);

/** Whether {@link resumeSetAside} would move or delete data. */
export const isSettingAside = (disk: Disk, dir: string): boolean => markerIn(disk, dir) !== undefined;

/** Call it only with the leader's grant, which makes any data that was set aside earlier obsolete. It is safe against a crash. */
export async function setAside(dirs: DataDirs): Promise<void> {
  await requestSetAside(dirs);
  await resumeSetAside(dirs);
}

/**
 * Like {@link setAside}, for data that is still open. The next start moves it.
 *
 * @param isLearner If a learner's predecessor has set data aside, that data stays, and the learner's is deleted.
 */
export async function requestSetAside(dirs: DataDirs, isLearner = false): Promise<void> {
  const { disk, dir } = dirs;
  const isDiscarded = isLearner && disk.list(dir).includes(setAsideName);
  if (!isDiscarded) await removeSetAside(dirs);
  await disk.open(join(dir, isDiscarded ? discardMarkerName : markerName), "create").close();
  await disk.syncDir(dir);
}

/** Completes an interrupted {@link setAside}, if there is one. Call it before anything else reads the directories. */
export async function resumeSetAside(dirs: DataDirs): Promise<void> {
  const { disk, dir, walDir } = dirs;
  const marker = markerIn(disk, dir);
  if (marker === undefined) return;
  const containsWal = (name: string): boolean => `${walDir}${sep}`.startsWith(resolve(dir, name) + sep);
  const isData = (name: string): boolean => findDataFile("member", name)?.repair !== "keeps" && !containsWal(name);
  for (const [root, targetName] of rootsOf(dirs)) {
    const target = join(root, targetName);
    disk.makeDir(target);
    await disk.syncDir(root);
    for (const name of disk.list(root).filter(root === dir ? isData : isWalName)) {
      if (marker === discardMarkerName) await disk.removeTree(join(root, name));
      else disk.rename(join(root, name), join(target, name));
    }
    await disk.syncDir(target);
    await disk.syncDir(root);
  }
  disk.remove(join(dir, marker));
  await disk.syncDir(dir);
}

/** Deletes the data that was set aside, and returns whether there was any. */
export async function removeSetAside(dirs: DataDirs): Promise<boolean> {
  const { disk } = dirs;
  const roots = rootsOf(dirs).filter(([root, name]) => disk.list(root).includes(name));
  for (const [root, name] of roots) {
    await disk.removeTree(join(root, name));
    await disk.syncDir(root);
  }
  return roots.length > 0;
}
