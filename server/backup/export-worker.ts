// The worker thread that converts the rows of a dump to a snapshot file, or only computes their hash. Ordering and
// error handling are up to the caller (export-thread.ts).
import { createHash } from "node:crypto";
import { parentPort, workerData } from "node:worker_threads";
import { BboltWriter } from "../bbolt/file-writer.ts";
import { BucketHasher } from "../bbolt/hashes.ts";
import { assert } from "../lib/assert.ts";
import { lowerThreadPriority } from "../lib/system-thread.ts";
import { CorruptRecordError } from "../state/errors.ts";
import { BatchEncoder } from "../storage/batch-codec.ts";
import { SnapshotExporter } from "./snapshot-export.ts";
import { writeOrigin } from "./snapshot-origin.ts";

export interface ExportWorkerData {
  readonly product: "file" | "hash";
}

/** Each request gets one response, in request order. Buffers are transferred in both directions. */
export type ExportRequest =
  | { readonly kind: "rows"; readonly buffer: ArrayBuffer; readonly length: number }
  /** Ends a pass over the rows. */
  | { readonly kind: "rows-end" };

/** `corrupt` means that a row of the store failed its checksum. */
export type ExportFailure = "corrupt" | "other";

export type ExportResponse =
  /** The next part of the file. It is empty except in the second pass. */
  | { readonly kind: "output"; readonly buffer: ArrayBuffer; readonly length: number }
  /** Ends the first pass. The same rows have to be sent again. */
  | { readonly kind: "measured"; readonly sizeBytes: number }
  /** Ends the second pass, with the last part of the file and the SHA-256 of all parts. */
  | { readonly kind: "finished"; readonly buffer: ArrayBuffer; readonly length: number; readonly digest: Uint8Array }
  | { readonly kind: "hashed"; readonly hash: number }
  | { readonly kind: "failed"; readonly code: ExportFailure; readonly message: string };

/** Consumes the rows of a dump. */
interface RowSink {
  add(buffer: ArrayBuffer, length: number): ExportResponse;
  end(): ExportResponse;
}

function createHashSink(): RowSink {
  const rows = new BucketHasher();
  const exporter = new SnapshotExporter(rows);
  return {
    add: (buffer, length) => {
      exporter.add(Buffer.from(buffer, 0, length));
      return { kind: "output", buffer, length: 0 };
    },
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
class FileSink implements RowSink {
  #pass = startPass();
  #head: Buffer | undefined;
  #output = new BatchEncoder();
  readonly #hash = createHash("sha256");

  add(buffer: ArrayBuffer, length: number): ExportResponse {
    this.#pass.add(Buffer.from(buffer, 0, length));
    if (this.#head === undefined) return { kind: "output", buffer, length: 0 };
    const output = this.#finishOutput();
    this.#output = new BatchEncoder(buffer);
    return { kind: "output", ...output };
  }

  end(): ExportResponse {
    const { head, sizeBytes } = this.#pass.finish();
    if (this.#head === undefined) {
      this.#head = head;
      this.#output.append(head);
      this.#pass = startPass((pages) => this.#output.append(pages));
      return { kind: "measured", sizeBytes };
    }
    assert(head.equals(this.#head), "two passes over the same rows produced different snapshots");
    return { kind: "finished", ...this.#finishOutput(), digest: this.#hash.digest() };
  }

  #finishOutput(): { readonly buffer: ArrayBuffer; readonly length: number } {
    const output = this.#output.finish();
    this.#hash.update(new Uint8Array(output.buffer, 0, output.length));
    return output;
  }
}

const port = parentPort;
if (port !== null) {
  lowerThreadPriority();
  const sink = (workerData as ExportWorkerData).product === "hash" ? createHashSink() : new FileSink();

  const responseTo = (request: ExportRequest): ExportResponse => {
    try {
      return request.kind === "rows" ? sink.add(request.buffer, request.length) : sink.end();
    } catch (error) {
      const code = error instanceof CorruptRecordError ? "corrupt" : "other";
      return { kind: "failed", code, message: (error as Error).message };
    }
  };

  port.on("message", (request: ExportRequest) => {
    const response = responseTo(request);
    port.postMessage(response, "buffer" in response ? [response.buffer] : []);
  });
}
