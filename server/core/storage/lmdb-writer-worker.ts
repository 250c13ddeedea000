// The worker thread that writes to LMDB and reads dumps. Each batch arrives in chunks and is committed as one
// fsynced transaction. Dumps are read in chunks from a read transaction. Ordering, retries and error handling are up to
// the caller (lmdb-writer.ts).

import { statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../../../lib/assert.ts";
import { fsyncAfterDsync, systemDisk } from "../../../lib/files/system-disk.ts";
import { lowerThreadPriority } from "../../../lib/process/system-thread.ts";
import { type DumpPages, StorageError, type StorageErrorCode } from "./backend.ts";
import { applyChanges } from "./lmdb-apply.ts";
import { LmdbDump } from "./lmdb-dump.ts";
import {
  type LmdbView,
  openLmdbEnvironment,
  pagesOf,
  sizeOf,
  synchronousCommit,
  toStorageError,
} from "./lmdb-environment.ts";
import type { TableName } from "./tables.ts";

export interface WriterWorkerData {
  readonly dir: string;
}

/** Each request gets one response, in request order. */
export type WriterRequest =
  | { readonly kind: "write-begin" }
  | { readonly kind: "write-chunk"; readonly buffer: ArrayBuffer; readonly length: number }
  /** Commits the transaction if `isComplete`, and aborts it otherwise. */
  | { readonly kind: "write-end"; readonly isComplete: boolean }
  | { readonly kind: "dump-open"; readonly dumpId: number; readonly tables: readonly TableName[] }
  /** Reads the next chunk into `buffer`, or into a larger one if it does not fit. */
  | { readonly kind: "dump-next"; readonly dumpId: number; readonly isFirst: boolean; readonly buffer: ArrayBuffer }
  | { readonly kind: "dump-close"; readonly dumpId: number };

export type WriterResponse =
  /** `spare` returns the request's buffer for reuse. */
  | { readonly kind: "done"; readonly seconds: number; readonly spare: ArrayBuffer | undefined }
  | { readonly kind: "opened"; readonly pages: DumpPages }
  /** A chunk of a dump. An empty chunk marks the end. */
  | { readonly kind: "chunk"; readonly buffer: ArrayBuffer; readonly length: number }
  | { readonly kind: "failed"; readonly code: StorageErrorCode; readonly message: string };

interface Dump {
  /** Keeps LMDB from reusing the pages of the view. */
  readonly transaction: LmdbView;
  readonly reader: LmdbDump;
}

interface Writing {
  readonly end: PromiseWithResolvers<void>;
  readonly committed: Promise<void>;
}

class Aborted extends Error {}

const port = parentPort;
if (port !== null) {
  lowerThreadPriority();
  const { dir } = workerData as WriterWorkerData;
  const { root, tables } = openLmdbEnvironment(dir);
  const freeBytes = (): number => systemDisk.freeBytes(dir);
  const dumps = new Map<number, Dump>();
  let writing: Writing | undefined;

  const beginWrite = (): void => {
    assert(writing === undefined, "a write batch is already open");
    const end = Promise.withResolvers<void>();
    // Keep the transaction open until `end` settles, because its chunks arrive in later messages.
    const committed = root.transactionSync(() => end.promise, synchronousCommit) as unknown as Promise<void>;
    // Avoid an unhandled rejection; `endWrite` awaits this promise.
    committed.catch(() => undefined);
    writing = { end, committed };
  };

  const endWrite = async (isComplete: boolean): Promise<void> => {
    const write = writing;
    writing = undefined;
    if (write === undefined) return;
    if (isComplete) write.end.resolve();
    else write.end.reject(new Aborted());
    await write.committed.catch((error: unknown) => {
      if (!(error instanceof Aborted)) throw error;
    });
    if (isComplete) fsyncMetaPage();
  };

  /** LMDB writes the page that completes a commit with O_DSYNC. It must be durable before the WAL is truncated. */
  const fsyncMetaPage = (): void => {
    try {
      fsyncAfterDsync(join(dir, "data.mdb"));
    } catch (cause) {
      // The batch is already visible, so it must not be retried, even if the disk was only full.
      throw new StorageError("io", `failed to fsync the store in ${dir}: ${(cause as Error).message}`, { cause });
    }
  };

  /**
   * Truncates the pages that a failed commit appended, which filled the disk. This is safe because readers cannot reach
   * pages beyond the last commit. Returns a suffix for the error message.
   */
  const trimFile = (): string => {
    try {
      const path = join(dir, "data.mdb");
      const { total } = sizeOf({ root, tables });
      if (statSync(path).size > total) truncateSync(path, total);
      return "";
    } catch (error) {
      return `; failed to truncate the file: ${(error as Error).message}`;
    }
  };

  const openDump = (dumpId: number, names: readonly TableName[]): DumpPages => {
    const transaction = root.useReadTransaction();
    try {
      const pages = pagesOf({ root, tables }, dir, transaction, names);
      dumps.set(dumpId, { transaction, reader: new LmdbDump(pages) });
      return pages;
    } catch (error) {
      transaction.done();
      throw error;
    }
  };

  /** Returns undefined for a request whose response is `done`. */
  const execute = async (request: WriterRequest): Promise<WriterResponse | undefined> => {
    switch (request.kind) {
      case "write-begin":
        beginWrite();
        return undefined;
      case "write-chunk":
        // Outside a transaction, every row would be committed separately.
        assert(writing !== undefined, "received a chunk without an open write batch");
        applyChanges({ root, tables }, request.buffer, request.length);
        return undefined;
      case "write-end":
        await endWrite(request.isComplete);
        return undefined;
      case "dump-open":
        return { kind: "opened", pages: openDump(request.dumpId, request.tables) };
      case "dump-next": {
        const { reader } = dumps.get(request.dumpId) as Dump;
        if (request.isFirst) reader.rewind();
        return { kind: "chunk", ...reader.read(request.buffer).finish() };
      }
      case "dump-close":
        dumps.get(request.dumpId)?.transaction.done();
        dumps.get(request.dumpId)?.reader.close();
        dumps.delete(request.dumpId);
        return undefined;
    }
  };

  const respond = async (request: WriterRequest): Promise<void> => {
    const startedMs = performance.now();
    try {
      const response = await execute(request);
      if (response === undefined) {
        const seconds = (performance.now() - startedMs) / 1000;
        const spare = request.kind === "write-chunk" ? request.buffer : undefined;
        port.postMessage({ kind: "done", seconds, spare } satisfies WriterResponse, spare === undefined ? [] : [spare]);
        return;
      }
      port.postMessage(response, "buffer" in response ? [response.buffer] : []);
    } catch (cause) {
      const { code, message } = toStorageError(cause, `failed to access the store (${request.kind})`, freeBytes);
      const suffix = code === "no-space" && request.kind === "write-end" ? trimFile() : "";
      port.postMessage({ kind: "failed", code, message: message + suffix } satisfies WriterResponse);
    }
  };

  port.on("message", (request: WriterRequest) => void respond(request));
}
