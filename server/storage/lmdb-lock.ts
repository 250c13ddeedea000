// A lock that the operating system takes back from a process that ends, however it ends. Node has none to offer; LMDB
// has: it keeps a table of those who read, and a lock on it for as long as one of them lives. So an empty environment
// stands for the lock, and reading it for having it. That works wherever the store itself does: in containers, whose
// process ids mean nothing to one another, and on shared folders, as far as these carry locks between machines.
import { closeSync, existsSync, fsyncSync, mkdirSync, openSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { open, type RootDatabase } from "lmdb";

/** Room for the table: some sixty at once, of which one is let in. */
const tableBytes = 4096;

/**
 * Makes what the lock needs at `path`, which does not exist; whole or not at all, since LMDB takes the process down when
 * it meets half a file. Only one at a time may do so.
 */
export async function createLmdbLock(path: string): Promise<void> {
  const temporary = `${path}-half`;
  rmSync(temporary, { recursive: true, force: true });
  mkdirSync(temporary, { mode: 0o700 });
  // With bytes in it: writing to a hole in a mapped file, on a disk that is full, ends the process as well.
  writeFileSync(join(temporary, "lock.mdb"), Buffer.alloc(tableBytes), { mode: 0o600 });
  await openEmpty(temporary).close();
  const descriptor = openSync(join(temporary, "data.mdb"), "r+");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
  renameSync(temporary, path);
}

function openEmpty(path: string): RootDatabase {
  return open({ path, encoding: "binary", maxReaders: 1, mapSize: 16 * tableBytes, overlappingSync: false });
}

/** The lock, for as long as this process lives or until it is released. */
export class LmdbLock {
  readonly #environment: RootDatabase;
  readonly #reading: { done(): void };

  private constructor(environment: RootDatabase) {
    this.#environment = environment;
    this.#reading = environment.useReadTransaction();
  }

  /**
   * Takes the lock, or says who has it: a process id, as that process knows itself. Only one at a time may try, and no
   * process twice. No other part of this process may open the files at `path`: closing them gives the lock away.
   */
  static async take(path: string): Promise<LmdbLock | { readonly holder: string }> {
    if (!existsSync(join(path, "data.mdb"))) await createLmdbLock(path);
    const environment = openEmpty(path);
    // A heading, then one line for each: process, thread, what it reads.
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
