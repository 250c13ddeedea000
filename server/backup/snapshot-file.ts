// Verifies the integrity of a snapshot file and locates corruption.

import { createHash } from "node:crypto";
import type { Clock } from "../../lib/time/clock.ts";
import { nextTurn } from "../../lib/time/timers.ts";
import { BboltReader, CorruptFileError, type ReadableFile } from "./bbolt/file-reader.ts";

export const digestBytes = 32;
/** The size of a database is a multiple of this, so a remainder of 32 bytes indicates a digest. */
const blockBytes = 512;
const readBytes = 1024 * 1024;

/** Whether the file ends with a SHA-256 digest. A database copied from an etcd data directory does not. */
export function hasDigest(file: ReadableFile): boolean {
  return file.sizeBytes() % blockBytes === digestBytes;
}

export interface CheckOptions {
  /** Whether to verify the database against the digest at the end of the file. */
  readonly isCompared: boolean;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * Reads the whole file and returns the SHA-256 of the database, excluding the digest.
 * @throws CorruptFileError, or the signal's abort reason.
 */
export async function digestOf(file: ReadableFile, { isCompared, clock, signal }: CheckOptions): Promise<Buffer> {
  const end = file.sizeBytes() - (hasDigest(file) ? digestBytes : 0);
  const memory = Buffer.allocUnsafe(Math.min(readBytes, end));
  const hash = createHash("sha256");
  for (let at = 0; at < end; at += readBytes) {
    hash.update(file.read(at, Math.min(readBytes, end - at), memory));
    await nextTurn(clock);
    signal.throwIfAborted();
  }
  const found = hash.digest();
  const expected = isCompared ? Buffer.from(file.read(end, digestBytes)) : found;
  if (found.equals(expected)) return found;
  throw new CorruptFileError(
    `expected sha256 ${expected.toString("hex")}, got ${found.toString("hex")}: ${locateCorruption(file)}`,
  );
}

/** Reads a stream to its end. Returns its last 32 bytes, and whether they are the SHA-256 of the bytes before them. */
export async function readDigest(chunks: AsyncIterable<Uint8Array>): Promise<{ digest: Buffer; isValid: boolean }> {
  const hash = createHash("sha256");
  let tail = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const held = Buffer.concat([tail, chunk]);
    const split = Math.max(0, held.length - digestBytes);
    hash.update(held.subarray(0, split));
    tail = held.subarray(split);
  }
  return { digest: tail, isValid: hash.digest().equals(tail) };
}

/** Describes where the file is corrupt, if possible. Most corruption leaves the page structure intact. */
function locateCorruption(file: ReadableFile): string {
  try {
    const reader = new BboltReader(file);
    for (const bucket of reader.bucketNames) for (const _ of reader.rows(bucket));
  } catch (error) {
    if (error instanceof CorruptFileError) return error.message;
    throw error;
  }
  return "the page structure is valid, so the corruption is in a key, a value, unused space or the digest itself";
}
