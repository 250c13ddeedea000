// Snapshots in transit between members. A snapshot ends with a digest, so that a corrupt one is never installed. A
// received snapshot is a durable file, which replaces the earlier log until it has been loaded into the store. All
// other files are deleted at the next start.
//
//   snapshot := chunks, each length 4 + bytes; then length 0; then the SHA-256 of all preceding bytes 32

import { createHash } from "node:crypto";
import { dirname, join } from "node:path";
import type { Disk, DiskFile } from "../../../lib/files/disk.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import { Spool, type SpoolSource } from "../../lib/spool.ts";
import type { EntryId } from "../raft/types.ts";
import { WalError } from "./wal-error.ts";

const lengthBytes = 4;
const digestBytes = 32;
const fileEnding = ".snapshot";
/** Maximum chunk size. A larger length indicates corruption. */
export const maxSnapshotChunkBytes = 64 * 1024 * 1024;
/** Files are written and verified in blocks of this size. */
const blockBytes = 512 * 1024;
/** One fsync of the whole file would delay other fsyncs on the same disk, such as those of the WAL, until it ends. */
const bytesPerSync = 8 * blockBytes;

/** A snapshot that is encoded while it is being sent. */
export interface OutgoingSnapshot {
  /** The size of the store's rows on disk. The snapshot is smaller. */
  readonly estimatedBytes: number;
  /** The number of bytes yielded so far. */
  readonly sentBytes: number;
  /** Yields the snapshot in buffers of at most `maxBytes`, each valid until the next is requested. Call it once. */
  raw(maxBytes: number): AsyncIterable<Uint8Array>;
  /** Releases the source. Reads in progress fail. Idempotent. */
  close(): Promise<void>;
}

/** A complete snapshot file. */
export interface SnapshotFile {
  readonly sizeBytes: number;
  /**
   * Yields the chunks, after verifying the digest. Each buffer is valid until the next one is requested.
   *
   * @throws WalError `corrupt`
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Deletes the file. Idempotent. */
  dispose(): Promise<void>;
  /** Closes the file and keeps it for the next start. Reads in progress fail. */
  close(): Promise<void>;
}

/** A snapshot that is being received. Calls must not overlap. */
export interface SnapshotWriter {
  /** Appends raw bytes. A failed write may be reported by a later call. */
  addRaw(bytes: Uint8Array): Promise<void>;
  /**
   * Verifies and fsyncs the file. After a failure it is deleted.
   *
   * @throws WalError `corrupt` if the digest does not match.
   */
  finishRaw(): Promise<SnapshotFile>;
  /** Closes and deletes the incomplete file. */
  abort(): Promise<void>;
}

