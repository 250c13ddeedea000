// Read-only file access, for input files that the process may not have permission to write.
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import type { DiskFile } from "./disk.ts";

export interface OpenedFile extends Pick<DiskFile, "read" | "sizeBytes"> {
  close(): void;
}

export function openForReading(path: string): OpenedFile {
  const descriptor = openSync(path, "r");
  if (fstatSync(descriptor).isDirectory()) {
    closeSync(descriptor);
    throw new Error(`${path} is a directory, not a file`);
  }
  return {
    sizeBytes: () => fstatSync(descriptor).size,
    read: (offset, length, memory) => readAt(descriptor, offset, length, memory),
    close: () => closeSync(descriptor),
  };
}

/**
 * Reads up to `length` bytes at `offset`, into `memory` if it is large enough. Returns fewer only at the end of the
 * file.
 */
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
