// Ties a WAL directory to its data directory. With `--wal-dir`, two WAL directories can be swapped, or the volume may
// not be mounted. A marker file in the WAL directory records the data directory's ID and moves with the WAL.
import { join } from "node:path";
import { isSegmentName } from "../core/wal/segment.ts";
import { readCheckedJson, writeCheckedJson } from "../lib/checked-json.ts";
import type { Disk } from "../lib/disk.ts";
import type { KnownDirectories } from "../peers/known-directories.ts";
import { replacementAdvice, StartError } from "./identity.ts";

export const markName = "owner.json";

interface Mark {
  readonly format: 1;
  /** ID of the data directory, in hexadecimal. */
  readonly directoryId: string;
}

/** Returns the location of the WAL without `--wal-dir`. */
export const defaultWalDir = (dir: string): string => join(dir, "log");

/**
 * Verifies that the WAL belongs to this data directory, and writes the marker file if it is new.
 *
 * @param dir The member directory.
 * @throws StartError if the WAL belongs to another data directory or is missing.
 */
export async function claimWalDir(
  disk: Disk,
  dir: string,
  walDir: string,
  directories: Pick<KnownDirectories, "ownId" | "isRegistered">,
): Promise<void> {
  disk.makeDir(walDir);
  const names = disk.list(walDir);
  if (names.some((name) => name.endsWith(".wal"))) {
    throw new StartError(`${walDir} contains the WAL of an etcd member; choose another --wal-dir`);
  }
  const hasWal = names.some(isSegmentName);
  if (!hasWal && disk.list(dir).includes("log") && disk.list(defaultWalDir(dir)).some(isSegmentName)) {
    const from = defaultWalDir(dir);
    throw new StartError(
      `this member's WAL is in ${from}, not in ${walDir}. Move all of its files to the new directory ` +
        "and restart, or start without --wal-dir.",
    );
  }
  if (!hasWal && directories.isRegistered) {
    throw new StartError(
      `the WAL in ${walDir} is missing, including entries that this member acknowledged. If it is elsewhere, set ` +
        "--wal-dir and check that its volume is mounted. Otherwise restore all of this member's directories from one " +
        `backup, or replace the member: ${replacementAdvice}.`,
    );
  }
  const owner = names.includes(markName) ? ownerOf(disk, join(walDir, markName)) : undefined;
  if (owner === directories.ownId) return;
  if (hasWal) {
    throw new StartError(
      `the WAL in ${walDir} does not belong to the data directory ${dir}. Set --wal-dir to this member's WAL, or ` +
        "to an empty directory if this is its first start.",
    );
  }
  const mark: Mark = { format: 1, directoryId: directories.ownId.toString(16) };
  await writeCheckedJson(disk, walDir, join(walDir, markName), mark);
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
