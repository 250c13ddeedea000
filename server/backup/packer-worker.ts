// The thread that packs a snapshot into a file and reads it back for sending, or sums up what the file would hold. It decides nothing: what comes when, and what a
// failure means, belongs to its caller (packer-thread.ts).
import { createHash } from "node:crypto";
import { openSync, readSync, rmSync, statfsSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { type BucketsWriter, EtcdFileWriter } from "../etcd-file/file-writer.ts";
import { pageBytesDefault } from "../etcd-file/page-layout.ts";
import { BucketSums } from "../etcd-file/sums.ts";
import { isNoSpaceError } from "../lib/disk.ts";
import { lowerThreadPriority } from "../lib/system-thread.ts";
import { CorruptRecordError } from "../state/errors.ts";
import { StorePacker } from "./store-packer.ts";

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

/** `no-space`: the disk has too little room for the file; `corrupt`: a row of the store is damaged. */
export type PackerFailure = "no-space" | "corrupt" | "other";

export type PackerAnswer =
  | { readonly kind: "taken"; readonly buffer: ArrayBuffer }
  | { readonly kind: "packed"; readonly sizeBytes: number }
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
/** Room that is left to the member's own log and store, whatever becomes of the snapshot. */
const reserveBytes = 128 * 1024 * 1024;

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
}

function failureOf(error: unknown): PackerFailure {
  if (error instanceof NoRoomError || isNoSpaceError(error)) return "no-space";
  return error instanceof CorruptRecordError ? "corrupt" : "other";
}

/** What becomes of the rows. */
interface Outcome {
  readonly rows: BucketsWriter;
  end(): PackerAnswer;
  read(buffer: ArrayBuffer): PackerAnswer;
}

function summedUp(): Outcome {
  const rows = new BucketSums();
  return {
    rows,
    end: () => ({ kind: "summed", hash: rows.total() }),
    read: () => {
      throw new Error("there is no file to read");
    },
  };
}

function packedInto(path: string): Outcome {
  const file = new SpoolFile(path, 2 * pageBytesDefault);
  const rows = new EtcdFileWriter((pages) => file.append(pages));
  const hash = createHash("sha256");
  let sizeBytes = 0;
  let sentBytes = 0;
  return {
    rows,
    end: () => {
      const finished = rows.finish();
      file.flush();
      file.writeAt(finished.head, 0);
      ({ sizeBytes } = finished);
      return { kind: "packed", sizeBytes };
    },
    read: (buffer) => {
      const length = Math.min(buffer.byteLength, sizeBytes - sentBytes);
      const piece = Buffer.from(buffer, 0, length);
      file.read(piece, sentBytes);
      hash.update(piece);
      sentBytes += length;
      return { kind: "piece", buffer, length, digest: sentBytes === sizeBytes ? hash.digest() : undefined };
    },
  };
}

const port = parentPort;
if (port !== null) {
  lowerThreadPriority();
  const { path } = workerData as PackerWorkerData;
  const outcome = path === undefined ? summedUp() : packedInto(path);
  const packer = new StorePacker(outcome.rows);

  const carryOut = (request: PackerRequest): PackerAnswer => {
    switch (request.kind) {
      case "rows":
        packer.add(Buffer.from(request.buffer, 0, request.length));
        return { kind: "taken", buffer: request.buffer };
      case "rows-end":
        packer.finish();
        return outcome.end();
      case "read":
        return outcome.read(request.buffer);
    }
  };

  const answerOf = (request: PackerRequest): PackerAnswer => {
    try {
      return carryOut(request);
    } catch (error) {
      return { kind: "failed", code: failureOf(error), message: (error as Error).message };
    }
  };

  port.on("message", (request: PackerRequest) => {
    const answer = answerOf(request);
    port.postMessage(answer, "buffer" in answer ? [answer.buffer] : []);
  });
}
