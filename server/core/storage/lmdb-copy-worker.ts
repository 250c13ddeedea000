// The worker thread of lmdb-copy.ts. It runs at normal priority, because flushes wait for the copy.

import { join } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { fsyncAfterDsync, systemDisk } from "../../../lib/files/system-disk.ts";
import { silentLogger } from "../../../lib/log/logger.ts";
import { StorageError, type StorageErrorCode } from "./backend.ts";
import { checkFreeSpace, reserveBytesFor } from "./free-space.ts";
import {
  closeLmdbEnvironment,
  type LmdbEnvironment,
  openLmdbEnvironment,
  rowCountOf,
  sizeOf,
  synchronousCommit,
  toStorageError,
} from "./lmdb-environment.ts";
import { isFailedOpen } from "./open-guard.ts";
import { tableNames } from "./tables.ts";

export interface CopyWorkerData {
  readonly sourceDir: string;
  /** An empty directory. */
  readonly targetDir: string;
  /** Set for a source that lmdb 3.x wrote. A source that this process has open already must be opened writable. */
  readonly isReadOnly?: boolean;
  /** Shared memory; a non-zero first element stops the copy after the current transaction. */
  readonly aborted: Int32Array;
}

export type CopyMessage =
  | { readonly kind: "progress"; readonly copiedRows: number; readonly totalRows: number }
  | { readonly kind: "done" }
  | {
      readonly kind: "failed";
      readonly code: StorageErrorCode;
      readonly message: string;
      readonly environmentDir?: string;
    };

/** Bounds the dirty pages in memory, and how long one fsync of the copy can delay an fsync of the WAL. */
const transactionBytes = 8 * 2 ** 20;
const progressIntervalMs = 5000;
/** Appending fills each page completely, and fails for a key that is out of order. */
const append = { append: true };

const { sourceDir, targetDir, isReadOnly = false, aborted } = workerData as CopyWorkerData;
const post = (message: CopyMessage): void => parentPort?.postMessage(message);
const freeBytes = (): number => systemDisk.freeBytes(targetDir);

/** Copies one row per step and yields its size in bytes. */
function* copyRows(source: LmdbEnvironment, target: LmdbEnvironment): Generator<number, void> {
  for (const name of tableNames) {
    const table = target.tables[name];
    for (const { key, value } of source.tables[name].getRange({})) {
      table.putSync(key, value, append);
      yield key.length + value.length;
    }
    // A rejected append does not throw, nor does every cursor error, and the source is about to be deleted.
    const [expected, copied] = [rowCountOf(source.tables[name]), rowCountOf(table)];
    if (copied !== expected) {
      throw new StorageError("corrupt", `table ${name} has ${expected} rows, but ${copied} could be copied`);
    }
  }
}

function copy(source: LmdbEnvironment, target: LmdbEnvironment): void {
  const totalRows = Object.values(source.tables).reduce((sum, table) => sum + rowCountOf(table), 0);
  const rows = copyRows(source, target);
  let copiedRows = 0;
  const copyBatch = (): "more" | "done" => {
    for (let bytes = 0; bytes < transactionBytes; copiedRows++) {
      const row = rows.next();
      if (row.done) return "done";
      bytes += row.value;
    }
    return "more";
  };
  let reportedMs = performance.now();
  try {
    while (target.root.transactionSync(copyBatch, synchronousCommit) === "more") {
      if (Atomics.load(aborted, 0) !== 0) throw new StorageError("rolled-back", "the copy was aborted");
      if (performance.now() - reportedMs < progressIntervalMs) continue;
      reportedMs = performance.now();
      post({ kind: "progress", copiedRows, totalRows });
    }
  } finally {
    // A cursor has to be closed before its environment.
    rows.return();
  }
}

async function main(): Promise<void> {
  let source: LmdbEnvironment | undefined;
  let target: LmdbEnvironment | undefined;
  try {
    source = openLmdbEnvironment(sourceDir, silentLogger, isReadOnly);
    const { inUse } = sizeOf(source);
    checkFreeSpace(targetDir, inUse + reserveBytesFor(inUse), "the copy");
    target = openLmdbEnvironment(targetDir);
    copy(source, target);
    fsyncAfterDsync(join(targetDir, "data.mdb"));
    post({ kind: "done" });
  } catch (cause) {
    const { code, message } = toStorageError(cause, "failed to copy rows", freeBytes);
    post({ kind: "failed", code, message, ...(isFailedOpen(cause) && { environmentDir: cause.environmentDir }) });
  } finally {
    for (const environment of [target, source]) if (environment !== undefined) await closeLmdbEnvironment(environment);
  }
}

// The single executable bundles this file as CommonJS, which has no top-level await.
void main();
