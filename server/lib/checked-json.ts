// Small files of JSON that are replaced whole and durably, and carry a checksum: a digit that changed in one of them
// would be believed otherwise. A crash leaves the old file or the new one.
import { crc32 } from "./crc32.ts";
import type { Disk } from "./disk.ts";

/** @throws Error when the file is not to the letter what was written. */
export function readCheckedJson(disk: Disk, path: string): object {
  const file = disk.open(path, "existing");
  const text = file.read(0, file.sizeBytes()).toString("utf8");
  void file.close();
  const { checksum: _, ...content } = JSON.parse(text) as { readonly checksum?: string };
  if (textOf(content) !== text) throw new Error("its checksum does not match");
  return content;
}

/** Replaces `path`, a file in `dir`. Resolves once it survives a loss of power. */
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
