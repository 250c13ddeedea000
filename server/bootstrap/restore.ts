// Makes a new cluster's member out of a snapshot: a data directory that a start takes for one that was decided about and has
// not run yet. The store has its rows, the log is still to begin. All first members are made from the same file, and begin
// with the same state.

import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { digestOf, hasDigest } from "../backup/snapshot-file.ts";
import { type ImportOptions, type ImportResult, importSnapshot } from "../backup/snapshot-import.ts";
import { BboltReader, CorruptFileError, type ReadableFile } from "../bbolt/file-reader.ts";
import type { MemberConfig } from "../config.ts";
import { foldersThatChange, syncNames } from "../datadir/data-dir.ts";
import { FolderLockedError, lockFolder } from "../datadir/dir-lock.ts";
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
  /** Take a file without a digest, or one that does not fit. */
  readonly skipsHashCheck: boolean;
  /** Told now and then how much of the work is done, from 0 to 1. */
  readonly onProgress: (part: number) => void;
}

/** Nothing was restored, and nothing is left of it. The message says why. */
export class RestoreError extends Error {
  override readonly name = "RestoreError";
}

/** @throws RestoreError StorageError, and what the signal was aborted with */
export async function restoreMember(options: RestoreOptions): Promise<ImportResult> {
  const { path, member } = options;
  checkEmpty("data-dir", member.dataDir);
  if (member.walDir !== undefined) checkEmpty("wal-dir", member.walDir);
  const file = openSnapshot(path);
  try {
    return await restoreFrom(withProgress(file, options.onProgress), options);
  } catch (cause) {
    if (cause instanceof CorruptFileError) throw new RestoreError(`${path} is damaged: ${cause.message}`, { cause });
    if (cause instanceof StartError || cause instanceof FolderLockedError)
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
    throw new RestoreError(`cannot read the snapshot: ${(cause as Error).message}`, { cause });
  }
}

/** The rest of a restore that was killed does not count. */
function checkEmpty(flag: string, folder: string): void {
  let names: string[];
  try {
    names = existsSync(folder) ? readdirSync(folder) : [];
  } catch (cause) {
    throw new RestoreError(`${flag} "${folder}" not empty or could not be read`, { cause });
  }
  if (names.some((name) => name !== unfinishedName)) {
    throw new RestoreError(`${flag} "${folder}" not empty or could not be read; choose a folder that is not there yet`);
  }
}

/** The file is read twice, to check it and to take it. */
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
        "a copy of a member's db file has none, and is taken with --skip-hash-check",
    );
  }
  const digest = await digestOf(file, { clock, signal, isCompared: !skipsHashCheck });
  const snapshot = new BboltReader(file);
  const { dataDir } = member;
  const isOurs = !existsSync(dataDir);
  const parents = foldersThatChange(resolve(dataDir));
  const memberDir = join(dataDir, "member");
  let isRenamed = false;
  const folder = join(dataDir, unfinishedName);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const lock = await lockFolder(folder, { clock, onLost: () => undefined });
  try {
    for (const name of ["store", "identity.json"]) rmSync(join(folder, name), { recursive: true, force: true });
    // Members that were made from something else have another cluster, and never take part in this one.
    const origin = Buffer.concat([digest, Buffer.from(` ${bumpRevision} ${isCompacted}`)]);
    await writeOriginalIdentity(systemDisk, folder, member, origin);
    const unpacked = await fillStore(join(folder, "store"), snapshot, options);
    await lock.release();
    await fsyncCurrentGeneration(join(folder, "store"));
    await systemDisk.syncDir(folder);
    renameSync(folder, memberDir);
    isRenamed = true;
    await systemDisk.syncDir(dataDir);
    await syncNames(parents);
    return unpacked;
  } catch (error) {
    await lock.release();
    // Undo the rename first: an interrupted removal must not leave part of a member under the name that starts.
    if (isRenamed) renameSync(memberDir, folder);
    rmSync(isOurs ? dataDir : folder, { recursive: true, force: true });
    throw error;
  }
}

async function fillStore(folder: string, snapshot: BboltReader, options: RestoreOptions): Promise<ImportResult> {
  const backend = new BufferedBackend(new LmdbStore({ dir: folder, clock: options.clock, metrics: noMetrics }));
  try {
    return await importSnapshot(snapshot, backend, options);
  } finally {
    await backend.close();
  }
}
