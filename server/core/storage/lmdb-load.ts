// Loads the rows of a dump into a new LMDB environment, on a writer thread of its own. The environment is not a store
// until it is moved into a generation, so the load needs no atomicity and can use small transactions.

import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { renameAsync } from "../../../lib/files/system-disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { StorageError } from "./backend.ts";
import { checkFreeSpace, reserveBytesFor } from "./free-space.ts";
import { toStorageError } from "./lmdb-environment.ts";
import { type Chunk, LmdbWriter } from "./lmdb-writer.ts";

/** Bounds the dirty pages in memory, and how long one fsync of the load can delay an fsync of the WAL. */
const transactionBytes = 16 * 2 ** 20;

/**
 * Creates `dir`, and resolves once it holds all rows, fsynced and closed. After a failure it is removed.
 * @throws StorageError `no-space`, `corrupt` or `rolled-back`; or the error of `chunks`.
 */
export async function loadRows(
  dir: string,
  chunks: AsyncIterable<Uint8Array>,
  logger: StructuredLogger,
): Promise<void> {
  const writer = new LmdbWriter(dir, logger);
  const source = chunks[Symbol.asyncIterator]();
  const spares: ArrayBuffer[] = [];
  let isDone = false;
  let loadedBytes = 0;
  /** Copies each chunk, because transferring a buffer to the thread detaches it from its owner. */
  async function* nextBatch(): AsyncIterable<Chunk> {
    for (let bytes = 0; bytes < transactionBytes;) {
      const next = await source.next();
      isDone = next.done === true;
      if (next.done) return;
      const { length } = next.value;
      bytes += length;
      loadedBytes += length;
      // Fail before the disk is full. Otherwise the transfer of the snapshot would fail too, and be repeated forever.
      checkFreeSpace(dir, bytes + reserveBytesFor(loadedBytes), "the next part of the snapshot");
      let buffer = spares.pop();
      if (buffer === undefined || buffer.byteLength < length) buffer = new ArrayBuffer(length + (length >>> 3));
      new Uint8Array(buffer).set(next.value);
      yield { buffer, length };
    }
  }
  try {
    await createStagingDir(dir);
    checkSpaceToOpen(dir);
    while (!isDone) await writer.write(nextBatch, spares);
    await writer.close();
  } catch (error) {
    await writer.close();
    await removeStagingDir(dir);
    if (!(error instanceof StorageError && error.code === "io")) throw error;
    // Only the staging directory failed, so this is not fatal for the store.
    throw new StorageError("rolled-back", `failed to load a snapshot into ${dir}: ${error.message}`, { cause: error });
  }
}

/**
 * Moves the rows that were loaded into `dir` to the directory of a new generation, which is opened next.
 * @throws StorageError `no-space` or `io`; or a file system error.
 */
export async function moveRows(dir: string, targetDir: string): Promise<void> {
  checkSpaceToOpen(targetDir);
  await renameAsync(join(dir, "data.mdb"), join(targetDir, "data.mdb"));
}

const checkSpaceToOpen = (dir: string): void => checkFreeSpace(dir, reserveBytesFor(0), "a new store");

async function createStagingDir(dir: string): Promise<void> {
  try {
    // A process that crashed during a load may have left the directory with rows in it.
    await rm(dir, { recursive: true, force: true });
    await mkdir(dir, { mode: 0o700 });
  } catch (cause) {
    throw toStorageError(cause, `failed to create ${dir}`);
  }
}

/** If this fails, the next start removes the directory. */
export const removeStagingDir = (dir: string): Promise<void> =>
  rm(dir, { recursive: true, force: true }).catch(() => undefined);
