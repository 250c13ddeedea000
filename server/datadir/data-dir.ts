// The folders that a member keeps its data in, made if need be, and durable by name before anything is written there.
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { systemDisk } from "../lib/system-disk.ts";
import { StartError, unfinishedName } from "./identity.ts";

/**
 * The folder below --data-dir that this version keeps its data in.
 * @throws StartError
 */
export function openDataDir(dataDir: string): Promise<string> {
  return explained(`the data directory ${dataDir}`, async () => {
    const folder = join(dataDir, "member");
    const made = foldersThatChange(resolve(dataDir));
    systemDisk.makeDir(dataDir);
    const names = systemDisk.list(dataDir);
    if (names.includes("member")) {
      const inside = systemDisk.list(folder);
      if (inside.includes("wal") || inside.includes("snap")) {
        throw new StartError(`${dataDir} holds the data of an etcd member; choose another --data-dir`);
      }
    } else if (names.includes(unfinishedName)) {
      throw new StartError(
        `a restore into ${dataDir} did not end; do it again, or empty ${dataDir} to start without it`,
      );
    }
    systemDisk.makeDir(folder);
    await syncNames(made);
    await systemDisk.syncDir(dataDir);
    return folder;
  });
}

/**
 * The folder of --wal-dir, which holds the log itself.
 * @throws StartError
 */
export function openWalDir(walDir: string): Promise<string> {
  return explained(`the log's directory ${walDir}`, async () => {
    const folder = resolve(walDir);
    const made = foldersThatChange(folder);
    systemDisk.makeDir(folder);
    await syncNames(made);
    return folder;
  });
}

/** The folders that get a new name in them when this one is made, innermost first. */
export function foldersThatChange(folder: string): readonly string[] {
  if (existsSync(folder)) return [];
  return [dirname(folder), ...foldersThatChange(dirname(folder))];
}

/** Fsyncs the parents of new directories. */
export async function syncNames(folders: readonly string[]): Promise<void> {
  for (const folder of folders) {
    await systemDisk.syncDir(folder).catch((error: NodeJS.ErrnoException) => {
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
    throw new StartError(`cannot use ${what}: ${(cause as Error).message}`, { cause });
  }
}
