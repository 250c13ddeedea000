// The worker thread that writes to LMDB and reads dumps. Each batch or load arrives in chunks and is committed as one
// fsynced transaction. Dumps are read in chunks from a read transaction. Ordering, retries and error handling are up to
// the caller (lmdb-writer.ts).

import { statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../lib/assert.ts";
import { createDeferred, type Deferred } from "../lib/deferred.ts";
import { systemDisk } from "../lib/system-disk.ts";
import { lowerThreadPriority } from "../lib/system-thread.ts";
import type { StorageErrorCode } from "./backend.ts";
import { BatchEncoder } from "./batch-codec.ts";
import { applyChanges } from "./lmdb-apply.ts";
import { type LmdbTable, openLmdbEnvironment, sizeOf, synchronousCommit, toStorageError } from "./lmdb-environment.ts";
import { type TableName, tableNames } from "./tables.ts";

export interface WriterWorkerData {
  readonly dir: string;
}

/** Each request gets one response, in request order. */
export type WriterRequest =
  /** Begins a write transaction. With `isReplacing`, it first deletes all rows. */
  | { readonly kind: "write-begin"; readonly isReplacing: boolean }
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
  /** A chunk of a dump. An empty chunk marks the end. */
  | { readonly kind: "chunk"; readonly buffer: ArrayBuffer; readonly length: number }
  | { readonly kind: "failed"; readonly code: StorageErrorCode; readonly message: string };

interface Dump {
  readonly transaction: { done(): void };
  readonly tables: readonly TableName[];
  /** The index of the current table in `tables`, and the key to resume from. */
  at: number;
  from: string;
}

interface Writing {
  readonly end: Deferred<void>;
  readonly committed: Promise<void>;
}

const dumpChunkBytes = 512 * 1024;

class Aborted extends Error {}

const port = parentPort;
if (port !== null) {
  lowerThreadPriority();
  const { dir } = workerData as WriterWorkerData;
  const { root, tables } = openLmdbEnvironment(dir);
  const freeBytes = (): number => systemDisk.freeBytes(dir);
  const byNumber = tableNames.map((name): LmdbTable => tables[name]);
  const dumps = new Map<number, Dump>();
  let writing: Writing | undefined;

  const readChunk = (dump: Dump, buffer: ArrayBuffer): BatchEncoder => {
    const encoder = new BatchEncoder(buffer);
    while (dump.at < dump.tables.length && encoder.length < dumpChunkBytes) {
      const table = dump.tables[dump.at] as TableName;
      const options = { start: dump.from, transaction: dump.transaction } as never;
      let isTableDone = true;
      for (const { key, value } of tables[table].getRange(options)) {
        encoder.add({ table, key, value });
        dump.from = `${key}\0`;
        if (encoder.length < dumpChunkBytes) continue;
        isTableDone = false;
        break;
      }
      if (isTableDone) {
        dump.at++;
        dump.from = "";
      }
    }
    return encoder;
  };

  const beginWrite = (isReplacing: boolean): void => {
    assert(writing === undefined, "a write batch is already open");
    const end = createDeferred<void>();
    // Keep the transaction open until `end` settles, because its chunks arrive in later messages.
    const committed = root.transactionSync(() => {
      if (isReplacing) for (const table of byNumber) table.clearSync();
      return end.promise;
    }, synchronousCommit) as unknown as Promise<void>;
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

  const execute = async (request: WriterRequest): Promise<BatchEncoder | undefined> => {
    switch (request.kind) {
      case "write-begin":
        beginWrite(request.isReplacing);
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
        dumps.set(request.dumpId, {
          transaction: root.useReadTransaction(),
          tables: request.tables,
          at: 0,
          from: "",
        });
        return undefined;
      case "dump-next": {
        const dump = dumps.get(request.dumpId) as Dump;
        if (request.isFirst) Object.assign(dump, { at: 0, from: "" });
        return readChunk(dump, request.buffer);
      }
      case "dump-close":
        dumps.get(request.dumpId)?.transaction.done();
        dumps.delete(request.dumpId);
        return undefined;
    }
  };

  const respond = async (request: WriterRequest): Promise<void> => {
    const startedMs = performance.now();
    try {
      const chunk = await execute(request);
      if (chunk === undefined) {
        const seconds = (performance.now() - startedMs) / 1000;
        const spare = request.kind === "write-chunk" ? request.buffer : undefined;
        port.postMessage({ kind: "done", seconds, spare } satisfies WriterResponse, spare === undefined ? [] : [spare]);
        return;
      }
      const { buffer, length } = chunk.finish();
      port.postMessage({ kind: "chunk", buffer, length } satisfies WriterResponse, [buffer]);
    } catch (cause) {
      const { code, message } = toStorageError(cause, `failed to access the store (${request.kind})`, freeBytes);
      const remark = code === "no-space" && request.kind === "write-end" ? trimFile() : "";
      port.postMessage({ kind: "failed", code, message: message + remark } satisfies WriterResponse);
    }
  };
  port.on("message", (request: WriterRequest) => void respond(request));
}
