// Files for snapshots in transit between members. A snapshot is written completely before it is sent or installed, so
// that a slow link blocks nothing, and ends with a digest, so that a corrupt one is never installed. A received
// snapshot is durable and replaces the earlier log until it has been loaded into the store. All other files are deleted
// at the next start.
//
//   file := chunks, each length 4 + bytes; then length 0; then the SHA-256 of all preceding bytes 32
import { createHash, type Hash } from "node:crypto";
import { dirname, join } from "node:path";
import type { Clock } from "../lib/clock.ts";
import type { Disk, DiskFile } from "../lib/disk.ts";
import type { EntryId } from "../raft/types.ts";
import { WalError } from "./wal-error.ts";

const lengthBytes = 4;
const digestBytes = 32;
const fileEnding = ".snapshot";
/** Maximum chunk size. A larger length indicates corruption. */
export const maxSnapshotChunkBytes = 64 * 1024 * 1024;

/** A complete snapshot file. */
export interface SnapshotFile {
  readonly sizeBytes: number;
  /** Yields the raw file contents for sending. Each buffer is valid until the next one is requested. */
  raw(chunkBytes: number): AsyncIterable<Uint8Array>;
  /**
   * Yields the chunks that were written, after verifying the digest. Each buffer is valid until the next one is
   * requested.
   *
   * @throws WalError `corrupt`
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Deletes the file. Idempotent. */
  dispose(): Promise<void>;
  /** Closes the file and keeps it for the next start. Reads in progress fail. */
  close(): Promise<void>;
}

/** A snapshot file that is being written. */
export interface SnapshotWriter {
  /** Appends a chunk of a locally created snapshot. */
  addChunk(chunk: Uint8Array): Promise<void>;
  /** Appends raw bytes of a snapshot received from another member. */
  addRaw(bytes: Uint8Array): Promise<void>;
  /** Completes a locally created snapshot. */
  finish(): Promise<SnapshotFile>;
  /**
   * Verifies and fsyncs a received snapshot.
   *
   * @throws WalError `corrupt` if the digest does not match.
   */
  finishRaw(): Promise<SnapshotFile>;
  /** Closes and deletes the incomplete file. */
  abort(): Promise<void>;
}

export class SnapshotStore {
  readonly #disk: Disk;
  readonly #dir: string;
  readonly #clock: Clock;
  #count = 0;

  /** @param dir Created if it does not exist. */
  constructor(disk: Disk, dir: string, clock: Clock) {
    this.#disk = disk;
    this.#dir = dir;
    this.#clock = clock;
    disk.makeDir(dir);
  }

  /** Whether the file of a received snapshot exists. */
  hasReceived(id: EntryId): boolean {
    return this.#disk.list(this.#dir).includes(receivedName(id));
  }

  /**
   * Returns the snapshot that was received but not installed before the restart, and deletes all other snapshot files.
   * Call it once the store is known to match the WAL, and before creating or receiving a snapshot.
   */
  recover(unfinished: EntryId | undefined): SnapshotFile | undefined {
    const wanted = unfinished === undefined ? undefined : receivedName(unfinished);
    let found: SnapshotFile | undefined;
    for (const name of this.#disk.list(this.#dir)) {
      const path = join(this.#dir, name);
      if (name === wanted) {
        const file = this.#disk.open(path, "existing");
        found = new ClosedFile(this.#disk, path, file, file.sizeBytes(), this.#clock);
      } else if (name.endsWith(fileEnding)) this.#disk.remove(path);
    }
    return found;
  }

  /** Starts writing a locally created snapshot. */
  create(): SnapshotWriter {
    return this.#write(`${++this.#count}${fileEnding}`);
  }

  /** Starts writing a snapshot from another member. Only one may be received at a time. */
  receive(id: EntryId): SnapshotWriter {
    return this.#write(receivedName(id));
  }

  #write(name: string): SnapshotWriter {
    this.#disk.remove(join(this.#dir, name));
    return new FileWriter(this.#disk, this.#dir, name, this.#clock);
  }
}

const receivedName = ({ index, term }: EntryId): string => `received-${index}-${term}${fileEnding}`;

class FileWriter implements SnapshotWriter {
  readonly #disk: Disk;
  readonly #dir: string;
  readonly #path: string;
  readonly #clock: Clock;
  readonly #file: DiskFile;
  readonly #hash: Hash = createHash("sha256");
  #sizeBytes = 0;

  constructor(disk: Disk, dir: string, name: string, clock: Clock) {
    this.#disk = disk;
    this.#clock = clock;
    this.#dir = dir;
    this.#path = join(dir, name);
    this.#file = disk.open(this.#path, "create");
  }

  async addChunk(chunk: Uint8Array): Promise<void> {
    if (chunk.length === 0) return;
    await this.#append(lengthOf(chunk.length), true);
    await this.#append(chunk, true);
  }

  async addRaw(bytes: Uint8Array): Promise<void> {
    await this.#append(bytes, false);
  }

  async #append(bytes: Uint8Array, isHashed: boolean): Promise<void> {
    if (isHashed) this.#hash.update(bytes);
    await this.#file.write(bytes, this.#sizeBytes);
    this.#sizeBytes += bytes.length;
  }

  async finish(): Promise<SnapshotFile> {
    await this.#append(lengthOf(0), true);
    await this.#append(this.#hash.digest(), false);
    return this.#close();
  }

  async finishRaw(): Promise<SnapshotFile> {
    const file = await this.#close();
    try {
      for await (const _ of file.chunks());
      await this.#file.sync();
      await this.#disk.syncDir(this.#dir);
      await this.#disk.syncDir(dirname(this.#dir));
      return file;
    } catch (error) {
      await file.dispose();
      throw error;
    }
  }

  async #close(): Promise<SnapshotFile> {
    return new ClosedFile(this.#disk, this.#path, this.#file, this.#sizeBytes, this.#clock);
  }

  async abort(): Promise<void> {
    await this.#file.close();
    this.#disk.remove(this.#path);
  }
}

/**
 * Reads chunks into one reusable buffer. Allocating a buffer per chunk would produce hundreds of megabytes of garbage,
 * and the GC pauses would delay client requests.
 */
class ChunkReader {
  readonly #file: DiskFile;
  #memory = Buffer.alloc(0);

