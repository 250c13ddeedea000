// Creates the data and WAL directories, and fsyncs their parents before anything is written to them.
import { join, resolve } from "node:path";
import { fsyncParents, parentsToSync, systemDisk } from "../../../lib/files/system-disk.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { StartError } from "./identity.ts";

const unfinishedName = dataFiles.unfinishedRestore.name;

/**
 * Creates `<dataDir>/member` if necessary and returns its path.
 *
 * @throws StartError
 */
export function openDataDir(dataDir: string): Promise<string> {
  return explained(`the data directory ${dataDir}`, async () => {
    const dir = join(dataDir, dataFiles.member.name);
    const parents = parentsToSync(resolve(dataDir));
    systemDisk.makeDir(dataDir);
    const names = systemDisk.list(dataDir);
    if (names.includes(dataFiles.member.name)) {
      const inside = systemDisk.list(dir);
      if (inside.includes("wal") || inside.includes("snap")) {
        throw new StartError(`${dataDir} contains the data of an etcd member; choose another --data-dir`);
      }
    } else if (names.includes(unfinishedName)) {
      throw new StartError(
        `${dataDir} contains an incomplete restore; run the restore again, or delete ${unfinishedName} there`,
      );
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

async function explained(what: string, work: () => Promise<string>): Promise<string> {
  try {
    return await work();
  } catch (cause) {
    if (cause instanceof StartError) throw cause;
    throw new StartError(`failed to open ${what}: ${(cause as Error).message}`, { cause });
  }
}
