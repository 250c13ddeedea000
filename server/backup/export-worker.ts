// The thread that packs a snapshot into a file and reads it back for sending, or sums up what the file would hold. It decides nothing: what comes when, and what a
// failure means, belongs to its caller (export-thread.ts).
import { createHash } from "node:crypto";
import { closeSync, openSync, readSync, rmSync, statfsSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { EtcdFileWriter } from "../bbolt/file-writer.ts";
import { BucketSums } from "../bbolt/hashes.ts";
import { pageBytesDefault } from "../bbolt/page-layout.ts";
import { assert } from "../lib/assert.ts";
import { isNoSpaceError } from "../lib/disk.ts";
import { lowerThreadPriority } from "../lib/system-thread.ts";
import { CorruptRecordError } from "../state/errors.ts";
import { StorePacker } from "./snapshot-export.ts";

export interface PackerWorkerData {
  /** Where the file is while it has a name. Undefined: there is none, and all that is asked for is the sum. */
  readonly path: string | undefined;
}

/** Answered one by one, in order. Buffers are handed over with a request, and come back. */
export type PackerRequest =
  | { readonly kind: "rows"; readonly buffer: ArrayBuffer; readonly length: number }
  /** There are no more rows: the file is finished, or the sum. */
  | { readonly kind: "rows-end" }
  /** The next piece of the file, as much as the buffer holds. */
  | { readonly kind: "read"; readonly buffer: ArrayBuffer };

/** `corrupt`: a row of the store is damaged. */
export type PackerFailure = "corrupt" | "other";

export type PackerAnswer =
  | { readonly kind: "taken"; readonly buffer: ArrayBuffer }
  /** Unless `isSpooled`, the same rows have to be sent again, with reads in between. */
  | { readonly kind: "packed"; readonly sizeBytes: number; readonly isSpooled: boolean }
  | { readonly kind: "summed"; readonly hash: number }
  /** `digest` is of the whole file, and there once nothing follows. */
  | {
      readonly kind: "piece";
      readonly buffer: ArrayBuffer;
      readonly length: number;
      readonly digest: Uint8Array | undefined;
    }
  | { readonly kind: "failed"; readonly code: PackerFailure; readonly message: string };

const writeBytes = 1024 * 1024;
/** Free space that spooling leaves to the member. It is more than the member needs to avoid its NOSPACE alarm. */
const reserveBytes = 256 * 1024 * 1024;

class NoRoomError extends Error {}

/** A file of pages that nobody else finds: it goes with the process, however that ends. */
class SpoolFile {
  readonly #folder: string;
  /** Closed when the thread ends. */
  readonly #descriptor: number;
  readonly #waiting = Buffer.allocUnsafe(writeBytes);
  #waitingBytes = 0;
  #end: number;

  constructor(path: string, start: number) {
    this.#folder = dirname(path);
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
    const { bavail, bsize } = statfsSync(this.#folder);
    if (bavail * bsize < reserveBytes + bytes.length) throw new NoRoomError("the disk has too little room for it");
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
      if (count === 0) throw new Error(`the snapshot's file ends at byte ${offset + done}`);
      done += count;
    }
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}

const isNoRoom = (error: unknown): boolean => error instanceof NoRoomError || isNoSpaceError(error);

/** What becomes of the rows. */
interface Outcome {
  add(piece: Buffer): void;
  end(): PackerAnswer;
  read(buffer: ArrayBuffer): PackerAnswer;
}

function summedUp(): Outcome {
  const rows = new BucketSums();
  const packer = new StorePacker(rows);
  return {
    add: (piece) => packer.add(piece),
    end: () => {
      packer.finish();
      return { kind: "summed", hash: rows.total() };
    },
    read: () => {
      throw new Error("there is no file to read");
    },
  };
}

/** One pass over the rows, which turns them into pages. */
function startPass(write: (pages: Buffer) => void) {
  const file = new EtcdFileWriter(write);
  const packer = new StorePacker(file);
  return {
    add: (piece: Buffer) => packer.add(piece),
    finish: () => {
      packer.finish();
      return file.finish();
    },
  };
}

/**
 * The first pages of a file depend on all the others, so the first pass is spooled. If the disk has no space for that, the pass
 * only computes those pages, and a second pass over the same rows produces the rest as it is read.
 */
class PackedFile implements Outcome {
  #spool: SpoolFile | undefined;
  #pass: ReturnType<typeof startPass>;
  #head: Buffer | undefined;
  /** Output of the second pass that was not read yet. */
  readonly #unread: Buffer[] = [];
  readonly #hash = createHash("sha256");
  #sizeBytes = 0;
  #sentBytes = 0;

  constructor(path: string) {
    try {
      this.#spool = new SpoolFile(path, 2 * pageBytesDefault);
    } catch (error) {
      if (!isNoRoom(error)) throw error;
    }
    this.#pass = startPass((pages) => this.#useSpool((spool) => spool.append(pages)));
  }

  #useSpool(write: (spool: SpoolFile) => void): void {
    if (this.#spool === undefined) return;
    try {
      write(this.#spool);
    } catch (error) {
      if (!isNoRoom(error)) throw error;
      this.#spool.close();
      this.#spool = undefined;
    }
  }

  add(piece: Buffer): void {
    this.#pass.add(piece);
  }

  end(): PackerAnswer {
    const { head, sizeBytes } = this.#pass.finish();
    if (this.#head !== undefined) {
      assert(head.equals(this.#head), "two passes over the same rows produced different snapshots");
      return { kind: "packed", sizeBytes, isSpooled: false };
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
    return { kind: "packed", sizeBytes, isSpooled: this.#spool !== undefined };
  }

  read(buffer: ArrayBuffer): PackerAnswer {
    let piece = Buffer.from(buffer, 0, Math.min(buffer.byteLength, this.#sizeBytes - this.#sentBytes));
    if (this.#spool === undefined) piece = piece.subarray(0, this.#takeUnread(piece));
    else this.#spool.read(piece, this.#sentBytes);
    this.#hash.update(piece);
    this.#sentBytes += piece.length;
    const digest = this.#sentBytes === this.#sizeBytes ? this.#hash.digest() : undefined;
    return { kind: "piece", buffer, length: piece.length, digest };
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
  const { path } = workerData as PackerWorkerData;
  const outcome = path === undefined ? summedUp() : new PackedFile(path);

  const carryOut = (request: PackerRequest): PackerAnswer => {
    switch (request.kind) {
      case "rows":
        outcome.add(Buffer.from(request.buffer, 0, request.length));
        return { kind: "taken", buffer: request.buffer };
      case "rows-end":
        return outcome.end();
      case "read":
        return outcome.read(request.buffer);
    }
  };

  const answerOf = (request: PackerRequest): PackerAnswer => {
    try {
      return carryOut(request);
    } catch (error) {
      const code = error instanceof CorruptRecordError ? "corrupt" : "other";
      return { kind: "failed", code, message: (error as Error).message };
    }
  };

  port.on("message", (request: PackerRequest) => {
    const answer = answerOf(request);
    port.postMessage(answer, "buffer" in answer ? [answer.buffer] : []);
  });
}