  constructor(file: DiskFile) {
    this.#file = file;
  }

  /** The result is valid until the next call. */
  read(at: number, length: number): Buffer {
    if (this.#memory.length < length) this.#memory = Buffer.allocUnsafe(length);
    return this.#file.read(at, length, this.#memory);
  }
}

class ClosedFile implements SnapshotFile {
  readonly sizeBytes: number;
  readonly #disk: Disk;
  readonly #path: string;
  readonly #file: DiskFile;
  readonly #clock: Clock;
  #isDisposed = false;

  constructor(disk: Disk, path: string, file: DiskFile, sizeBytes: number, clock: Clock) {
    this.#disk = disk;
    this.#clock = clock;
    this.#path = path;
    this.#file = file;
    this.sizeBytes = sizeBytes;
  }

  async *raw(chunkBytes: number): AsyncIterable<Uint8Array> {
    const reader = new ChunkReader(this.#file);
    for (let at = 0; at < this.sizeBytes; ) {
      const bytes = reader.read(at, Math.min(chunkBytes, this.sizeBytes - at));
      if (bytes.length === 0) throw new WalError("corrupt", `${this.#path}: the snapshot file is truncated`);
      at += bytes.length;
      yield bytes;
    }
  }

  async *chunks(): AsyncIterable<Uint8Array> {
    const end = await this.#checkedEnd();
    const reader = new ChunkReader(this.#file);
    for (let at = 0; at < end; ) {
      const length = this.#file.read(at, lengthBytes).readUInt32LE(0);
      await this.#turn();
      yield reader.read(at + lengthBytes, length);
      at += lengthBytes + length;
    }
  }

  /** Yields to the event loop between chunks. */
  #turn(): Promise<void> {
    return new Promise((resolve) => this.#clock.nextTurn(resolve));
  }

  /** Reads the whole file and verifies its digest. Returns the offset at which the chunks end. */
  async #checkedEnd(): Promise<number> {
    const hash = createHash("sha256");
    const reader = new ChunkReader(this.#file);
    const damaged = (what: string): WalError => new WalError("corrupt", `${this.#path}: ${what}`);
    for (let at = 0; ; ) {
      const header = this.#file.read(at, lengthBytes);
      if (header.length < lengthBytes) throw damaged("the snapshot is truncated before its digest");
      const length = header.readUInt32LE(0);
      hash.update(header);
      if (length === 0) {
        const digest = this.#file.read(at + lengthBytes, digestBytes);
        const isWhole = this.sizeBytes === at + lengthBytes + digestBytes;
        if (!isWhole || !digest.equals(hash.digest())) throw damaged("the digest does not match");
        return at;
      }
      if (length > maxSnapshotChunkBytes) throw damaged(`invalid chunk length ${length}`);
      const chunk = reader.read(at + lengthBytes, length);
      if (chunk.length < length) throw damaged("the snapshot is truncated inside a chunk");
      hash.update(chunk);
      await this.#turn();
      at += lengthBytes + length;
    }
  }

  async dispose(): Promise<void> {
    if (this.#isDisposed) return;
    this.#isDisposed = true;
    await this.#file.close();
    this.#disk.remove(this.#path);
  }

  async close(): Promise<void> {
    this.#isDisposed = true;
    await this.#file.close();
  }
}

function lengthOf(length: number): Buffer {
  const bytes = Buffer.allocUnsafe(lengthBytes);
  bytes.writeUInt32LE(length);
  return bytes;
}
