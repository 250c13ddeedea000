// The file system interface. The real implementation is in system-disk.ts; the simulator injects one that loses
// unsynced writes on a crash.
//
// Operations that are needed only at startup or on file rotation are synchronous. Writes and fsyncs are asynchronous.

export interface DiskFile {
  /**
   * Writes bytes that are durable once the promise resolves. After an error the file's contents are unknown, and the
   * caller must not retry on the same file.
   */
  writeDurably(bytes: Uint8Array, offset: number): Promise<void>;
  /** Writes bytes that are durable only after a later {@link DiskFile.sync}. */
  write(bytes: Uint8Array, offset: number): Promise<void>;
  sync(): Promise<void>;
  /**
   * Reads up to `length` bytes at `offset`. Returns fewer only at the end of the file.
   * @param memory A buffer to read into if it is large enough, which avoids an allocation per read.
   */
  read(offset: number, length: number, memory?: Buffer): Buffer;
  sizeBytes(): number;
  /**
   * Marks the file, now at `path`, as read-only. From then on it holds a file descriptor only while it is being read.
   */
  retire(path: string): void;
  close(): Promise<void>;
}

export interface Disk {
  /** Creates a directory and its parents, like `mkdir -p`. */
  makeDir(path: string): void;
  /** Returns the sorted names of a directory's entries. */
  list(dir: string): string[];
  /** Opens a file for reading and writing. Mode `create` fails if the file already exists. */
  open(path: string, mode: "existing" | "create"): DiskFile;
  /** Replaces `to` if it exists. Durable after {@link Disk.syncDir}. */
  rename(from: string, to: string): void;
  remove(path: string): void;
  /** Removes a directory and its contents, without blocking. */
  removeTree(path: string): Promise<void>;
  /** Fsyncs a directory, which makes file creations, renames and removals in it durable. */
  syncDir(path: string): Promise<void>;
  /** Returns the available space, in bytes, of the file system that contains `path`. */
  freeBytes(path: string): number;
  /** Returns the size, in bytes, of the file system that contains `path`. */
  totalBytes(path: string): number;
}

/** Whether a file system error means a full disk, an exceeded quota or an exceeded file size limit. */
export function isNoSpaceError(error: unknown): boolean {
  const code = (error as { code?: unknown } | undefined)?.code;
  return code === "ENOSPC" || code === "EDQUOT" || code === "EFBIG";
}
