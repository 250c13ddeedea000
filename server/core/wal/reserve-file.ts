// A ballast file: it only occupies disk space, which can be freed when the disk fills up.
import { basename, dirname } from "node:path";
import type { Disk } from "../../../lib/files/disk.ts";
import { createRandom } from "../../../lib/seeded-random.ts";

const chunkBytes = 1024 * 1024;

export class ReserveFile {
  readonly #disk: Disk;
  readonly #path: string;
  #sizeBytes = 0;
  #exists = false;
  /** The size to grow to. Setting it to 0 stops the growth. */
  #targetBytes = 0;
  #growing: Promise<void> | undefined;

  constructor(disk: Disk, path: string) {
    this.#disk = disk;
    this.#path = path;
  }

  /** Bytes that {@link ReserveFile.release} would free. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Adopts a complete or partial file left by an earlier process. `sizeBytes` is updated synchronously. */
  async adopt(): Promise<void> {
    this.#exists = this.#disk.list(dirname(this.#path)).includes(basename(this.#path));
    if (this.#exists) await this.grow(0);
  }

  /**
   * Creates or extends the file. Does nothing while an earlier call is in progress.
   *
   * @throws The file system error. The bytes written so far are kept.
   */
  async grow(targetBytes: number): Promise<void> {
    if (this.#growing !== undefined) return;
    this.#targetBytes = targetBytes;
    this.#growing = this.#write().finally(() => {
      this.#growing = undefined;
    });
    await this.#growing;
  }

  async #write(): Promise<void> {
    const file = this.#disk.open(this.#path, this.#exists ? "existing" : "create");
    this.#exists = true;
    try {
      this.#sizeBytes = file.sizeBytes();
      let chunk: Buffer | undefined;
      while (this.#sizeBytes < this.#targetBytes) {
        chunk ??= incompressibleChunk();
        // One fsync per chunk: a single large one would delay the WAL's.
        await file.writeDurably(chunk.subarray(0, this.#targetBytes - this.#sizeBytes), this.#sizeBytes);
        if (this.#exists) this.#sizeBytes = file.sizeBytes();
      }
    } finally {
      await file.close();
    }
  }

  /** Deletes the file. If it is being written, its space is free once the current chunk is done. */
  release(): void {
    if (!this.#exists) return;
    this.#disk.remove(this.#path);
    this.#exists = false;
    this.#targetBytes = 0;
    this.#sizeBytes = 0;
  }

  /** Stops growing and keeps the file. */
  async close(): Promise<void> {
    this.#targetBytes = 0;
    // The error is reported to the caller of `grow`.
    await Promise.allSettled([this.#growing]);
  }
}

/** Zeros would occupy nothing on a file system that compresses, such as ZFS. */
function incompressibleChunk(): Buffer {
  const random = createRandom(1);
  return Buffer.from(Uint32Array.from({ length: chunkBytes / 4 }, () => random.below(2 ** 32)).buffer);
}
