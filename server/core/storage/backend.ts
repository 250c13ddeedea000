// The storage interfaces. Both provide ordered tables that map byte strings to bytes. The state machine uses `Backend`,
// which is synchronous and makes writes visible immediately. `TableStore` is the underlying engine, which writes large
// atomic batches. buffered-backend.ts implements the former on top of the latter.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { CodedError } from "../../../lib/coded-error.ts";
import type { TableName } from "./tables.ts";

export interface Row {
  readonly key: ByteString;
  readonly value: Uint8Array;
}

export interface RowCount {
  readonly rows: number;
  /** The key to resume counting from; undefined at the end of the range. */
  readonly next: ByteString | undefined;
}

/** Read access to the tables. Callers may keep the returned values, but must not modify them. */
export interface TableReader {
  get(table: TableName, key: ByteString): Uint8Array | undefined;
  /**
   * Iterates over [from, to) in byte order; an undefined `to` is unbounded. The iteration must end before the next
   * write.
   */
  scan(table: TableName, from: ByteString, to: ByteString | undefined): IterableIterator<Row>;
  /**
   * Zero-copy variant of {@link TableReader.scan}. The cursor must be closed before the next write.
   * @param maxTombstones The cursor may end early after skipping this many removed rows; see
   *   {@link RowCursor.stoppedAfter}. Default: no limit.
   */
  cursor(table: TableName, from: ByteString, to: ByteString | undefined, maxTombstones?: number): RowCursor;
  /** Returns the first row in [from, to). */
  first(table: TableName, from: ByteString, to: ByteString | undefined): Row | undefined;
  /**
   * Counts the rows in [from, to), up to about `maxRows` per call, so that a large count does not block the event loop.
   */
  count(table: TableName, from: ByteString, to: ByteString | undefined, maxRows: number): RowCount;
}

/** Space reserved for a row's value. It must be filled before the next call to the backend. */
export interface RowSpace {
  readonly bytes: Buffer;
  readonly at: number;
}

/** The location of a value: `length` bytes at offset `at`. Valid only until the next call to the backend. */
export interface RowSpan extends RowSpace {
  readonly length: number;
  /** True if the store has verified the row's checksum, so that the caller need not. */
  readonly isVerified?: boolean;
}

/**
 * A position in a range of rows, initially before the first. Like any span, the current value is valid only until the
 * next call to the backend; the cursor itself stays valid across other reads.
 */
export interface RowCursor extends RowSpan {
  readonly key: ByteString;
  /** Set if the cursor ended at its limit of tombstones: the key of the last one. More rows may follow it. */
  readonly stoppedAfter?: ByteString | undefined;
  /** Moves to the next row. Returns false at the end. */
  next(): boolean;
  /** Returns the current value as bytes that the caller may keep. Call it while the span is valid. */
  value(): Uint8Array;
  /** Idempotent. */
  close(): void;
}

/**
 * Returns undefined if no command is partially applied. Otherwise returns a promise to await before calling it again.
 */
export type WaitForCommandBoundary = () => Promise<void> | undefined;

/**
 * The storage interface of the state machine. Reads and writes are synchronous, and reads see all earlier writes.
 * Nothing is durable until {@link Backend.flush} resolves; acknowledged writes are safe because the WAL is replayed
 * from the last flush. A flush is atomic, so if the caller flushes only between commands, a crash never leaves a
 * partial command.
 */
export interface Backend extends TableReader {
  /** Zero-copy variant of {@link TableReader.get}. */
  locate(table: TableName, key: ByteString): RowSpan | undefined;
  /** Inserts a row. `key` must not exist. */
  insert(table: TableName, key: ByteString, value: Uint8Array): void;
  /** Replaces a row. `key` must exist. */
  replace(table: TableName, key: ByteString, value: Uint8Array): void;
  /** Like {@link Backend.insert}, but returns space for the caller to encode the value in place. */
  insertSpace(table: TableName, key: ByteString, valueBytes: number): RowSpace;
  /** Like {@link Backend.replace}, but returns space for the caller to encode the value in place. */
  replaceSpace(table: TableName, key: ByteString, valueBytes: number): RowSpace;
  /** Inserts or replaces a row. Does not maintain row counts, so use it only for tables that are never counted. */
  set(table: TableName, key: ByteString, value: Uint8Array): void;
  /** Removes a row. `key` must exist. */
  remove(table: TableName, key: ByteString): void;

