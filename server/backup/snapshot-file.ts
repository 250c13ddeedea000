// A snapshot that somebody hands us: is it whole, and if not, where is it not?
import { createHash } from "node:crypto";
import { BboltReader, CorruptFileError, type ReadableFile } from "../bbolt/file-reader.ts";
import type { Clock } from "../lib/clock.ts";

const digestBytes = 32;
/** A database consists of whole blocks of this size: what is left over is a digest. */
const blockBytes = 512;
const readBytes = 1024 * 1024;

/** Whether a digest follows the database. A copy of a member's own file has none. */
export function hasDigest(file: ReadableFile): boolean {
  return file.sizeBytes() % blockBytes === digestBytes;
}

export interface CheckOptions {
  /** Compare what there is with the digest behind it. */
  readonly isCompared: boolean;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * Reads the whole file, and returns the SHA-256 of the database in it.
 * @throws CorruptFileError, and what the signal was aborted with
 */
export async function digestOf(file: ReadableFile, { isCompared, clock, signal }: CheckOptions): Promise<Buffer> {
  const end = file.sizeBytes() - (hasDigest(file) ? digestBytes : 0);
  const memory = Buffer.allocUnsafe(Math.min(readBytes, end));
  const hash = createHash("sha256");
  for (let at = 0; at < end; at += readBytes) {
    hash.update(file.read(at, Math.min(readBytes, end - at), memory));
    await new Promise<void>((resolve) => clock.nextTurn(resolve));
    signal.throwIfAborted();
  }
  const found = hash.digest();
  const expected = isCompared ? Buffer.from(file.read(end, digestBytes)) : found;
  if (found.equals(expected)) return found;
  throw new CorruptFileError(
    `expected sha256 ${expected.toString("hex")}, got ${found.toString("hex")}: ${locateCorruption(file)}`,
  );
}

/** As near as it can be told: most changes leave a file that can still be read. */
function locateCorruption(file: ReadableFile): string {
  try {
    const reader = new BboltReader(file);
    for (const bucket of reader.bucketNames) for (const _ of reader.rows(bucket));
  } catch (error) {
    if (error instanceof CorruptFileError) return error.message;
    throw error;
  }
  return "every page can be read, so a key, a value, unused space or the digest itself has changed";
}
