// Replaces caches, credentials and rendered files. By default the files are readable only by their owner, because they may
// contain secrets.
import { constants, existsSync } from "node:fs";
import { chmod, type FileHandle, lchown, mkdir, open, readFile, rename, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { randomUuid, systemRandom } from "../random.ts";

interface FileAttributes {
  /** Applied regardless of the umask. Default: the file is readable only by its owner. */
  readonly mode?: number;
  /** Applied if this process is permitted to change the owner. */
  readonly owner?: { readonly uid: number; readonly gid: number } | undefined;
  /**
   * Set it if several processes write nearly the same text at once, and trailing newlines do no harm. A file that must be
   * overwritten in place is then never truncated, because that could cut off the text of another process.
   */
  readonly isShared?: boolean;
}

/** The errors of replacing a file that is a mount point, or whose directory this process cannot change. */
const irreplaceableCodes = ["EBUSY", "EROFS", "EACCES", "EPERM"];
/** More than the texts of a shared file differ in length, so each write covers all others. */
const sharedMarginBytes = 4096;

/**
 * Replaces a file atomically, creating missing parent directories. A file that cannot be renamed over, such as one that
 * is mounted alone into a container or is all that `--allow-fs-write` grants, is overwritten in place. A crash of the process or a full disk then still leaves
 * the old or the new text, possibly followed by newlines.
 */
export async function replaceFile(path: string, text: string, attributes: FileAttributes = {}): Promise<void> {
  try {
    await mkdir(dirname(path), { recursive: true });
    await writeAndRename(path, text, attributes);
  } catch (error) {
    const isDenied = codeOf(error) === "ERR_ACCESS_DENIED";
    if (!isDenied && !(irreplaceableCodes.includes(codeOf(error)) && existsSync(path))) throw error;
    await overwrite(path, Buffer.from(text), attributes, isDenied ? constants.O_CREAT : 0);
  }
}

type WritableFile = Pick<FileHandle, "writeFile" | "truncate" | "stat" | "chmod" | "chown" | "sync" | "close">;

/**
 * Opens a file for writing. The permission model of Node.js disables fsync, fchmod and fchown, whatever it grants. Under
 * it, each write is durable by itself, and the attributes are changed by path.
 */
async function openForWriting(path: string, flags: number): Promise<WritableFile> {
  if (process.permission === undefined) return open(path, constants.O_WRONLY | flags, 0o600);
  const handle = await open(path, constants.O_WRONLY | constants.O_SYNC | flags, 0o600);
  return {
    writeFile: handle.writeFile.bind(handle),
    truncate: handle.truncate.bind(handle),
    stat: handle.stat.bind(handle),
    close: handle.close.bind(handle),
    chmod: (mode) => chmod(path, mode),
    chown: (uid, gid) => lchown(path, uid, gid),
    sync: async () => undefined,
  };
}

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? "";

async function writeAndRename(path: string, text: string, { mode, owner }: FileAttributes): Promise<void> {
  // A hidden name keeps the partial file out of patterns such as `conf.d/*`.
  const scratch = join(dirname(path), `.${basename(path)}.${randomUuid(systemRandom).slice(0, 8)}.tmp`);
  const handle = await openForWriting(scratch, constants.O_CREAT | constants.O_EXCL);
  try {
    try {
      await handle.writeFile(text);
      if (owner !== undefined) {
        await handle.chown(owner.uid, owner.gid).catch((error: unknown) => {
          if (codeOf(error) !== "EPERM") throw error;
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

/** Allocates the space first and writes once, so that no step leaves a part of either text. */
async function overwrite(
  path: string,
  bytes: Buffer,
  { mode = 0o600, isShared }: FileAttributes,
  flags: number,
): Promise<void> {
  const handle = await openForWriting(path, constants.O_NOFOLLOW | flags);
  try {
    const before = await handle.stat();
    if ((before.mode & 0o777) !== mode) await handle.chmod(mode);
    const sizeBytes = Math.max(before.size, bytes.length + (isShared ? sharedMarginBytes : 0));
    await appendNewlines(path, sizeBytes - before.size).catch(async (error: unknown) => {
      if (!isShared) await handle.truncate(before.size);
      throw error;
    });
    const padded = Buffer.alloc(sizeBytes, "\n");
    bytes.copy(padded);
    await handle.writeFile(padded);
    if (!isShared) await handle.truncate(bytes.length);
    await handle.sync();
  } finally {
    await handle.close();
  }
}

async function appendNewlines(path: string, count: number): Promise<void> {
  const handle = await openForWriting(path, constants.O_APPEND | constants.O_NOFOLLOW);
  try {
    await handle.writeFile("\n".repeat(count));
    // Some file systems report a full disk only now.
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/** Reads a UTF-8 file. Returns `undefined` if it does not exist. */
export async function readFileIfExists(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    if (codeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}
