// Atomic writes of caches and credentials. By default the files are readable only by their owner, because they may
// contain secrets.
import { mkdir, open, readFile, rename, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { randomUuid, systemRandom } from "./random.ts";

interface FileAttributes {
  /** Applied regardless of the umask. Default: the file is readable only by its owner. */
  readonly mode?: number;
  /** Applied if this process is permitted to change the owner. */
  readonly owner?: { readonly uid: number; readonly gid: number } | undefined;
}

/** Atomically replaces a file, creating missing parent directories. */
export async function writeFileAtomic(path: string, text: string, { mode, owner }: FileAttributes = {}): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  // A hidden name keeps the partial file out of patterns such as `conf.d/*`.
  const scratch = join(dirname(path), `.${basename(path)}.${randomUuid(systemRandom)}`);
  try {
    const handle = await open(scratch, "wx", 0o600);
    try {
      await handle.writeFile(text);
      if (owner !== undefined) {
        await handle.chown(owner.uid, owner.gid).catch((error: NodeJS.ErrnoException) => {
          if (error.code !== "EPERM") throw error;
        });
      }
      if (mode !== undefined) await handle.chmod(mode);
      await handle.sync();
    } finally {
      await handle.close();
    }
    await rename(scratch, path);
  } catch (error) {
    await rm(scratch, { force: true });
    throw error;
  }
}

/** Reads a UTF-8 file. Returns `undefined` if it does not exist. */
export async function readFileIfExists(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}
