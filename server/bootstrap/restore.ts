// Implements `snapshot restore`: creates a data directory with an identity file and a populated store, but no WAL yet.
// All initial members are restored from the same snapshot, so they start from the same state.

import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { digestOf, hasDigest } from "../backup/snapshot-file.ts";
import { type ImportOptions, type ImportResult, importSnapshot } from "../backup/snapshot-import.ts";
import { BboltReader, CorruptFileError, type ReadableFile } from "../bbolt/file-reader.ts";
import type { MemberConfig } from "../config.ts";
import { parentsToSync, syncNames } from "../datadir/data-dir.ts";
import { DataDirLockedError, lockDir } from "../datadir/dir-lock.ts";
import { type FirstMember, StartError, unfinishedName, writeOriginalIdentity } from "../datadir/identity.ts";
import { noMetrics } from "../lib/metrics.ts";
import { systemDisk } from "../lib/system-disk.ts";
import { openForReading } from "../lib/system-read-file.ts";
import { BufferedBackend } from "../storage/buffered-backend.ts";
import { fsyncCurrentGeneration } from "../storage/generations.ts";
import { LmdbStore } from "../storage/lmdb-store.ts";

export interface RestoreOptions extends ImportOptions {
  readonly path: string;
  readonly member: FirstMember & Pick<MemberConfig, "dataDir" | "walDir">;
  /** Accept a snapshot whose hash is missing or does not match. */
  readonly skipsHashCheck: boolean;
  /** Called periodically with the completed fraction, from 0 to 1. */
  readonly onProgress: (part: number) => void;
}

/** The restore failed, and its partial output was removed. */
export class RestoreError extends Error {
  override readonly name = "RestoreError";
}

/** @throws RestoreError, StorageError, or the signal's abort reason. */
export async function restoreMember(options: RestoreOptions): Promise<ImportResult> {
  const { path, member } = options;
  checkEmpty("data-dir", member.dataDir);
  if (member.walDir !== undefined) checkEmpty("wal-dir", member.walDir);
  const file = openSnapshot(path);
  try {
    return await restoreFrom(withProgress(file, options.onProgress), options);
  } catch (cause) {
    if (cause instanceof CorruptFileError)
      throw new RestoreError(`snapshot ${path} is corrupt: ${cause.message}`, { cause });
    if (cause instanceof StartError || cause instanceof DataDirLockedError)
      throw new RestoreError(cause.message, { cause });
    throw cause;
  } finally {
    file.close();
  }
}

function openSnapshot(path: string): ReturnType<typeof openForReading> {
  try {
    return openForReading(path);
  } catch (cause) {
    throw new RestoreError(`failed to read the snapshot: ${(cause as Error).message}`, { cause });
  }
}

/** Ignores the leftovers of an interrupted restore. */
function checkEmpty(flag: string, dir: string): void {
  let names: string[];
  try {
    names = existsSync(dir) ? readdirSync(dir) : [];
  } catch (cause) {
    throw new RestoreError(`${flag} "${dir}" not empty or could not be read`, { cause });
  }
  if (names.some((name) => name !== unfinishedName)) {
    throw new RestoreError(
      `${flag} "${dir}" not empty or could not be read; choose a directory that does not exist yet`,
    );
  }
}

/** Reports read progress. The file is read twice: once to verify its hash and once to import it. */
function withProgress(file: ReadableFile, onProgress: RestoreOptions["onProgress"]): ReadableFile {
  let readBytes = 0;
  return {
    sizeBytes: () => file.sizeBytes(),
    read(offset, length, memory) {
      readBytes += length;
      onProgress(Math.min(1, readBytes / (2 * file.sizeBytes())));
      return file.read(offset, length, memory);
    },
  };
}

async function restoreFrom(file: ReadableFile, options: RestoreOptions): Promise<ImportResult> {
  const { member, clock, signal, skipsHashCheck, bumpRevision, isCompacted } = options;
  if (!hasDigest(file) && !skipsHashCheck) {
    throw new CorruptFileError(
      "snapshot missing hash but --skip-hash-check=false; " +
        "a copy of a member's db file has no hash and requires --skip-hash-check",
    );
  }
  const digest = await digestOf(file, { clock, signal, isCompared: !skipsHashCheck });
  const snapshot = new BboltReader(file);
  const { dataDir } = member;
  const isOurs = !existsSync(dataDir);
  const parents = parentsToSync(resolve(dataDir));
  const memberDir = join(dataDir, "member");
  let isRenamed = false;
  const dir = join(dataDir, unfinishedName);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const lock = await lockDir(dir, { clock, onLost: () => undefined });
  try {
    for (const name of ["store", "identity.json"]) rmSync(join(dir, name), { recursive: true, force: true });
    // The cluster ID depends on this, so members restored from different data cannot join each other.
    const origin = Buffer.concat([digest, Buffer.from(` ${bumpRevision} ${isCompacted}`)]);
    await writeOriginalIdentity(systemDisk, dir, member, origin);
    const unpacked = await fillStore(join(dir, "store"), snapshot, options);
    await lock.release();
    await fsyncCurrentGeneration(join(dir, "store"));
    await systemDisk.syncDir(dir);
    renameSync(dir, memberDir);
    isRenamed = true;
    await systemDisk.syncDir(dataDir);
    await syncNames(parents);
    return unpacked;
  } catch (error) {
    await lock.release();
    // Undo the rename first, so that an interrupted removal cannot leave a partial `member` directory.
    if (isRenamed) renameSync(memberDir, dir);
    rmSync(isOurs ? dataDir : dir, { recursive: true, force: true });
    throw error;
  }
}

async function fillStore(dir: string, snapshot: BboltReader, options: RestoreOptions): Promise<ImportResult> {
  const backend = new BufferedBackend(new LmdbStore({ dir: dir, clock: options.clock, metrics: noMetrics }));
  try {
    return await importSnapshot(snapshot, backend, options);
  } finally {
    await backend.close();
  }
}
