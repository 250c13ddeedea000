// The interface between a backup location and its storage: a flat set of named files.

export type Chunks = AsyncIterable<Uint8Array>;

/** Receives a file as it was read back from storage, and rejects if the file must not be kept. */
export type Verify = (stored: Chunks) => Promise<void>;

/** Both offsets are inclusive. */
export interface ByteRange {
  readonly start: number;
  readonly end: number;
}

/** Appended to the name of a file to mark a write that has not finished. */
export const partSuffix = ".part";

export interface StoredFile {
  readonly name: string;
  readonly sizeBytes: number;
  /** Unix time of the last write, in milliseconds. */
  readonly modifiedAtMs: number;
}

export interface ObjectStore {
  /** Returns the path or URL of a file. */
  urlOf(name: string): string;
  /** Yields the files whose names start with `prefix`. Subdirectories are not searched. */
  list(prefix: string, signal: AbortSignal): AsyncIterable<StoredFile>;
  read(name: string, signal: AbortSignal, range?: ByteRange): Chunks;
  /**
   * Writes a file durably and verifies it. A partial file is never listed, and one that fails verification is deleted.
   * The store may keep the chunks, so the caller must not reuse their memory.
   */
  write(name: string, chunks: Chunks, verify: Verify, signal: AbortSignal): Promise<void>;
  /** Succeeds if the file does not exist. */
  remove(name: string, signal: AbortSignal): Promise<void>;
  /** Deletes the remains of interrupted writes of the files that `isStale` selects by name. */
  removeIncomplete(isStale: (name: string) => boolean, signal: AbortSignal): Promise<void>;
  close(): void;
}

export interface S3Address {
  readonly bucket: string;
  /** Empty, or ends with a slash. */
  readonly prefix: string;
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
  /** Whether the bucket is named in the path instead of the host name. Default: only with a custom endpoint. */
  readonly isPathStyle: boolean | undefined;
}
