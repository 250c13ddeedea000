// The real file system.
import {
  close,
  closeSync,
  constants,
  existsSync,
  fdatasync,
  fstatSync,
  fsync,
  mkdirSync,
  open,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  write,
} from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import type { Disk, DiskFile } from "./disk.ts";
import { readAt } from "./system-read-file.ts";

const closeDescriptor = promisify(close);
const syncDescriptor = promisify(fsync);
const syncData = promisify(fdatasync);
const openDescriptor = promisify(open);

// A write with O_DSYNC is write and fdatasync in one trip through the thread pool, a quarter quicker than two.
const durableFlags = constants.O_RDWR | (constants.O_DSYNC ?? constants.O_SYNC ?? 0);

/** Retired files that stay open after they were read: a follower reads one after the other, each many times. */
const readingMax = 4;
/** The least recently opened first. */
const reading = new Set<SystemFile>();

/** Where the bytes of a file are: behind two descriptors for one that is written, or at a path for one that was. */
type Place =
  | { readonly kind: "open"; readonly plain: number; readonly durable: number }
  | { readonly kind: "retired"; readonly path: string; readonly sizeBytes: number }
  | { readonly kind: "closed" };

class SystemFile implements DiskFile {
  #place: Place;
  /** Of a retired file that is being read. */
  #reader: number | undefined;

  constructor(plain: number, durable: number) {
    this.#place = { kind: "open", plain, durable };
  }

  get #written(): Extract<Place, { kind: "open" }> {
    if (this.#place.kind !== "open") throw new Error(`the file is ${this.#place.kind}`);
    return this.#place;
  }

  async writeDurably(bytes: Uint8Array, offset: number): Promise<void> {
    return writeAll(this.#written.durable, bytes, offset);
  }

  async write(bytes: Uint8Array, offset: number): Promise<void> {
    return writeAll(this.#written.plain, bytes, offset);
  }

  async sync(): Promise<void> {
    return syncData(this.#written.plain);
  }

  read(offset: number, length: number, memory?: Buffer): Buffer {
    const descriptor = this.#place.kind === "open" ? this.#place.plain : this.#openReader();
    return readAt(descriptor, offset, length, memory);
  }

  #openReader(): number {
    if (this.#place.kind !== "retired") throw new Error("the file is closed");
    if (this.#reader !== undefined) return this.#reader;
    for (const oldest of reading) {
      if (reading.size < readingMax) break;
      oldest.#closeReader();
    }
    this.#reader = openSync(this.#place.path, "r");
    reading.add(this);
    return this.#reader;
  }

  #closeReader(): void {
    reading.delete(this);
    if (this.#reader !== undefined) closeSync(this.#reader);
    this.#reader = undefined;
  }

  sizeBytes(): number {
    return this.#place.kind === "retired" ? this.#place.sizeBytes : fstatSync(this.#written.plain).size;
  }

  retire(path: string): void {
    const { plain, durable } = this.#written;
    this.#place = { kind: "retired", path, sizeBytes: fstatSync(plain).size };
    closeSync(plain);
    closeSync(durable);
  }

  async close(): Promise<void> {
    const place = this.#place;
    this.#place = { kind: "closed" };
    this.#closeReader();
    if (place.kind !== "open") return;
    await closeDescriptor(place.durable);
    await closeDescriptor(place.plain);
  }
}

/** The system may write less than it was given, a full disk being the common reason; the rest then fails by itself. */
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

/** Node's own way to make the folders above, too, never ends on file systems that take none, like /proc. */
function makeFolder(path: string): void {
  const above = dirname(path);
  if (above !== path && !existsSync(above)) makeFolder(above);
  try {
    mkdirSync(path, 0o700);
  } catch (error) {
    const isThere = (error as NodeJS.ErrnoException).code === "EEXIST" && statSync(path).isDirectory();
    if (!isThere) throw error;
  }
}

export const systemDisk: Disk = {
  makeFolder,
  list(folder) {
    return readdirSync(folder).sort();
  },
  open(path, mode) {
    const plain = openSync(path, mode === "create" ? "wx+" : "r+", 0o600);
    return new SystemFile(plain, openSync(path, durableFlags));
  },
  rename(from, to) {
    renameSync(from, to);
  },
  remove(path) {
    rmSync(path, { force: true });
  },
  async syncFolder(path) {
    const descriptor = await openDescriptor(path, "r");
    try {
      await syncDescriptor(descriptor);
    } finally {
      await closeDescriptor(descriptor);
    }
  },
  freeBytes(path) {
    const { bavail, bsize } = statfsSync(path);
    return bavail * bsize;
  },
  totalBytes(path) {
    const { blocks, bsize } = statfsSync(path);
    return blocks * bsize;
  },
};
