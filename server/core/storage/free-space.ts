// The free-space check for writing a second store next to the current one. It must precede the creation of an LMDB
// environment, which crashes the process on a full disk instead of failing.
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { StorageError } from "./backend.ts";
import { toStorageError } from "./lmdb-environment.ts";

/** Free space left for the WAL and other files, which keep growing meanwhile. */
const maxReserveBytes = 64 * 2 ** 20;
/** A small store is written quickly, and must be defragmentable within the reserve of a full disk. */
export const reserveBytesFor = (storeBytes: number): number => Math.min(maxReserveBytes, storeBytes / 4 + 2 ** 20);

/**
 * @param subject What needs the space, for the error message.
 * @throws StorageError `no-space` or `io`
 */
export function checkFreeSpace(dir: string, requiredBytes: number, subject: string): void {
  let freeBytes: number;
  try {
    freeBytes = systemDisk.freeBytes(dir);
  } catch (cause) {
    throw toStorageError(cause, `failed to get the free disk space of ${dir}`);
  }
  if (freeBytes >= requiredBytes) return;
  throw new StorageError(
    "no-space",
    `${subject} requires ${Math.ceil(requiredBytes / 2 ** 20)} MiB of free disk space, but only ` +
      `${Math.floor(freeBytes / 2 ** 20)} MiB is available`,
  );
}
