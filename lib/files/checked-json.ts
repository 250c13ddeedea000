// Small JSON files with a checksum, which detects corruption that still parses as JSON. Files are replaced atomically
// and durably: a crash leaves either the old or the new version.
import { crc32 } from "../bytes/crc32.ts";
import type { Disk } from "./disk.ts";

/** A file is not what {@link writeCheckedJson} wrote. */
export class CorruptFileError extends Error {
  override readonly name = "CorruptFileError";
}

/** @throws CorruptFileError if the file is not byte for byte what {@link writeCheckedJson} wrote. */
export function readCheckedJson(disk: Disk, path: string): object {
  const file = disk.open(path, "existing");
  const text = file.read(0, file.sizeBytes()).toString("utf8");
  void file.close();
  try {
    const { checksum: _, ...content } = JSON.parse(text) as { readonly checksum?: string };
    if (textOf(content) === text) return content;
  } catch (cause) {
    // The parser's message quotes the text, which may contain a credential.
    if (!(cause instanceof SyntaxError || cause instanceof TypeError)) throw cause;
  }
  throw new CorruptFileError("checksum mismatch");
}

/** Atomically replaces the file `path` in `dir`. Resolves after the file and the directory are fsynced. */
export async function writeCheckedJson(disk: Disk, dir: string, path: string, content: object): Promise<void> {
  const temporary = `${path}.tmp`;
  disk.remove(temporary);
  const file = disk.open(temporary, "create");
  try {
    await file.writeDurably(Buffer.from(textOf(content)), 0);
  } finally {
    await file.close();
  }
  disk.rename(temporary, path);
  await disk.syncDir(dir);
}

function textOf(content: object): string {
  const checksum = crc32(Buffer.from(JSON.stringify(content))).toString(16);
  return `${JSON.stringify({ ...content, checksum }, undefined, 2)}\n`;
}