  /**
   * Memory used by writes since the last flush began, including overwritten rows. The caller flushes when it grows
   * large.
   */
  readonly bufferedBytes: number;
  /** Memory used by all unflushed writes: `bufferedBytes` plus the rows of a running or failed flush. */
  readonly memoryBytes: number;
  /**
   * Makes all previous writes durable atomically. Writes may continue meanwhile and belong to the next flush. Flushes
   * run one at a time, in call order.
   * @param onSeal Called just before the write buffer is sealed. Its writes are included in this flush.
   * @param waitForBoundary Delays sealing until no command is partially applied.
   * @throws StorageError The buffered rows stay readable, and the next flush retries them.
   */
  flush(onSeal: () => void, waitForBoundary?: WaitForCommandBoundary): Promise<void>;
  /**
   * Flushes, then opens a point-in-time view of exactly the flushed state. If the disk has no space for the flush, the
   * view includes the buffered rows instead. See {@link Backend.flush}.
   * @param tables The tables to include, in output order. Default: all.
   * @throws StorageError
   */
  dump(onSeal: () => void, waitForBoundary?: WaitForCommandBoundary, tables?: readonly TableName[]): Promise<TableDump>;
  /**
   * Atomically and durably replaces all rows, including buffered ones, with those of a dump. Reads see the old rows
   * until then, and writes made meanwhile are discarded. Flushes continue until `chunks` ends, so it may wait for as
   * long as it needs, or cancel the load by throwing. Unless the error is `io`, a failure has changed nothing.
   * @param chunks They need not be verified before the iteration ends. A malformed one is rejected as `corrupt`.
   * @param onLoaded Called when the new rows become visible, before any later flush begins.
   * @throws StorageError
   */
  load(chunks: AsyncIterable<Uint8Array>, onLoaded: () => void): Promise<void>;
  /**
   * Returns the space of deleted rows to the file system. Reads and writes continue; writes stay buffered until it
   * ends.
   * @throws StorageError `no-space` or `rolled-back` (also when aborted) if the store is unchanged and still usable.
   *   Any other error is fatal.
   */
  defragment(signal?: AbortSignal): Promise<void>;
  /** Returns the number of rows in a table. Not valid for tables that are written with `set`. */
  rowCount(table: TableName): number;
  /** Returns the size on disk and the part of it that is in use, excluding buffered rows. */
  sizeBytes(): { readonly total: number; readonly inUse: number };
  /** Closes the backend without flushing. Idempotent. */
  close(): Promise<void>;
}

/** A point-in-time view of a store, read in chunks of a few hundred KiB in batch format (batch-codec.ts). */
export interface TableDump {
  /**
   * Iterates over the chunks from the start. Only one iteration may be active, and each chunk is valid only until the
   * next is requested.
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Present if another thread can read the same chunks from a file (lmdb-dump.ts), until the view is released. */
  readonly pages?: DumpPages;
  /** Releases the view. Idempotent. */
  close(): Promise<void>;
}

/** The location of a view in LMDB's file. */
export interface DumpPages {
  readonly path: string;
  readonly pageBytes: number;
  /** The tables in output order, each with its row of the root database. */
  readonly trees: readonly { readonly table: TableName; readonly root: Uint8Array | undefined }[];
}

/** One change in a batch. An undefined value deletes the row. */
export interface TableChange {
  readonly table: TableName;
  readonly key: ByteString;
  readonly value: Uint8Array | undefined;
}

/** A complete set of rows that is ready to replace those of a store. */
export interface StagedRows {
  /**
   * Replaces all rows atomically and durably. It must not overlap with a batch or a defragmentation.
   * @param onVisible See {@link TableStore.write}.
   * @throws StorageError
   */
  commit(onVisible: () => void): Promise<void>;
}

/** A storage engine that writes batches atomically and durably. */
export interface TableStore extends Omit<TableReader, "first"> {
  /** Zero-copy variant of {@link TableReader.get}. */
  locate(table: TableName, key: ByteString): RowSpan | undefined;
  /**
   * Applies a batch atomically and resolves when it is durable. Calls must not overlap.
   * @param batch The changes in batch format (batch-codec.ts). A change must not span chunks, and a row must not be
   *   changed twice.
   * @param onVisible Called synchronously when the whole batch becomes visible to reads. The caller must drop its
   *   buffered copy at that moment, or counts would include rows twice.
   * @throws StorageError
   */
  write(batch: Iterable<Uint8Array>, onVisible: () => void): Promise<void>;
  /** Opens a point-in-time view of the given tables. */
  openDump(tables?: readonly TableName[]): Promise<TableDump>;
  /**
   * Writes the rows of a dump next to the current ones, which it does not affect. Other calls may overlap with it.
   * @throws StorageError, but never `io`; or the error of `chunks`.
   */
  stage(chunks: AsyncIterable<Uint8Array>): Promise<StagedRows>;
  /** Rewrites the store without its free pages. No batch may be written meanwhile. */
  defragment(signal?: AbortSignal): Promise<void>;
  rowCount(table: TableName): number;
  sizeBytes(): { readonly total: number; readonly inUse: number };
  close(): Promise<void>;
}

/**
 * - `no-space`: the disk or the memory map is full. Nothing was written, and a retry may succeed.
 * - `rolled-back`: rewriting the store failed before its commit point; the store is unchanged.
 * - `locked`: another process has the directory open.
 * - `corrupt`: the data on disk is corrupt. The process must not serve from this store.
 * - `io`: any other failure. The state on disk is unknown, so the process must stop.
 */
export type StorageErrorCode = "no-space" | "rolled-back" | "locked" | "corrupt" | "io";

/** An operational error of the store. */
export class StorageError extends CodedError<StorageErrorCode> {
  override readonly name = "StorageError";
}

/**
 * A stored record is corrupt or missing. This fails a read, and stops the member if it happens while applying a
 * command.
 */
export class CorruptRecordError extends Error {
  override readonly name = "CorruptRecordError";

  constructor(table: string, key: ByteString) {
    super(`corrupt record in table ${table}, key ${Buffer.from(key.slice(0, 64), "latin1").toString("hex")}`);
  }
}

/** Also identifies the cause in a quarantine; see bootstrap/repair.ts. */
export const unreadableText = "failed to read the store's file: EIO";

/** The disk failed to return a page. That may be a bad sector or a transient error. */
export class UnreadablePageError extends CorruptRecordError {
  constructor() {
    super("", "");
    this.message = unreadableText;
  }
}
