// An inter-process lock that the operating system releases when its holder dies. Node has no file locking API, but LMDB
// protects its reader table with one. The lock is therefore an empty environment, and holding it means having a read
// transaction open. It works wherever the store does: across containers with separate PID namespaces, and on network
// file systems that support locks.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { RootDatabase } from "lmdb";
import { fsyncFile, systemDisk } from "../../../lib/files/system-disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { openRoot } from "./lmdb-environment.ts";

/** The size of the reader table. It has about 60 slots, of which one is used. */
const tableBytes = 4096;
const pageNumberBytes = 8;

/**
 * Creates the lock's files at `path`, which must not exist. Creation is atomic, because LMDB crashes the process on a
 * truncated file. The caller must prevent concurrent calls.
 */
export async function createLmdbLock(path: string, logger: StructuredLogger): Promise<void> {
  const temporary = `${path}-half`;
  rmSync(temporary, { recursive: true, force: true });
  mkdirSync(temporary, { mode: 0o700 });
  // Write real bytes: on a full disk, touching a hole in a memory-mapped file raises SIGBUS.
  writeFileSync(join(temporary, "lock.mdb"), Buffer.alloc(tableBytes), { mode: 0o600 });
  await openEmpty(temporary, logger).close();
  fsyncFile(join(temporary, "data.mdb"));
  systemDisk.rename(temporary, path);
}

/**
 * Replaces a missing or damaged data file, which could crash LMDB at every start. It is never written, so its two meta pages
 * differ only in their page numbers. The lock itself is on the other file, so a holder keeps it.
 */
async function repairDataFile(path: string, logger: StructuredLogger): Promise<void> {
  const file = join(path, "data.mdb");
  const bytes = existsSync(file) ? readFileSync(file) : Buffer.alloc(0);
  const pageBytes = bytes.length / 2;
  const meta = bytes.subarray(pageNumberBytes, pageBytes);
  if (meta.some((byte) => byte !== 0) && meta.equals(bytes.subarray(pageBytes + pageNumberBytes))) return;
  const replacement = join(path, "replacement");
  rmSync(replacement, { recursive: true, force: true });
  await createLmdbLock(replacement, logger);
  systemDisk.rename(join(replacement, "data.mdb"), file);
  rmSync(replacement, { recursive: true });
}

function openEmpty(path: string, logger: StructuredLogger): RootDatabase {
  return openRoot(
    { path, encoding: "binary", maxReaders: 1, mapSize: 16 * tableBytes, overlappingSync: false },
    logger,
  );
}

/** A held lock. It is released by `release` or when the process exits. */
export class LmdbLock {
  readonly #environment: RootDatabase;
  readonly #reading: { done(): void };

  private constructor(environment: RootDatabase) {
    this.#environment = environment;
    this.#reading = environment.useReadTransaction();
  }

  /**
   * Acquires the lock, or returns the holder's PID (in the holder's PID namespace). The caller must prevent concurrent
   * attempts, and a process must not acquire it twice. Nothing else in this process may open the files at `path`,
   * because closing them releases the lock.
   */
  static async take(path: string, logger: StructuredLogger): Promise<LmdbLock | { readonly holder: string }> {
    if (existsSync(path)) await repairDataFile(path, logger);
    else await createLmdbLock(path, logger);
    const environment = openEmpty(path, logger);
    // The list has a header line, then one line per reader: PID, thread ID, transaction ID.
    const holder = /^\s*(\d+)\s+[0-9a-f]+\s/m.exec(environment.readerList())?.[1];
    if (holder === undefined) return new LmdbLock(environment);
    await environment.close();
    return { holder };
  }

  async release(): Promise<void> {
    this.#reading.done();
    await this.#environment.close();
  }
}
