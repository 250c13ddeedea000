// The worker thread that exports a snapshot to a spool file and reads it back for sending, or only computes its hash.
// Ordering and error handling are up to the caller (export-thread.ts).
import { createHash } from "node:crypto";
import { closeSync, openSync, readSync, rmSync, statfsSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { BboltWriter } from "../bbolt/file-writer.ts";
import { BucketHasher } from "../bbolt/hashes.ts";
import { pageBytesDefault } from "../bbolt/page-layout.ts";
import { assert } from "../lib/assert.ts";
import { isNoSpaceError } from "../lib/disk.ts";
import { lowerThreadPriority } from "../lib/system-thread.ts";
import { CorruptRecordError } from "../state/errors.ts";
import { SnapshotExporter } from "./snapshot-export.ts";
import { writeOrigin } from "./snapshot-origin.ts";

export interface ExportWorkerData {
  /** Where to create the spool file. If undefined, only the hash is computed. */
  readonly path: string | undefined;
}

/**
 * Each request gets one response, in request order. Buffers are transferred to the worker and returned in the response.
 */
export type ExportRequest =
  | { readonly kind: "rows"; readonly buffer: ArrayBuffer; readonly length: number }
  /** Ends the input and finishes the file or the hash. */
  | { readonly kind: "rows-end" }
  /** Reads the next chunk of the file, up to the size of `buffer`. */
  | { readonly kind: "read"; readonly buffer: ArrayBuffer };

/** `corrupt` means that a row of the store failed its checksum. */
export type ExportFailure = "corrupt" | "other";

export type ExportResponse =
  | { readonly kind: "taken"; readonly buffer: ArrayBuffer }
  /** Unless `isSpooled`, the same rows have to be sent again, with reads in between. */
  | { readonly kind: "finished"; readonly sizeBytes: number; readonly isSpooled: boolean }
  | { readonly kind: "hashed"; readonly hash: number }
  /** `digest` is the SHA-256 of the whole file, and is set only on the last chunk. */
  | {
      readonly kind: "chunk";
      readonly buffer: ArrayBuffer;
      readonly length: number;
      readonly digest: Uint8Array | undefined;
    }
  | { readonly kind: "failed"; readonly code: ExportFailure; readonly message: string };

const writeBytes = 1024 * 1024;
/** Free disk space that spooling must leave. It is more than the member needs to avoid a NOSPACE alarm. */
const reserveBytes = 256 * 1024 * 1024;

class LowDiskSpaceError extends Error {}

/** A temporary file that is unlinked immediately, so that it disappears however the process exits. */
class SpoolFile {
  readonly #dir: string;
  /** Node closes this descriptor when the thread exits (`trackUnmanagedFds`). */
  readonly #descriptor: number;
  readonly #waiting = Buffer.allocUnsafe(writeBytes);
  #waitingBytes = 0;
  #end: number;

  constructor(path: string, start: number) {
    this.#dir = dirname(path);
    this.#end = start;
    this.#descriptor = openSync(path, "wx+", 0o600);
    rmSync(path, { force: true });
  }

  append(bytes: Buffer): void {
    if (this.#waitingBytes + bytes.length > writeBytes) this.flush();
    if (bytes.length > writeBytes) {
      this.#write(bytes);
      return;
    }
    this.#waiting.set(bytes, this.#waitingBytes);
    this.#waitingBytes += bytes.length;
  }

  flush(): void {
    this.#write(this.#waiting.subarray(0, this.#waitingBytes));
    this.#waitingBytes = 0;
  }

  #write(bytes: Buffer): void {
    const { bavail, bsize } = statfsSync(this.#dir);
    if (bavail * bsize < reserveBytes + bytes.length)
      throw new LowDiskSpaceError("not enough free disk space to spool the snapshot");
    this.writeAt(bytes, this.#end);
    this.#end += bytes.length;
  }

  writeAt(bytes: Buffer, offset: number): void {
    for (let done = 0; done < bytes.length; ) {
      done += writeSync(this.#descriptor, bytes, done, bytes.length - done, offset + done);
    }
  }

  read(into: Buffer, offset: number): void {
    for (let done = 0; done < into.length; ) {
      const count = readSync(this.#descriptor, into, done, into.length - done, offset + done);
      if (count === 0)
        throw new Error(`failed to read the snapshot spool file: unexpected end of file at byte ${offset + done}`);
      done += count;
    }
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}

const isOutOfSpace = (error: unknown): boolean => error instanceof LowDiskSpaceError || isNoSpaceError(error);

/** Consumes the rows of a dump. */
interface RowSink {
  add(chunk: Buffer): void;
  end(): ExportResponse;
  read(buffer: ArrayBuffer): ExportResponse;
}

function createHashSink(): RowSink {
  const rows = new BucketHasher();
  const exporter = new SnapshotExporter(rows);
  return {
    add: (chunk) => exporter.add(chunk),
    end: () => {
      exporter.finish();
      return { kind: "hashed", hash: rows.total() };
    },
    read: () => {
      throw new Error("cannot read from an export that only computes a hash");
    },
  };
}

/** Starts a pass that converts rows to bbolt pages. */
function startPass(write: (pages: Buffer) => void) {
  const file = new BboltWriter(write);
  const exporter = new SnapshotExporter(file);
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
 * Produces the snapshot file. Its meta pages come first but depend on all other pages, so the first pass is spooled to
 * disk. If there is no space, that pass only computes the meta pages, and a second pass over the same rows produces the
 * rest on demand.
 */
class FileSink implements RowSink {
  #spool: SpoolFile | undefined;
  #pass: ReturnType<typeof startPass>;
  #head: Buffer | undefined;
  /** Output of the second pass that has not been read yet. */
  readonly #unread: Buffer[] = [];
  readonly #hash = createHash("sha256");
  #sizeBytes = 0;
  #sentBytes = 0;

  constructor(path: string) {
    try {
      this.#spool = new SpoolFile(path, 2 * pageBytesDefault);
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
    }
    this.#pass = startPass((pages) => this.#useSpool((spool) => spool.append(pages)));
  }

  #useSpool(write: (spool: SpoolFile) => void): void {
    if (this.#spool === undefined) return;
    try {
      write(this.#spool);
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
      this.#spool.close();
      this.#spool = undefined;
    }
  }

  add(chunk: Buffer): void {
    this.#pass.add(chunk);
  }

  end(): ExportResponse {
    const { head, sizeBytes } = this.#pass.finish();
    if (this.#head !== undefined) {
      assert(head.equals(this.#head), "two passes over the same rows produced different snapshots");
      return { kind: "finished", sizeBytes, isSpooled: false };
    }
    this.#head = head;
    this.#sizeBytes = sizeBytes;
    this.#useSpool((spool) => {
      spool.flush();
      spool.writeAt(head, 0);
    });
    if (this.#spool === undefined) {
      this.#unread.push(head);
      this.#pass = startPass((pages) => this.#unread.push(Buffer.from(pages)));
    }
    return { kind: "finished", sizeBytes, isSpooled: this.#spool !== undefined };
  }

  read(buffer: ArrayBuffer): ExportResponse {
    let chunk = Buffer.from(buffer, 0, Math.min(buffer.byteLength, this.#sizeBytes - this.#sentBytes));
    if (this.#spool === undefined) chunk = chunk.subarray(0, this.#takeUnread(chunk));
    else this.#spool.read(chunk, this.#sentBytes);
    this.#hash.update(chunk);
    this.#sentBytes += chunk.length;
    const digest = this.#sentBytes === this.#sizeBytes ? this.#hash.digest() : undefined;
    return { kind: "chunk", buffer, length: chunk.length, digest };
  }

  /** Returns the number of bytes that were moved to `target`. */
  #takeUnread(target: Buffer): number {
    let length = 0;
    for (let pages = this.#unread[0]; pages !== undefined && length < target.length; pages = this.#unread[0]) {
      const copied = pages.copy(target, length);
      length += copied;
      if (copied === pages.length) this.#unread.shift();
      else this.#unread[0] = pages.subarray(copied);
    }
    return length;
  }
}

const port = parentPort;
if (port !== null) {
  lowerThreadPriority();
  const { path } = workerData as ExportWorkerData;
  const sink = path === undefined ? createHashSink() : new FileSink(path);

  const execute = (request: ExportRequest): ExportResponse => {
    switch (request.kind) {
      case "rows":
        sink.add(Buffer.from(request.buffer, 0, request.length));
        return { kind: "taken", buffer: request.buffer };
      case "rows-end":
        return sink.end();
      case "read":
        return sink.read(request.buffer);
    }
  };

  const responseTo = (request: ExportRequest): ExportResponse => {
    try {
      return execute(request);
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
