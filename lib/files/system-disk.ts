// The `Disk` implementation on top of `node:fs`.
import {
  close,
  closeSync,
  constants,
  existsSync,
  fdatasync,
  fstatSync,
  fsync,
  fsyncSync,
  mkdirSync,
  open,
  openSync,
  readdirSync,
  rename,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  write,
} from "node:fs";
import { rm } from "node:fs/promises";
import { dirname } from "node:path";
import { promisify } from "node:util";
import { systemClock } from "../time/system-clock.ts";
import type { Disk, DiskFile } from "./disk.ts";
import { readAt } from "./system-read-file.ts";

const closeDescriptor = promisify(close);
const syncData = promisify(fdatasync);
// These look up the function at each call, so that tests can intercept it.
const syncDescriptor = (descriptor: number): Promise<void> => promisify(fsync)(descriptor);
const openDescriptor = (path: string, flags: string): Promise<number> => promisify(open)(path, flags);

/**
 * Whether a write with O_DSYNC survives a power loss. It combines write and fdatasync in one thread pool round trip, which
 * is about 25% faster than two. Node.js has no such flag on Windows. On macOS it leaves the data in the drive's cache,
 * which only F_FULLFSYNC flushes, and libuv uses that for fsync.
 */
const hasDurableDsync = (platform: NodeJS.Platform): boolean => platform === "linux" && constants.O_DSYNC > 0;

/** Makes a library's O_DSYNC or write-through writes to a file durable, on platforms where they may not be. Blocks. */
export function fsyncAfterDsync(path: string, platform = process.platform): void {
  if (!hasDurableDsync(platform)) fsyncFile(path);
}

/** Fsyncs an existing file. Blocks. */
export function fsyncFile(path: string): void {
  const descriptor = openSync(path, "r+");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/**
 * Number of retired files kept open for reading. A lagging follower reads WAL segments in sequence, each many times.
 */
const maxReading = 4;
/** Retired files with an open descriptor, least recently opened first. */
const reading = new Set<SystemFile>();

/** A writable file has a second descriptor with O_DSYNC, where that is durable. A retired file keeps only its path. */
type FileState =
  | { readonly kind: "open"; readonly plain: number; readonly durable: number | undefined }
  | { readonly kind: "retired"; readonly path: string; readonly sizeBytes: number }
  | { readonly kind: "closed" };

class SystemFile implements DiskFile {
  #state: FileState;
  /** The read-only descriptor of a retired file, opened on demand. */
  #reader: number | undefined;

  constructor(plain: number, durable: number | undefined) {
    this.#state = { kind: "open", plain, durable };
  }

  get #written(): Extract<FileState, { kind: "open" }> {
    if (this.#state.kind !== "open") throw new Error(`the file is ${this.#state.kind}`);
    return this.#state;
  }

  async writeDurably(bytes: Uint8Array, offset: number): Promise<void> {
    const { plain, durable } = this.#written;
    if (durable !== undefined) return writeAll(durable, bytes, offset);
    await writeAll(plain, bytes, offset);
    await this.sync();
  }

  async write(bytes: Uint8Array, offset: number): Promise<void> {
    return writeAll(this.#written.plain, bytes, offset);
  }

  async sync(): Promise<void> {
    const { plain, durable } = this.#written;
    return durable === undefined ? syncDescriptor(plain) : syncData(plain);
  }

  read(offset: number, length: number, memory?: Buffer): Buffer {
    const descriptor = this.#state.kind === "open" ? this.#state.plain : this.#openReader();
    return readAt(descriptor, offset, length, memory);
  }

  #openReader(): number {
    if (this.#state.kind !== "retired") throw new Error("the file is closed");
    if (this.#reader !== undefined) return this.#reader;
    for (const oldest of reading) {
      if (reading.size < maxReading) break;
      oldest.#closeReader();
    }
    this.#reader = openSync(this.#state.path, "r");
    reading.add(this);
    return this.#reader;
  }

  #closeReader(): void {
    reading.delete(this);
    if (this.#reader !== undefined) closeSync(this.#reader);
    this.#reader = undefined;
  }

  sizeBytes(): number {
    return this.#state.kind === "retired" ? this.#state.sizeBytes : fstatSync(this.#written.plain).size;
  }

  retire(path: string): void {
    const { plain, durable } = this.#written;
    this.#state = { kind: "retired", path, sizeBytes: fstatSync(plain).size };
    closeSync(plain);
    if (durable !== undefined) closeSync(durable);
  }

  async close(): Promise<void> {
    const state = this.#state;
    this.#state = { kind: "closed" };
    this.#closeReader();
    if (state.kind !== "open") return;
    if (state.durable !== undefined) await closeDescriptor(state.durable);
    await closeDescriptor(state.plain);
  }
}

/** Continues after short writes. Their usual cause is a full disk, in which case the next write reports the error. */
function writeAll(descriptor: number, bytes: Uint8Array, offset: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const writeFrom = (done: number): void => {
      write(descriptor, bytes, done, bytes.length - done, offset + done, (error, count) => {
        if (error !== null) reject(error);
        else if (done + count === bytes.length) resolve();
        else writeFrom(done + count);
      });
    };
    writeFrom(0);
  });
}

/** Used instead of `mkdirSync` with `recursive`, which loops forever on file systems such as /proc. */
function makeDir(path: string): void {
  const parent = dirname(path);
  if (parent !== path && !existsSync(parent)) makeDir(parent);
  try {
    mkdirSync(path, 0o700);
  } catch (error) {
    const exists = (error as NodeJS.ErrnoException).code === "EEXIST" && statSync(path).isDirectory();
    if (!exists) throw error;
  }
}

const maxRenameAttempts = 20;
const renameBackoffMs = 50;

/** On Windows, a rename fails while a virus scanner or indexer has a new file open. */
function shouldRetryRename(error: unknown, attempt: number): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return (code === "EPERM" || code === "EBUSY") && attempt < maxRenameAttempts;
}

