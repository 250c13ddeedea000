// Creates the data and WAL directories, and fsyncs their parents before anything is written to them.
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { systemDisk } from "../lib/system/system-disk.ts";
import { StartError, unfinishedName } from "./identity.ts";

/**
 * Creates `<dataDir>/member` if necessary and returns its path.
 *
 * @throws StartError
 */
export function openDataDir(dataDir: string): Promise<string> {
  return explained(`the data directory ${dataDir}`, async () => {
    const dir = join(dataDir, "member");
    const parents = parentsToSync(resolve(dataDir));
    systemDisk.makeDir(dataDir);
    const names = systemDisk.list(dataDir);
    if (names.includes("member")) {
      const inside = systemDisk.list(dir);
      if (inside.includes("wal") || inside.includes("snap")) {
        throw new StartError(`${dataDir} contains the data of an etcd member; choose another --data-dir`);
      }
    } else if (names.includes(unfinishedName)) {
      throw new StartError(`${dataDir} contains an incomplete restore; run the restore again, or empty the directory`);
    }
    systemDisk.makeDir(dir);
    await fsyncParents(parents);
    await systemDisk.syncDir(dataDir);
    return dir;
  });
}

/**
 * Creates the `--wal-dir` directory if necessary and returns its absolute path.
 *
 * @throws StartError
 */
export function openWalDir(walDir: string): Promise<string> {
  return explained(`the WAL directory ${walDir}`, async () => {
    const dir = resolve(walDir);
    const parents = parentsToSync(dir);
    systemDisk.makeDir(dir);
    await fsyncParents(parents);
    return dir;
  });
}

/** Returns the directories that gain an entry when `dir` is created, innermost first. */
export function parentsToSync(dir: string): readonly string[] {
  if (existsSync(dir)) return [];
  return [dirname(dir), ...parentsToSync(dirname(dir))];
}

/** Fsyncs the parents of new directories. */
export async function fsyncParents(dirs: readonly string[]): Promise<void> {
  for (const dir of dirs) {
    await systemDisk.syncDir(dir).catch((error: NodeJS.ErrnoException) => {
      // A parent can be writable without being readable, and then cannot be opened for an fsync.
      if (error.code !== "EACCES" && error.code !== "EPERM") throw error;
    });
  }
}

async function explained(what: string, work: () => Promise<string>): Promise<string> {
  try {
    return await work();
  } catch (cause) {
    if (cause instanceof StartError) throw cause;
    throw new StartError(`failed to open ${what}: ${(cause as Error).message}`, { cause });
  }
}
