// Snapshots on their way from one member to another, as files: written whole before the first byte is sent or
// installed, so that a slow link holds nothing up, and closed by a digest, so that a damaged one is never installed.
// One that arrived is durable, and stands for the log before it until its rows are in the state store. All others are of
// no use to the next life.
//
//   file := pieces, each length 4 + bytes; then length 0, SHA-256 of everything before 32
import { createHash, type Hash } from "node:crypto";
import { dirname, join } from "node:path";
import type { Clock } from "../lib/clock.ts";
import type { Disk, DiskFile } from "../lib/disk.ts";
import type { EntryId } from "../raft/types.ts";
import { LogError } from "./log-error.ts";

const lengthBytes = 4;
const digestBytes = 32;
const fileEnding = ".snapshot";
/** A piece is never larger; a length beyond it is damage. */
export const snapshotPieceBytesMax = 64 * 1024 * 1024;

/** A complete snapshot file. */
export interface SnapshotFile {
  readonly sizeBytes: number;
  /** The whole file as it is, in pieces for sending. Each is good until the next is asked for. */
  raw(pieceBytes: number): AsyncIterable<Uint8Array>;
  /**
   * The pieces that were written, checked against the digest before the first is given out. Each is good until the next is
   * asked for.
   * @throws LogError `corrupt`
   */
  pieces(): AsyncIterable<Uint8Array>;
  /** Deletes the file. Twice is fine. */
  dispose(): Promise<void>;
  /** Closes it and leaves it where it is, for the next life. Whoever reads it now fails. */
  close(): Promise<void>;
}

/** A file that is being written. */
export interface SnapshotWriter {
  /** Adds a piece of a snapshot that is made here. */
  addPiece(piece: Uint8Array): Promise<void>;
  /** Adds bytes of a snapshot that comes from another member, as they come. */
  addRaw(bytes: Uint8Array): Promise<void>;
  /** Ends a snapshot that is made here. */
  finish(): Promise<SnapshotFile>;
  /**
   * Ends a snapshot that came from another member, and makes it durable.
   * @throws LogError `corrupt` when it is not what was sent.
   */
  finishRaw(): Promise<SnapshotFile>;
  /** Gives up and deletes the file. */
  abort(): Promise<void>;
}

export class SnapshotStore {
  readonly #disk: Disk;
  readonly #folder: string;
  readonly #clock: Clock;
  #count = 0;

  /** @param folder Created when it does not exist. */
  constructor(disk: Disk, folder: string, clock: Clock) {
    this.#disk = disk;
    this.#folder = folder;
    this.#clock = clock;
    disk.makeDir(folder);
  }

  /** Whether the file of a received snapshot exists. */
  hasReceived(id: EntryId): boolean {
    return this.#disk.list(this.#folder).includes(receivedName(id));
  }

  /**
   * Finds the snapshot that an earlier life received and did not install, and removes whatever else it left. Call it once
   * the store is known to match the WAL, and before creating or receiving a snapshot.
   */
  recover(unfinished: EntryId | undefined): SnapshotFile | undefined {
    const wanted = unfinished === undefined ? undefined : receivedName(unfinished);
    let found: SnapshotFile | undefined;
    for (const name of this.#disk.list(this.#folder)) {
      const path = join(this.#folder, name);
      if (name === wanted) {
        const file = this.#disk.open(path, "existing");
        found = new ClosedFile(this.#disk, path, file, file.sizeBytes(), this.#clock);
      } else if (name.endsWith(fileEnding)) this.#disk.remove(path);
    }
    return found;
  }

  /** Begins a snapshot that is made here. */
  create(): SnapshotWriter {
    return this.#write(`${++this.#count}${fileEnding}`);
  }

  /** Begins one that comes from another member. One at a time. */
  receive(id: EntryId): SnapshotWriter {
    return this.#write(receivedName(id));
  }

  #write(name: string): SnapshotWriter {
    this.#disk.remove(join(this.#folder, name));
    return new FileWriter(this.#disk, this.#folder, name, this.#clock);
  }
}

const receivedName = ({ index, term }: EntryId): string => `received-${index}-${term}${fileEnding}`;

class FileWriter implements SnapshotWriter {
  readonly #disk: Disk;
  readonly #folder: string;
  readonly #path: string;
  readonly #clock: Clock;
  readonly #file: DiskFile;
  readonly #hash: Hash = createHash("sha256");
  #sizeBytes = 0;

  constructor(disk: Disk, folder: string, name: string, clock: Clock) {
    this.#disk = disk;
    this.#clock = clock;
    this.#folder = folder;
    this.#path = join(folder, name);
    this.#file = disk.open(this.#path, "create");
  }

  async addPiece(piece: Uint8Array): Promise<void> {
    if (piece.length === 0) return;
    await this.#append(lengthOf(piece.length), true);
    await this.#append(piece, true);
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
      for await (const _ of file.pieces());
      await this.#file.sync();
      await this.#disk.syncDir(this.#folder);
      await this.#disk.syncDir(dirname(this.#folder));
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
 * Reads pieces into the same memory, one after the other. A buffer for each would be garbage by the hundred megabytes, whose
 * collection holds up everybody else's requests.
 */
class PieceReader {
  readonly #file: DiskFile;
  #memory = Buffer.alloc(0);

  constructor(file: DiskFile) {
    this.#file = file;
  }

  /** The bytes are good until the next call. */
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

  async *raw(pieceBytes: number): AsyncIterable<Uint8Array> {
    const reader = new PieceReader(this.#file);
    for (let at = 0; at < this.sizeBytes; ) {
      const bytes = reader.read(at, Math.min(pieceBytes, this.sizeBytes - at));
      if (bytes.length === 0) throw new LogError("corrupt", `${this.#path} is shorter than it was written`);
      at += bytes.length;
      yield bytes;
    }
  }

  async *pieces(): AsyncIterable<Uint8Array> {
    const end = await this.#checkedEnd();
    const reader = new PieceReader(this.#file);
    for (let at = 0; at < end; ) {
      const length = this.#file.read(at, lengthBytes).readUInt32LE(0);
      await this.#turn();
      yield reader.read(at + lengthBytes, length);
      at += lengthBytes + length;
    }
  }

  /** Whoever else wants the event loop gets it between two pieces. */
  #turn(): Promise<void> {
    return new Promise((resolve) => this.#clock.nextTurn(resolve));
  }

  /** Reads the whole file and compares digests. Returns where the pieces end. */
  async #checkedEnd(): Promise<number> {
    const hash = createHash("sha256");
    const reader = new PieceReader(this.#file);
    const damaged = (what: string): LogError => new LogError("corrupt", `${this.#path}: ${what}`);
    for (let at = 0; ; ) {
      const header = this.#file.read(at, lengthBytes);
      if (header.length < lengthBytes) throw damaged("the snapshot ends before its digest");
      const length = header.readUInt32LE(0);
      hash.update(header);
      if (length === 0) {
        const digest = this.#file.read(at + lengthBytes, digestBytes);
        const isWhole = this.sizeBytes === at + lengthBytes + digestBytes;
        if (!isWhole || !digest.equals(hash.digest())) throw damaged("the digest does not match");
        return at;
      }
      if (length > snapshotPieceBytesMax) throw damaged(`a piece of ${length} bytes`);
      const piece = reader.read(at + lengthBytes, length);
      if (piece.length < length) throw damaged("the snapshot ends inside a piece");
      hash.update(piece);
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
