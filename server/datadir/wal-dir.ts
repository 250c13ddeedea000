// Whose log a folder holds. The log may lie on a disk of its own (--wal-dir), and two such folders can be swapped, or the
// disk not be there: a mark in it names the data directory that it belongs to, and goes along when the folder is moved.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../lib/checked-json.ts";
import type { Disk } from "../lib/disk.ts";
import type { KnownDirectories } from "../peers/known-directories.ts";
import { isSegmentName } from "../wal/segment.ts";
import { StartError } from "./identity.ts";

const markName = "owner.json";

interface Mark {
  readonly format: 1;
  /** Of the data directory, hexadecimal. */
  readonly directoryId: string;
}

/** Where the log lies unless somebody said otherwise. */
export const usualLogFolder = (folder: string): string => join(folder, "log");

/** Whether there is a log in the usual place. */
export function hasUsualLog(disk: Disk, folder: string): boolean {
  return disk.list(folder).includes("log") && disk.list(usualLogFolder(folder)).some(isSegmentName);
}

/**
 * Sees that the log is the one of this data directory, and marks one that is new.
 * @param folder Where the member keeps everything else.
 * @throws StartError when it is somebody else's, or when this member's log is not there.
 */
export async function claimLogFolder(
  disk: Disk,
  folder: string,
  logFolder: string,
  directories: Pick<KnownDirectories, "ownId" | "isIntroduced">,
): Promise<void> {
  disk.makeDir(logFolder);
  const names = disk.list(logFolder);
  const isUsual = logFolder === usualLogFolder(folder);
  if (names.some((name) => name.endsWith(".wal"))) {
    throw new StartError(`${logFolder} holds the log of an etcd member; choose another --wal-dir`);
  }
  const isThere = names.some(isSegmentName);
  if (!isThere && !isUsual && hasUsualLog(disk, folder)) {
    const from = usualLogFolder(folder);
    throw new StartError(
      `the log of this member is in ${from}, not in ${logFolder}. Move everything from there to the new place, ` +
        "then start again; or start without --wal-dir.",
    );
  }
  if (!isThere && directories.isIntroduced) {
    throw new StartError(
      `the log in ${logFolder} is gone, and with it what this member has acknowledged. If it lies elsewhere, say where ` +
        "with --wal-dir, and see that its disk is there. Else restore all folders of this member from one backup, or " +
        "remove this member, add it again and start it with an empty folder.",
    );
  }
  const owner = names.includes(markName) ? ownerOf(disk, join(logFolder, markName)) : undefined;
  if (owner === directories.ownId) return;
  // Older versions set no mark, and had their log in the usual place alone.
  if (isThere && (owner !== undefined || !isUsual)) {
    throw new StartError(
      `the log in ${logFolder} belongs to another data directory than ${folder}. Give this member its own --wal-dir, or ` +
        "an empty one if it starts for the first time.",
    );
  }
  const mark: Mark = { format: 1, directoryId: directories.ownId.toString(16) };
  await writeCheckedJson(disk, logFolder, join(logFolder, markName), mark);
}

function ownerOf(disk: Disk, path: string): bigint {
  try {
    const mark = readCheckedJson(disk, path) as Mark;
    if (mark.format !== 1) throw new Error(`it was written by a newer version (format ${mark.format})`);
    return BigInt(`0x${mark.directoryId}`);
  } catch (cause) {
    throw new StartError(`${path} is damaged: ${(cause as Error).message}`, { cause });
  }
}
