// The worker thread that converts the rows of a dump to a snapshot file, or only computes their hash. Ordering and
// error handling are up to the caller (export-thread.ts).
import { createHash } from "node:crypto";
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../../lib/assert.ts";
import { lowerThreadPriority } from "../../lib/process/system-thread.ts";
import { CorruptRecordError } from "../core/state/errors.ts";
import { type DumpPages, StorageError } from "../core/storage/backend.ts";
import { BatchEncoder } from "../core/storage/batch-codec.ts";
import { LmdbDump } from "../core/storage/lmdb-dump.ts";
import { BboltWriter } from "./bbolt/file-writer.ts";
import { BucketHasher } from "./bbolt/hashes.ts";
import { SnapshotExporter } from "./snapshot-export.ts";
import { writeOrigin } from "./snapshot-origin.ts";

export interface ExportWorkerData {
  readonly product: "file" | "hash";
}

/** Each request gets one response, in request order. Buffers are transferred in both directions. */
export type ExportRequest =
  | { readonly kind: "rows"; readonly buffer: ArrayBuffer; readonly length: number }
  /** Makes the worker read rows itself, until it has some output or has reached the end. `buffer` is a spare. */
  | { readonly kind: "pages"; readonly buffer: ArrayBuffer; readonly pages: DumpPages }
  /** Ends a pass over the rows. */
  | { readonly kind: "rows-end" };

/** `corrupt` means that a row of the store failed its checksum, or that a page is malformed. */
export type ExportFailure = "corrupt" | "other";

export type ExportResponse =
  /** The next part of the file. It is empty except in the second pass. For `pages`, an empty one marks the end. */
  | { readonly kind: "output"; readonly buffer: ArrayBuffer; readonly length: number }
  /** Ends the first pass. The same rows have to be sent again. */
  | { readonly kind: "measured"; readonly sizeBytes: number }
  /** Ends the second pass, with the last part of the file and the SHA-256 of all parts. */
  | { readonly kind: "finished"; readonly buffer: ArrayBuffer; readonly length: number; readonly digest: Uint8Array }
  | { readonly kind: "hashed"; readonly hash: number }
  | { readonly kind: "failed"; readonly code: ExportFailure; readonly message: string };

/** Consumes the rows of a dump. */
interface RowSink {
  add(chunk: Buffer): void;
  end(): ExportResponse;
}

/** Rows are read in chunks that fit the CPU's cache. */
const readBytes = 128 * 1024;
const outputBytes = 512 * 1024;

/** Collects the parts of the file until they are sent. */
class Output {
  #parts = new BatchEncoder();
  readonly #hash = createHash("sha256");

  get length(): number {
    return this.#parts.length;
  }

  add(bytes: Buffer): void {
    this.#hash.update(bytes);
    this.#parts.append(bytes);
  }

  /** Returns the collected parts, and continues in `spare`. */
  take(spare?: ArrayBuffer): { readonly buffer: ArrayBuffer; readonly length: number } {
    const parts = this.#parts.finish();
    this.#parts = new BatchEncoder(spare);
    return parts;
  }

  digest(): Uint8Array {
    return this.#hash.digest();
  }
}

function createHashSink(): RowSink {
  const rows = new BucketHasher();
  const exporter = new SnapshotExporter(rows, { hasExtensions: false });
  return {
    add: (chunk) => exporter.add(chunk),
    end: () => {
      exporter.finish();
      return { kind: "hashed", hash: rows.total() };
    },
  };
}

/** Starts a pass that converts rows to bbolt pages. Without `write`, it only measures them. */
function startPass(write?: (pages: Buffer) => void) {
  const file = new BboltWriter(write);
  const exporter = new SnapshotExporter(file, { verifiesValues: write !== undefined });
  return {
    add: (chunk: Buffer) => exporter.add(chunk),
    finish: () => {
      exporter.finish();
      writeOrigin(file, exporter.origin);
      return file.finish();
    },
  };
}

/**
 * Produces the snapshot file. Its meta pages come first but depend on the sizes of all rows, so the first pass only
 * computes them, and a second pass over the same rows produces the other pages.
 */
function createFileSink(output: Output): RowSink {
  let pass = startPass();
  let measuredHead: Buffer | undefined;
  return {
    add: (chunk) => pass.add(chunk),
    end: () => {
      const { head, sizeBytes } = pass.finish();
      if (measuredHead === undefined) {
        measuredHead = head;
        output.add(head);
        pass = startPass((pages) => output.add(pages));
        return { kind: "measured", sizeBytes };
      }
      assert(head.equals(measuredHead), "two passes over the same rows produced different snapshots");
      return { kind: "finished", ...output.take(), digest: output.digest() };
    },
  };
}

const port = parentPort;
if (port !== null) {
  lowerThreadPriority();
  const output = new Output();
  const sink = (workerData as ExportWorkerData).product === "hash" ? createHashSink() : createFileSink(output);
  /** Node closes its file when the thread exits (`trackUnmanagedFds`). */
  let dump: LmdbDump | undefined;
  let memory = new ArrayBuffer(2 * readBytes);

  const readPages = (pages: DumpPages): void => {
    dump ??= new LmdbDump(pages);
    while (output.length < outputBytes) {
      const { buffer, length } = dump.read(memory, readBytes).finish();
      memory = buffer;
      if (length === 0) return;
      sink.add(Buffer.from(buffer, 0, length));
    }
  };

  const execute = (request: ExportRequest): ExportResponse => {
    if (request.kind === "rows-end") {
      dump?.rewind();
      return sink.end();
    }
    if (request.kind === "pages") readPages(request.pages);
    else sink.add(Buffer.from(request.buffer, 0, request.length));
    return { kind: "output", ...output.take(request.buffer) };
  };

  const responseTo = (request: ExportRequest): ExportResponse => {
    try {
      return execute(request);
    } catch (error) {
      const isCorrupt =
        error instanceof CorruptRecordError || (error instanceof StorageError && error.code === "corrupt");
      return { kind: "failed", code: isCorrupt ? "corrupt" : "other", message: (error as Error).message };
    }
  };

  port.on("message", (request: ExportRequest) => {
    const response = responseTo(request);
    port.postMessage(response, "buffer" in response ? [response.buffer] : []);
  });
}