/** Like `Disk.rename`, but does not block the event loop. */
export async function renameAsync(from: string, to: string, platform = process.platform): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await promisify(rename)(from, to);
    } catch (error) {
      if (platform !== "win32" || !shouldRetryRename(error, attempt)) throw error;
    }
    await new Promise<void>((resolve) => systemClock.setTimer(renameBackoffMs, resolve, { ref: true }));
  }
}

/** Blocks for up to a second. */
function renameWithRetry(from: string, to: string): void {
  for (let attempt = 1; ; attempt++) {
    try {
      renameSync(from, to);
      return;
    } catch (error) {
      if (!shouldRetryRename(error, attempt)) throw error;
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, renameBackoffMs);
  }
}

/** Returns a disk that uses the durability primitives of `platform`. */
export const createSystemDisk = (platform: NodeJS.Platform): Disk => ({
  makeDir,
  list: (dir) => readdirSync(dir).sort(),
  open(path, mode) {
    const plain = openSync(path, mode === "create" ? "wx+" : "r+", 0o600);
    const durable = hasDurableDsync(platform) ? openSync(path, constants.O_RDWR | constants.O_DSYNC) : undefined;
    return new SystemFile(plain, durable);
  },
  rename: platform === "win32" ? renameWithRetry : renameSync,
  remove(path) {
    rmSync(path, { force: true });
  },
  removeTree: (path) => rm(path, { recursive: true, force: true }),
  async syncDir(path) {
    // Windows flushes only a handle with write access, which other systems do not grant for a directory.
    const descriptor = await openDescriptor(path, platform === "win32" ? "r+" : "r");
    try {
      await syncDescriptor(descriptor);
    } finally {
      await closeDescriptor(descriptor);
    }
  },
  freeBytes(path) {
    const stats = statfsSync(path);
    // Not `bsize`, the preferred size of a transfer, which can be 256 times as large on virtiofs.
    return stats.bavail * stats.frsize;
  },
  totalBytes(path) {
    const stats = statfsSync(path);
    return stats.blocks * stats.frsize;
  },
});

export const systemDisk = createSystemDisk(process.platform);

/** Returns the directories that gain an entry when `dir` is created, innermost first. */
export function parentsToSync(dir: string): readonly string[] {
  // On Windows, the root may be a drive that does not exist.
  if (existsSync(dir) || dirname(dir) === dir) return [];
  return [dirname(dir), ...parentsToSync(dirname(dir))];
}

/** Fsyncs the parents of new directories. */
export async function fsyncParents(dirs: readonly string[]): Promise<void> {
  for (const dir of dirs) {
    await systemDisk.syncDir(dir).catch((error: NodeJS.ErrnoException) => {
      // A user may create a directory in a parent that it cannot open for an fsync: an unreadable one, or C:\.
      if (error.code !== "EACCES" && error.code !== "EPERM") throw error;
    });
  }
}
