// Ties a WAL directory to its data directory. With `--wal-dir`, two WAL directories can be swapped, or the volume may
// not be mounted. A marker file in the WAL directory records the data directory's ID and moves with the WAL.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import { type Disk, isNoSpaceError } from "../../../lib/files/disk.ts";
import { isSegmentName } from "../../core/wal/segment.ts";
import { dataFiles } from "../../lib/data-files.ts";
import type { KnownDirectories } from "../../peers/known-directories.ts";
import { MissingDataError, recoveryAdvice, StartError } from "./identity.ts";

const markName = dataFiles.walOwner.name;
const separateName = dataFiles.separateWal.name;

interface Mark {
  readonly format: 1;
  /** ID of the data directory, in hexadecimal. */
  readonly directoryId: string;
}

/** Returns the location of the WAL without `--wal-dir`. */
export const defaultWalDir = (dir: string): string => join(dir, dataFiles.defaultWal.name);

type Directories = Pick<KnownDirectories, "ownId" | "isRegistered">;

const hasDefaultWal = (disk: Disk, dir: string): boolean =>
  disk.list(dir).includes(dataFiles.defaultWal.name) && disk.list(defaultWalDir(dir)).some(isSegmentName);

/**
 * Verifies that the WAL belongs to this data directory, and writes the marker files if they are new.
 *
 * @param dir The member directory.
 * @throws See {@link checkWalDir}.
 */
export async function claimWalDir(disk: Disk, dir: string, walDir: string, directories: Directories): Promise<void> {
  disk.makeDir(walDir);
  if (!checkWalDir(disk, dir, walDir, directories)) {
    const mark: Mark = { format: 1, directoryId: directories.ownId.toString(16) };
    await writeCheckedJson(disk, walDir, join(walDir, markName), mark);
  }
  const isSeparate = walDir !== defaultWalDir(dir);
  if (isSeparate === disk.list(dir).includes(separateName)) return;
  try {
    if (isSeparate) await disk.open(join(dir, separateName), "create").close();
    else disk.remove(join(dir, separateName));
    await disk.syncDir(dir);
  } catch (error) {
    // A member must be able to start on a full disk. The next start retries.
    if (!isNoSpaceError(error)) throw error;
  }
}

/**
 * Returns whether the WAL directory has this member's marker. If not, the WAL is new. Writes nothing.
 *
 * @param directories Undefined if the data directory has no ID.
 * @throws MissingDataError if the WAL is lost.
 * @throws StartError if the WAL may be elsewhere, or the directory has another one.
 */
export function checkWalDir(disk: Disk, dir: string, walDir: string, directories: Directories | undefined): boolean {
  if (directories === undefined && hasDefaultWal(disk, dir))
    throw new MissingDataError(`${dataFiles.directories.name} is missing from ${dir}`);
  const exists = walDir !== defaultWalDir(dir) || disk.list(dir).includes(dataFiles.defaultWal.name);
  const names = exists ? disk.list(walDir) : [];
  if (names.some((name) => name.endsWith(".wal"))) {
    throw new StartError(`${walDir} contains the WAL of an etcd member; choose another --wal-dir`);
  }
  const hasWal = names.some(isSegmentName);
  if (!hasWal && hasDefaultWal(disk, dir)) {
    throw new StartError(
      `this member's WAL is in ${defaultWalDir(dir)}, not in ${walDir}. Move all of its files to the new directory ` +
        "and restart, or start without --wal-dir.",
    );
  }
  const owner =
    directories !== undefined && names.includes(markName) ? ownerOf(disk, join(walDir, markName)) : undefined;
  const isOwn = owner !== undefined && owner === directories?.ownId;
  const isInDataDir = walDir === defaultWalDir(dir) && !disk.list(dir).includes(separateName);
  if (!hasWal && directories?.isRegistered) {
    const reason = `the WAL in ${walDir} is missing, including entries that this member acknowledged`;
    if (isOwn || isInDataDir) throw new MissingDataError(reason);
    throw new StartError(
      `${reason}. If it is elsewhere, set --wal-dir and check that its volume is mounted. ${recoveryAdvice}`,
    );
  }
  if (!hasWal || isOwn) return isOwn;
  if (owner === undefined && isInDataDir) throw new MissingDataError(`${join(walDir, markName)} is missing`);
  throw new StartError(
    `the WAL in ${walDir} does not belong to the data directory ${dir}. Set --wal-dir to this member's WAL, or ` +
      "to an empty directory if the data directory is new or was wiped.",
  );
}

function ownerOf(disk: Disk, path: string): bigint {
  try {
    const mark = readCheckedJson(disk, path) as Mark;
    if (mark.format !== 1) throw new Error(`it was written by a newer version (format ${mark.format})`);
    return BigInt(`0x${mark.directoryId}`);
  } catch (cause) {
    throw new StartError(`${path} is corrupt: ${(cause as Error).message}`, { cause });
  }
}
