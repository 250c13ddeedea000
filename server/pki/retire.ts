// Deletes the secrets of a member that was removed from its cluster.
import { existsSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { systemDisk } from "../../lib/files/system-disk.ts";
import { writePrivateFile } from "./pki-dir.ts";
import { caDirOf, caKeyFileOf, caNames, endpointsFileOf, leafFileOf, leafNames } from "./pki-paths.ts";

const markerOf = (dir: string): string => join(dir, "removed");
const setAside = (file: string): string => `${file}.removed`;
const keyFilesOf = (dir: string): string[] => caNames.map((ca) => caKeyFileOf(dir, ca));

/**
 * Deletes the CA keys and the member's certificates, unless the keys may be the last copy. Returns whether it did. The
 * CA certificates stay, which keeps `init` from creating new CAs.
 *
 * @param isHeldElsewhere Resolves to whether the remaining members have the CA keys. The own keys are renamed meanwhile,
 *   so that neither a member that shares the files nor another one that is being removed counts as a copy.
 */
export async function retireDir(dir: string, isHeldElsewhere: () => Promise<boolean>): Promise<boolean> {
  try {
    for (const file of keyFilesOf(dir)) if (existsSync(file)) renameSync(file, setAside(file));
    if (!(await isHeldElsewhere())) return false;
    // Interrupted writes leave keys in temporary files.
    const temporary = [dir, caDirOf(dir)].flatMap((parent) =>
      readdirSync(parent)
        .filter((name) => /\.pem\.[0-9a-f]{8}\.tmp$/.test(name))
        .map((name) => join(parent, name)),
    );
    const leaves = leafNames.map((leaf) => leafFileOf(dir, leaf));
    for (const file of [...leaves, ...temporary, endpointsFileOf(dir)]) rmSync(file, { force: true });
    await writePrivateFile(markerOf(dir), "This member was removed from its cluster, and has deleted its keys.\n");
    return true;
  } finally {
    await settleRetirement(dir);
  }
}

/** Completes or undoes a {@link retireDir} that was interrupted. Returns whether the directory is retired. */
export async function settleRetirement(dir: string): Promise<boolean> {
  const isRetired = existsSync(markerOf(dir));
  for (const file of keyFilesOf(dir).filter((each) => existsSync(setAside(each)))) {
    if (isRetired || existsSync(file)) rmSync(setAside(file));
    else renameSync(setAside(file), file);
    await systemDisk.syncDir(caDirOf(dir));
  }
  return isRetired;
}

/** Makes a retired directory usable by a new member. */
export async function endRetirement(dir: string): Promise<void> {
  rmSync(markerOf(dir));
  await systemDisk.syncDir(dir);
}
