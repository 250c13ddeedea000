// The door to files. system-disk.ts is the real one; the simulator hands in a disk that loses what was not synced.
//
// What is done once, at start or at a change of files, is synchronous; what happens while requests wait is not.

export interface DiskFile {
  /**
   * Writes bytes so that they survive a loss of power once the promise resolves. On an error it is unknown what of
   * them is on disk; the caller must not try again on the same file.
   */
  writeDurably(bytes: Uint8Array, offset: number): Promise<void>;
  /** Writes bytes that are durable only after a later {@link DiskFile.sync}. */
  write(bytes: Uint8Array, offset: number): Promise<void>;
  sync(): Promise<void>;
  /**
   * Up to `length` bytes from `offset`; fewer where the file ends.
   * @param memory Where they go, if they fit: for whoever reads much and needs one chunk at a time.
   */
  read(offset: number, length: number, memory?: Buffer): Buffer;
  sizeBytes(): number;
  /** Nothing more will be written. From now on the file, which is at `path`, takes a descriptor only while it is read. */
  retire(path: string): void;
  close(): Promise<void>;
}

export interface Disk {
  /** Makes a dir and those above it. Fine when it exists. */
  makeDir(path: string): void;
  /** Names in a dir, sorted. */
  list(dir: string): string[];
  /** Opens a file for reading and writing. `create` makes a new one, and fails when there is one. */
  open(path: string, mode: "existing" | "create"): DiskFile;
  /** Replaces `to` if it exists. Durable after {@link Disk.syncDir}. */
  rename(from: string, to: string): void;
  remove(path: string): void;
  /** Makes names in a dir durable: files that were made, renamed or removed in it. */
  syncDir(path: string): Promise<void>;
  /** Bytes that may still be written to the file system that holds `path`. */
  freeBytes(path: string): number;
  /** The size of that file system in bytes. */
  totalBytes(path: string): number;
}

/** Whether an error of the file system says that there is no room: the disk, a quota, or a limit on the file's size. */
export function isNoSpaceError(error: unknown): boolean {
  const code = (error as { code?: unknown } | undefined)?.code;
  return code === "ENOSPC" || code === "EDQUOT" || code === "EFBIG";
}
