// A file that is only read, as others may have made it: without the right to write to it.
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import type { DiskFile } from "./disk.ts";

export interface OpenedFile extends Pick<DiskFile, "read" | "sizeBytes"> {
  close(): void;
}

export function openForReading(path: string): OpenedFile {
  const descriptor = openSync(path, "r");
  if (fstatSync(descriptor).isDirectory()) {
    closeSync(descriptor);
    throw new Error(`${path} is a dir, not a file`);
  }
  return {
    sizeBytes: () => fstatSync(descriptor).size,
    read: (offset, length, memory) => readAt(descriptor, offset, length, memory),
    close: () => closeSync(descriptor),
  };
}

/** Up to `length` bytes from `offset` on, fewer only at the end of the file; in `memory` where they fit. */
export function readAt(descriptor: number, offset: number, length: number, memory?: Buffer): Buffer {
  const bytes = memory !== undefined && length <= memory.length ? memory : Buffer.allocUnsafe(length);
  let done = 0;
  while (done < length) {
    const count = readSync(descriptor, bytes, done, length - done, offset + done);
    if (count === 0) break;
    done += count;
  }
  return bytes.subarray(0, done);
}
