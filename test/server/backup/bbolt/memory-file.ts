// In-memory files for the bbolt reader and writer.

import type { ReadableFile } from "../../../../server/backup/bbolt/file-reader.ts";
import { BboltWriter } from "../../../../server/backup/bbolt/file-writer.ts";

export function fileOf(bytes: Buffer): ReadableFile {
  return {
    sizeBytes: () => bytes.length,
    read: (offset, length) => Buffer.from(bytes.subarray(offset, offset + length)),
  };
}

/** Returns the bytes of a bbolt file populated by `fill`. */
export function writtenFile(pageBytes: number, fill: (file: BboltWriter) => void): Buffer {
  const pages: Buffer[] = [];
  const writer = new BboltWriter((written) => pages.push(Buffer.from(written)), pageBytes);
  fill(writer);
  const { head } = writer.finish();
  return Buffer.concat([head, ...pages]);
}
