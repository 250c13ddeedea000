// Opens the LMDB environment, with the same options on the main thread and on worker threads.
//
// Every commit is fsynced before it becomes visible (no overlappingSync, noSync or noMetaSync). Commits run on a worker
// thread, so the fsync adds no request latency, and a failed fsync just fails the batch. The memory map is read-only
// (no useWritemap), so that a full disk causes an error instead of SIGBUS.
import { join } from "node:path";
import { isMainThread } from "node:worker_threads";
import * as library from "lmdb";
import {
  type Database,
  type DatabaseOptions,
  open,
  type RootDatabase,
  type RootDatabaseOptionsWithPath,
  type Transaction,
} from "lmdb";
import { byteStringFrom, writeByteString } from "../../../lib/bytes/byte-string.ts";
import { type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import { CorruptRecordError, type DumpPages, type RowSpan, StorageError, type StorageErrorCode } from "./backend.ts";
import { announceOpen, recordFailedOpen } from "./open-guard.ts";
import { type TableName, tableNames } from "./tables.ts";

/** A read transaction: a snapshot of the store that is valid until `done` is called. */
export type LmdbView = Transaction;

/** The library's type declarations omit the `transaction` option of these methods. */
export type LmdbTable = Omit<Database<Buffer, string>, "getBinaryFast" | "putSync" | "removeSync"> & {
  /** Returns false if an append was rejected. */
  putSync(key: string | RowSpan, value: Buffer, options?: { readonly append: boolean }): boolean;
  removeSync(key: string | RowSpan): boolean;
  /**
   * Returns a shared buffer that the next lookup overwrites. The value's size is its `length`, not its `byteLength`.
   */
  getBinaryFast(key: string, options?: { readonly transaction: LmdbView }): Buffer | undefined;
};

export interface LmdbEnvironment {
  readonly root: RootDatabase<Buffer, string>;
  readonly tables: { readonly [T in TableName]: LmdbTable };
}

// Address space, not memory or disk. The library remaps a file that outgrows it.
const mapSizeBytes = 64 * 2 ** 30;

const keyEncoder = {
  writeKey(key: string | RowSpan, target: Buffer, start: number): number {
    if (typeof key === "string") return writeByteString(target, key, start);
    const { bytes, at, length } = key;
    for (let i = 0; i < length; i++) target[start + i] = bytes[at + i] as number;
    return start + length;
  },
  readKey: (target: Buffer, start: number, end: number): string => byteStringFrom(target, start, end),
};

/** Flag of `transactionSync`: commit and fsync when the callback ends, without a nested transaction. */
export const synchronousCommit = 2;

/**
 * Values that fit the library's per-thread read buffer are copied into it. Larger ones are exposed through an ArrayBuffer
 * over the memory map, tracked in a table that threads share without a common lock. The buffer has 16 KiB in lmdb 2.9.4
 * and 16 MiB in 3.5; we use the latter size. Workers read at the same time as the event loop, so theirs holds the
 * largest value (`--max-request-bytes` is at most 32 MiB) and they never use that table. Untouched pages take no memory.
 */
const readBufferBytes = (isMainThread ? 16 : 34) * 2 ** 20;
let hasReadBuffer = false;

function allocateReadBuffer(root: LmdbEnvironment["root"]): void {
  if (hasReadBuffer) return;
  // Not part of the library's types. It allocates twice the given size.
  (root as unknown as { _allocateGetBuffer(bytes: number): void })._allocateGetBuffer(readBufferBytes / 2);
  hasReadBuffer = true;
}

/** The library's read buffer, and a regular Buffer over the same memory. */
let readBuffer: { readonly given: Uint8Array; readonly bytes: Buffer } | undefined;

/** Locates a value that the library has just read. */
export function spanOf(given: Uint8Array): RowSpan {
  if (readBuffer?.given !== given) {
    // The library overrides the buffer's `length` property, which native Buffer methods ignore. Use a regular view.
    readBuffer = { given, bytes: Buffer.from(given.buffer, given.byteOffset, given.byteLength) };
  }
  return { bytes: readBuffer.bytes, at: 0, length: given.length };
}

/**
 * The only caller of the library's `open`; see open-guard.ts.
 * @throws StorageError
 */
export function openRoot(
  options: RootDatabaseOptionsWithPath & { path: string },
  logger: StructuredLogger,
): LmdbEnvironment["root"] {
  announceOpen(options.path, logger);
  try {
    return open<Buffer, string>(options);
  } catch (cause) {
    const { code, message } = toStorageError(cause, `failed to open the LMDB environment in ${options.path}`);
    throw recordFailedOpen({ code, message, cause, environmentDir: options.path }, logger);
  }
}

/**
 * Opens the store in `dir`, creating it and any missing table unless `readOnly` is set.
 * @throws StorageError
 */
export function openLmdbEnvironment(dir: string, logger = silentLogger, readOnly = false): LmdbEnvironment {
  let root: LmdbEnvironment["root"] | undefined;
  try {
    const rootOptions = {
      path: dir,
      // By default, a path with an extension names a file instead of a directory.
      noSubdir: false,
      readOnly,
      encoding: "binary",
      keyEncoder,
      maxDbs: tableNames.length + 1,
      mapSize: mapSizeBytes,
      overlappingSync: false,
      cache: false,
    } as RootDatabaseOptionsWithPath & { path: string };
    root = openRoot(rootOptions, logger);
    allocateReadBuffer(root);
    // One transaction, or each new table would cost its own fsync.
    const tables = readOnly
      ? openTables(root)
      : root.transactionSync(openTables.bind(undefined, root), synchronousCommit);
    return { root, tables };
  } catch (cause) {
    // Closes at once, since there are no asynchronous writes to wait for.
    void root?.close();
    throw toStorageError(cause, `failed to open the store in ${dir}`);
  }
}

function openTables(root: LmdbEnvironment["root"]): LmdbEnvironment["tables"] {
  // The library reads `keyEncoder`, although its type declarations omit it.
  const options = { encoding: "binary", keyEncoder } as DatabaseOptions;
  const entries = tableNames.map((name) => [name, root.openDB({ ...options, name })]);
  // Only a read-only environment leaves a table missing.
  const missing = entries.find(([, table]) => table === undefined);
  if (missing !== undefined) throw new StorageError("corrupt", `the store lacks the table ${missing[0]}`);
  // The root database has one row per table. A table with a corrupt name would look empty, and a copy would drop its
  // rows.
  if (rowCountOf(root) !== entries.length) throw new StorageError("corrupt", "the store contains an unknown table");
  return Object.fromEntries(entries);
}

/** The library's untyped registry of open databases. It does not remove closed ones, which leaks memory. */
const { allDbs: opened } = library as unknown as { readonly allDbs: Map<string, unknown> };

/** Closes the environment and removes its databases from the library's registry. */
export async function closeLmdbEnvironment({ root, tables }: LmdbEnvironment): Promise<void> {
  await root.close();
  const closed = new Set<unknown>([root, ...Object.values(tables)]);
  for (const [name, database] of opened) if (closed.has(database)) opened.delete(name);
}

interface TableStats {
  readonly pageSize: number;
  readonly lastPageNumber: number;
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
  readonly entryCount: number;
}

/** Pages that belong to no table: two meta pages and the root database. */
const ownPages = 3;

/** Returns the number of rows in constant time. */
export const rowCountOf = (table: Pick<LmdbTable, "getStats">): number => (table.getStats() as TableStats).entryCount;

/** The size of the file and the part of it that is not free pages, in bytes. */
export function sizeOf({ root, tables }: LmdbEnvironment): { readonly total: number; readonly inUse: number } {
  let pages = ownPages;
  for (const table of Object.values(tables)) {
    const stats = table.getStats() as TableStats;
    pages += stats.treeBranchPageCount + stats.treeLeafPageCount + stats.overflowPages;
  }
  const { lastPageNumber, pageSize } = root.getStats() as TableStats;
  const total = (lastPageNumber + 1) * pageSize;
  return { total, inUse: Math.min(total, pages * pageSize) };
}

/** Locates tables in the file of the environment in `dir`, as of a read transaction. */
export function pagesOf(
  { root }: LmdbEnvironment,
  dir: string,
  transaction: LmdbView,
  tables: readonly TableName[],
): DumpPages {
  const roots = new Map<string, Uint8Array>();
  for (const { key, value } of root.getRange({ start: "", transaction })) roots.set(key, Uint8Array.from(value));
  // A table's name is stored with a terminating zero.
  const trees = tables.map((table) => ({ table, root: roots.get(`${table}\0`) }));
  return { path: join(dir, "data.mdb"), pageBytes: (root.getStats() as TableStats).pageSize, trees };
}

const noSpaceCodes = new Set<unknown>([28, "ENOSPC", -30792, 122, "EDQUOT", 27, "EFBIG"]);
/** On Windows, LMDB returns Win32 codes: ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL and ERROR_DISK_QUOTA_EXCEEDED. */
const windowsNoSpaceCodes = new Set<unknown>([39, 112, 1295]);
const corruptCodes = new Set<unknown>([-30797, -30796, -30793, -30794, -30784]);

// LMDB reports a short write as EIO, even if the cause is a full disk.
const shortWriteCodes = new Set<unknown>([5, "EIO"]);
/** LMDB writes at most 64 pages at once, so less than this is free after a short write on a full disk. */
const largestWriteBytes = 256 * 1024;

/**
 * Converts an LMDB error, whose `code` is an errno or one of LMDB's negative error codes.
 * @param freeBytes Returns the current free disk space. It distinguishes a short write on a full disk, which may be
 *   retried, from a failed fsync, which must not be.
 */
export function toStorageError(
  cause: unknown,
  what: string,
  freeBytes: () => number = () => Number.POSITIVE_INFINITY,
  platform = process.platform,
): StorageError {
  if (cause instanceof StorageError) return cause;
  const error = cause instanceof Error ? cause : new Error(String(cause));
  const number = (error as { code?: unknown }).code;
  let code: StorageErrorCode = "io";
  if (noSpaceCodes.has(number) || /ENOSPC|EFBIG|No space left|File too large|MDB_MAP_FULL/.test(error.message))
    code = "no-space";
  else if (platform === "win32" && windowsNoSpaceCodes.has(number)) code = "no-space";
  else if (shortWriteCodes.has(number) && freeBytes() < largestWriteBytes) code = "no-space";
  else if (
    cause instanceof CorruptRecordError ||
    corruptCodes.has(number) ||
    /MDB_(CORRUPTED|PAGE_NOTFOUND|INVALID|VERSION_MISMATCH|INCOMPATIBLE)/.test(error.message)
  ) {
    code = "corrupt";
  }
  const reason = code === "no-space" && shortWriteCodes.has(number) ? "No space left on device" : error.message;
  return new StorageError(code, `${what}: ${reason}`, { cause });
}
