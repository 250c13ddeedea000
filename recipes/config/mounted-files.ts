// Reads a file, or the files of a directory, from one version of a volume that may be updated meanwhile.
import { createReadStream } from "node:fs";
import { readdir, readlink, realpath, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import { buffer } from "node:stream/consumers";
import { decodeFile } from "../../lib/text/decode.ts";
import { reasonOf } from "../errors.ts";

/** The largest value that a cluster can be set to accept. */
const maxFileBytes = 32 * 1024 * 1024;
const maxDirectoryFiles = 10_000;
/** Each repetition needs another update of the volume. */
const maxReads = 200;

/**
 * Calls `read` until no update has overlapped it. Kubernetes writes an update into a new directory, points the link
 * `..data` to it, and deletes the old one. A read that overlaps the deletion fails, or misses files without an error.
 */
export async function readOneVersion<T>(path: string, read: () => Promise<T>): Promise<T> {
  let version = await versionOf(path);
  for (let reads = 0; reads < maxReads; reads++) {
    const [outcome] = await Promise.allSettled([read()]);
    const before = version;
    version = await versionOf(path);
    if (version !== before) continue;
    if (outcome.status === "rejected") throw outcome.reason;
    return outcome.value;
  }
  throw new Error(`it was replaced during each of ${maxReads} reads; update it less often`);
}

/** Returns where the links lead now; `undefined` if that is nowhere. */
async function versionOf(path: string): Promise<string | undefined> {
  const isDirectory = (await stat(path).catch(ignoreMissing))?.isDirectory();
  return (isDirectory ? await dataDirectoryOf(path) : undefined) ?? (await realpath(path).catch(ignoreMissing));
}

async function dataDirectoryOf(path: string): Promise<string | undefined> {
  const target = await readlink(join(path, "..data")).catch(ignoreMissing);
  return target && resolve(path, target);
}

/** EINVAL means that there is no link, as in a copy of a volume. */
function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== "ENOENT" && error.code !== "EINVAL") throw error;
}

async function readBytes(path: string, maxBytes: number): Promise<Buffer> {
  const bytes = await buffer(createReadStream(path, { end: maxBytes }));
  if (bytes.length > maxBytes) throw new TypeError(`the source exceeds the limit of ${maxFileBytes} bytes`);
  return bytes;
}

export const readText = async (path: string): Promise<string> => decodeFile(await readBytes(path, maxFileBytes));

export interface DirectoryEntry {
  readonly name: string;
  readonly text: string;
  /** Why the entry has no text. */
  readonly problem?: string;
  /** Set for what is not a file, such as `kubernetes.io` in `/run/secrets`. */
  readonly isInjected?: true;
}

/** Reads the entries whose names have `prefix` and are not hidden. */
export async function readDirectory(path: string, prefix: string): Promise<DirectoryEntry[]> {
  // The links beside `..data` are added and removed only after it has changed.
  const dir = (await dataDirectoryOf(path)) ?? path;
  const names = (await readdir(dir)).filter((name) => !name.startsWith(".") && name.startsWith(prefix));
  if (names.length > maxDirectoryFiles)
    throw new TypeError(`the source exceeds the limit of ${maxDirectoryFiles} files`);
  const entries: DirectoryEntry[] = [];
  let remainingBytes = maxFileBytes;
  for (const name of names) {
    // Docker mounts an empty directory in place of a file that the host lacks.
    if (!(await stat(join(dir, name))).isFile()) {
      entries.push({ name, text: "", problem: "it is not a file; check what is mounted there", isInjected: true });
      continue;
    }
    const bytes = await readBytes(join(dir, name), remainingBytes).catch((cause: unknown) => {
      throw new TypeError(`failed to read ${JSON.stringify(name)}: ${reasonOf(cause)}`, { cause });
    });
    remainingBytes -= bytes.length;
    try {
      entries.push({ name, text: decodeFile(bytes).replace(/^([^\r\n]*)[\r\n]\s*$/, "$1") });
    } catch (error) {
      entries.push({ name, text: "", problem: reasonOf(error) });
    }
  }
  return entries;
}
