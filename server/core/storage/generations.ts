// The layout of the store directory. Defragmentation and snapshot loads write a new generation next to the current one. The
// highest generation is current, so the rename that gives a complete copy its name is the commit point.
//
//   store/gen-1/data.mdb                superseded once gen-2 exists
//   store/gen-2.tmp/data.mdb            incomplete; never opened as a store
//   store/load-1.tmp/data.mdb           a snapshot that is being loaded; moved into a generation once it is accepted
//   store/data.mdb, store/2/data.mdb    storage schema 1; opened only read-only, to be copied into gen-1

import { readdirSync, statSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { isNoSpaceError } from "../../../lib/files/disk.ts";
import { renameAsync, systemDisk } from "../../../lib/files/system-disk.ts";
import { StorageError } from "./backend.ts";

const generationName = /^gen-(\d+)$/;
const incompleteName = /^gen-\d+\.tmp$/;
const stagingName = /^load-\d+\.tmp$/;
/** In storage schema 1, a defragmented store is in the directory with the highest number. */
const schema1DirName = /^(\d+)$/;
const schema1OtherName = /^(\d+-half|data\.mdb|lock\.mdb)$/;

/** The directory in which a snapshot is loaded. A defragmentation may run at the same time. */
export const stagingDirOf = (storeDir: string, id: number): string => join(storeDir, `load-${id}.tmp`);

/** The highest number that `pattern` captures from the names in `storeDir`, or 0. */
function highest(storeDir: string, pattern: RegExp): number {
  return Math.max(0, ...readdirSync(storeDir).map((name) => Number(pattern.exec(name)?.[1] ?? 0)));
}

/** The directory of the current generation. For a new store it does not exist yet. */
export const currentGeneration = (storeDir: string): string =>
  join(storeDir, `gen-${Math.max(1, highest(storeDir, generationName))}`);

/** A crash during the first start can leave an empty file, which does not count. */
const hasDataFile = (dir: string): boolean =>
  (statSync(join(dir, "data.mdb"), { throwIfNoEntry: false })?.size ?? 0) > 0;

export const storeExists = (storeDir: string): boolean => hasDataFile(currentGeneration(storeDir));

/** The directory of the store of storage schema 1, unless there is none or a generation has superseded it. */
export function findSchema1Store(storeDir: string): string | undefined {
  if (highest(storeDir, generationName) > 0) return undefined;
  const number = highest(storeDir, schema1DirName);
  const dir = number === 0 ? storeDir : join(storeDir, String(number));
  return hasDataFile(dir) ? dir : undefined;
}

/**
 * Writes and commits the next generation.
 * @param write Writes a complete, fsynced store into the given directory.
 * @returns The directory of the new generation.
 * @throws StorageError Before the commit point `no-space`, `corrupt` or `rolled-back`: the current generation is
 *   unchanged. From then on `io`: a restart may find either generation, so neither may be written to.
 */
export async function createGeneration(storeDir: string, write: (dir: string) => Promise<void>): Promise<string> {
  const next = await stageGeneration(storeDir, write);
  try {
    await renameAsync(`${next}.tmp`, next);
    await systemDisk.syncDir(storeDir);
  } catch (cause) {
    throw new StorageError("io", `failed to commit the store in ${next}: ${(cause as Error).message}`, { cause });
  }
  return next;
}

async function stageGeneration(storeDir: string, write: (dir: string) => Promise<void>): Promise<string> {
  const removeIncomplete = () => removeEntries(storeDir, (name) => incompleteName.test(name));
  try {
    await removeIncomplete();
    const next = join(storeDir, `gen-${highest(storeDir, generationName) + 1}`);
    await mkdir(`${next}.tmp`, { mode: 0o700 });
    await write(`${next}.tmp`);
    await systemDisk.syncDir(`${next}.tmp`);
    return next;
  } catch (cause) {
    const cleanup = await removeIncomplete().then(
      () => "",
      (error: Error) => `; failed to remove the incomplete copy: ${error.message}`,
    );
    const fallback = isNoSpaceError(cause) ? "no-space" : "rolled-back";
    const code = cause instanceof StorageError && cause.code !== "io" ? cause.code : fallback;
    const message = `failed to rewrite the store in ${storeDir}: ${(cause as Error).message}${cleanup}`;
    throw new StorageError(code, message, { cause });
  }
}

/**
 * Removes superseded generations, stores of storage schema 1 and incomplete copies. The caller has checked that the
 * current generation matches the WAL: otherwise an older store may be the only one with every acknowledged write.
 */
export async function removeObsoleteGenerations(storeDir: string): Promise<void> {
  const current = currentGeneration(storeDir);
  const patterns = [generationName, incompleteName, stagingName, schema1DirName, schema1OtherName];
  await removeEntries(storeDir, (name) => join(storeDir, name) !== current && patterns.some((p) => p.test(name)));
}

async function removeEntries(storeDir: string, matches: (name: string) => boolean): Promise<void> {
  for (const name of readdirSync(storeDir).filter(matches)) {
    await rm(join(storeDir, name), { recursive: true, force: true });
  }
}

/** Makes the current generation's directory entries durable. LMDB fsyncs only the contents of its file. */
export async function fsyncCurrentGeneration(storeDir: string): Promise<void> {
  await systemDisk.syncDir(currentGeneration(storeDir));
  await systemDisk.syncDir(storeDir);
}
