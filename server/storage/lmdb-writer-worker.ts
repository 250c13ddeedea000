// The thread that writes LMDB, and reads it in bulk: batches and loads arrive in chunks and are one synced transaction
// each, dumps are read chunk by chunk from a snapshot. It decides nothing: order, retries and what a failure means belong
// to its caller (lmdb-writer.ts).
import { statfsSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../lib/assert.ts";
import { byteStringFrom } from "../lib/byte-string.ts";
import { createDeferred, type Deferred } from "../lib/deferred.ts";
import { lowerThreadPriority } from "../lib/system-thread.ts";
import type { StorageErrorCode } from "./backend.ts";
import { BatchEncoder, decodeBatch } from "./batch-codec.ts";
import { type LmdbTable, openLmdbEnvironment, sizeOf, synchronousCommit, toStorageError } from "./lmdb-environment.ts";
import { type TableName, tableNames } from "./tables.ts";

export interface WriterWorkerData {
  readonly dir: string;
}

/** Requests are answered one by one, in order. */
export type WriterRequest =
  /** Opens a transaction. `isReplacing`: all rows go first. */
  | { readonly kind: "write-begin"; readonly isReplacing: boolean }
  | { readonly kind: "write-chunk"; readonly buffer: ArrayBuffer; readonly length: number }
  /** Commits what came since the beginning, or gives it up. */
  | { readonly kind: "write-end"; readonly isComplete: boolean }
  | { readonly kind: "dump-open"; readonly dumpId: number; readonly tables: readonly TableName[] }
  /** The next chunk, in this buffer or, where it needs more room, in a larger one. */
  | { readonly kind: "dump-next"; readonly dumpId: number; readonly isFirst: boolean; readonly buffer: ArrayBuffer }
  | { readonly kind: "dump-close"; readonly dumpId: number };

export type WriterResponse =
  /** `spare`: the buffer of the request, to be used again. */
  | { readonly kind: "done"; readonly seconds: number; readonly spare: ArrayBuffer | undefined }
  /** A chunk of a dump; empty at its end. */
  | { readonly kind: "chunk"; readonly buffer: ArrayBuffer; readonly length: number }
  | { readonly kind: "failed"; readonly code: StorageErrorCode; readonly message: string };

interface Dump {
  readonly transaction: { done(): void };
  readonly tables: readonly TableName[];
  /** Position in `tables`, and where to go on in that table. */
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
  const freeBytes = (): number => {
    const { bavail, bsize } = statfsSync(dir);
    return bavail * bsize;
  };
  const byNumber = tableNames.map((name): LmdbTable => tables[name]);
  const dumps = new Map<number, Dump>();
  let writing: Writing | undefined;

  const applyChanges = (buffer: ArrayBuffer, length: number): void => {
    decodeBatch(Buffer.from(buffer, 0, length), (tableNumber, key, value) => {
      const table = byNumber[tableNumber] as LmdbTable;
      const text = byteStringFrom(key);
      if (value === undefined) table.removeSync(text);
      else table.putSync(text, value);
    });
  };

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
    assert(writing === undefined, "a batch was begun within another one");
    const end = createDeferred<void>();
    // The transaction stays open until the promise settles: chunks arrive as messages of their own.
    const committed = root.transactionSync(() => {
      if (isReplacing) for (const table of byNumber) table.clearSync();
      return end.promise;
    }, synchronousCommit) as unknown as Promise<void>;
    // Whoever ends the transaction hears of it.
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
   * Gives back the space that a failed commit appended to the file, which is all that was left on the disk. No reader can
   * reach a page beyond the last committed one. Returns a remark for the error message.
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
        // Outside a transaction every row would be a commit of its own.
        assert(writing !== undefined, "a chunk of a batch that was not begun");
        applyChanges(request.buffer, request.length);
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
      const { code, message } = toStorageError(cause, `${request.kind} failed`, freeBytes);
      const remark = code === "no-space" && request.kind === "write-end" ? trimFile() : "";
      port.postMessage({ kind: "failed", code, message: message + remark } satisfies WriterResponse);
    }
  };
  port.on("message", (request: WriterRequest) => void respond(request));
}