export interface IncomingSnapshot extends SnapshotWriter {
  /**
   * Yields the chunks as they arrive, before they are verified. Only `finishRaw` tells whether they were intact. Each
   * buffer is valid until the next one is requested.
   *
   * @throws WalError `corrupt` if the file is malformed or was aborted; or the reason of `signal`.
   */
  unverifiedChunks(signal: AbortSignal): AsyncIterable<Uint8Array>;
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
   * Call it once the store is known to match the WAL, and before sending or receiving a snapshot.
   */
  recover(unfinished: EntryId | undefined): SnapshotFile | undefined {
    const wanted = unfinished === undefined ? undefined : receivedName(unfinished);
    let found: SnapshotFile | undefined;
    for (const name of this.#disk.list(this.#dir)) {
      const path = join(this.#dir, name);
      if (name === wanted) found = new ReceivedFile(this.#disk, path, "existing", this.#clock);
      else if (name.endsWith(fileEnding)) this.#disk.remove(path);
    }
    return found;
  }

  /** Starts encoding a snapshot for another member. A slow link does not keep the source open (lib/spool.ts). */
  send(source: SpoolSource, estimatedBytes: number): OutgoingSnapshot {
    const path = join(this.#dir, `${++this.#count}${fileEnding}`);
    const spool = new Spool(source, { disk: this.#disk, dir: this.#dir, path, clock: this.#clock });
    let sentBytes = 0;
    return {
      estimatedBytes,
      get sentBytes() {
        return sentBytes;
      },
      async *raw(maxBytes) {
        for await (const bytes of encode(spool.chunks())) {
          sentBytes += bytes.length;
          for (let at = 0; at < bytes.length; at += maxBytes) yield bytes.subarray(at, at + maxBytes);
        }
      },
      close: () => spool.close(new Error("failed to send the snapshot: it is closed")),
    };
  }

  /** Starts writing a snapshot from another member. Only one may be received at a time. */
  receive(id: EntryId): IncomingSnapshot {
    const path = join(this.#dir, receivedName(id));
    this.#disk.remove(path);
    return new ReceivedFile(this.#disk, path, "create", this.#clock);
  }
}

const receivedName = ({ index, term }: EntryId): string => `received-${index}-${term}${fileEnding}`;

async function* encode(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const hash = createHash("sha256");
  const hashed = (bytes: Uint8Array): Uint8Array => {
    hash.update(bytes);
    return bytes;
  };
  for await (const chunk of chunks) {
    if (chunk.length === 0) continue;
    yield hashed(lengthOf(chunk.length));
    yield hashed(chunk);
  }
  yield Buffer.concat([hashed(lengthOf(0)), hash.digest()]);
}

function lengthOf(length: number): Buffer {
  const bytes = Buffer.allocUnsafe(lengthBytes);
  bytes.writeUInt32LE(length);
  return bytes;
}

/** Verifies a stream that ends with its own digest, without knowing where it ends. */
class DigestVerifier {
  readonly #hash = createHash("sha256");
  /** The last bytes, which may be the digest and are therefore not hashed yet. */
  #tail = Buffer.alloc(0);

  add(bytes: Uint8Array): void {
    if (bytes.length < digestBytes) bytes = Buffer.concat([this.#tail, bytes]);
    else this.#hash.update(this.#tail);
    const hashedBytes = Math.max(0, bytes.length - digestBytes);
    this.#hash.update(bytes.subarray(0, hashedBytes));
    this.#tail = Buffer.from(bytes.subarray(hashedBytes));
  }

  /** @throws WalError `corrupt` */
  verify(path: string): void {
    if (!this.#tail.equals(this.#hash.digest())) throw new WalError("corrupt", `${path}: the digest does not match`);
  }
}

class ReceivedFile implements IncomingSnapshot, SnapshotFile {
  /** The number of bytes that have been written and can be read. */
  sizeBytes: number;
  readonly #disk: Disk;
  readonly #path: string;
  readonly #clock: Clock;
  readonly #file: DiskFile;
  #state: "receiving" | "complete" | "closed";
  readonly #verifier = new DigestVerifier();
  /** One block is filled while the other is written. */
  #blocks: readonly [filling: Buffer, writing: Buffer] | undefined;
  #filledBytes = 0;
  #writing: Promise<void> = Promise.resolve();
  /** Resolved when the file grows or its state changes. */
  #changed = Promise.withResolvers<void>();

  constructor(disk: Disk, path: string, mode: "create" | "existing", clock: Clock) {
    this.#disk = disk;
    this.#path = path;
    this.#clock = clock;
    this.#file = disk.open(path, mode);
    this.sizeBytes = this.#file.sizeBytes();
    this.#state = mode === "create" ? "receiving" : "complete";
  }

  async addRaw(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      this.#blocks ??= [Buffer.allocUnsafe(blockBytes), Buffer.allocUnsafe(blockBytes)];
      const part = bytes.subarray(at, at + blockBytes - this.#filledBytes);
      this.#blocks[0].set(part, this.#filledBytes);
      this.#filledBytes += part.length;
      at += part.length;
      if (this.#filledBytes === blockBytes) await this.#startWrite();
    }
  }

  async #startWrite(): Promise<void> {
    if (this.#blocks === undefined || this.#filledBytes === 0) return;
    const [filled, other] = this.#blocks;
    const block = filled.subarray(0, this.#filledBytes);
    this.#verifier.add(block);
    await this.#writing;
    this.#blocks = [other, filled];
    this.#filledBytes = 0;
    this.#writing = this.#append(block);
    // The next write, or the end of the transfer, awaits it.
    this.#writing.catch(() => undefined);
  }

  async #append(block: Uint8Array): Promise<void> {
    await this.#file.write(block, this.sizeBytes);
    this.sizeBytes += block.length;
    this.#notify();
    if (this.sizeBytes % bytesPerSync === 0) await this.#file.sync();
  }

  async finishRaw(): Promise<SnapshotFile> {
    try {
      await this.#startWrite();
      await this.#writing;
      this.#blocks = undefined;
      this.#verifier.verify(this.#path);
      await this.#file.sync();
      await this.#disk.syncDir(dirname(this.#path));
      await this.#disk.syncDir(dirname(dirname(this.#path)));
    } catch (error) {
      await this.dispose();
      throw error;
    }
    this.#state = "complete";
    this.#notify();
    return this;
  }

  async *chunks(): AsyncIterable<Uint8Array> {
    const verifier = new DigestVerifier();
    const memory = Buffer.allocUnsafe(Math.min(blockBytes, this.sizeBytes));
    for (let at = 0; at < this.sizeBytes; at += blockBytes)
      verifier.add(await this.#read(at, Math.min(blockBytes, this.sizeBytes - at), memory));
    verifier.verify(this.#path);
    yield* this.unverifiedChunks();
  }

  async *unverifiedChunks(signal?: AbortSignal): AsyncIterable<Uint8Array> {
    signal?.addEventListener("abort", () => this.#notify());
    // A buffer per chunk would produce hundreds of megabytes of garbage, whose collection would delay client requests.
    let memory = Buffer.allocUnsafe(lengthBytes);
    for (let at = 0; ;) {
      const length = (await this.#read(at, lengthBytes, memory, signal)).readUInt32LE(0);
      if (length === 0) return;
      if (length > maxSnapshotChunkBytes) throw this.#corrupt(`invalid chunk length ${length}`);
      if (memory.length < length) memory = Buffer.allocUnsafe(length + (length >>> 3));
      yield await this.#read(at + lengthBytes, length, memory, signal);
      at += lengthBytes + length;
    }
  }

  /** Waits until the bytes have arrived, and yields to the event loop in any case. */
  async #read(at: number, length: number, memory: Buffer, signal?: AbortSignal): Promise<Buffer> {
    while (this.#state === "receiving" && this.sizeBytes < at + length && !signal?.aborted) await this.#changed.promise;
    await nextTurn(this.#clock);
    signal?.throwIfAborted();
    if (this.#state === "closed") throw this.#corrupt("the snapshot was closed");
    const bytes = this.#file.read(at, length, memory);
    if (bytes.length < length) throw this.#corrupt("the snapshot is truncated");
    return bytes;
  }

  #corrupt(what: string): WalError {
    return new WalError("corrupt", `${this.#path}: ${what}`);
  }

  #notify(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  abort(): Promise<void> {
    return this.dispose();
  }

  async dispose(): Promise<void> {
    if (this.#state === "closed") return;
    try {
      // Unlinking an open file is fast. Its blocks are then freed by `close`, off the event loop.
      this.#disk.remove(this.#path);
    } finally {
      await this.close();
    }
  }

  async close(): Promise<void> {
    this.#state = "closed";
    this.#notify();
    await this.#writing.catch(() => undefined);
    await this.#file.close();
  }
}
