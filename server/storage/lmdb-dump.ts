// A point-in-time view of tables, read in chunks on the writer thread.
import { closeSync, fstatSync, openSync } from "node:fs";
import { join } from "node:path";
import { BatchEncoder } from "./batch-codec.ts";
import type { LmdbEnvironment, LmdbView } from "./lmdb-environment.ts";
import { type PageFile, TableScan } from "./lmdb-page-reader.ts";
import type { TableName } from "./tables.ts";

const chunkBytes = 512 * 1024;

export class LmdbDump {
  /** Keeps LMDB from reusing the pages of the view. */
  readonly #transaction: LmdbView;
  readonly #file: PageFile;
  readonly #tables: readonly TableName[];
  /** The rows of the root database, which locate each table's tree. */
  readonly #trees = new Map<string, Uint8Array>();
  #nextTable = 0;
  #scan: TableScan | undefined;

  constructor(root: LmdbEnvironment["root"], dir: string, tables: readonly TableName[]) {
    this.#tables = tables;
    const transaction = root.useReadTransaction();
    try {
      // A table's name is stored with a terminating zero.
      for (const { key, value } of root.getRange({ start: "", transaction } as never))
        this.#trees.set(key.replace(/\0$/, ""), value);
      const { pageSize } = root.getStats() as { readonly pageSize: number };
      const descriptor = openSync(join(dir, "data.mdb"), "r");
      this.#file = { descriptor, pageBytes: pageSize, sizeBytes: fstatSync(descriptor).size };
    } catch (error) {
      transaction.done();
      throw error;
    }
    this.#transaction = transaction;
  }

  rewind(): void {
    this.#nextTable = 0;
    this.#scan = undefined;
  }

  /**
   * Reads the next chunk into `buffer`, or into a larger one if it does not fit. An empty chunk marks the end.
   * @throws StorageError `corrupt`
   */
  read(buffer: ArrayBuffer): BatchEncoder {
    const encoder = new BatchEncoder(buffer);
    while (!this.#scan?.readInto(encoder, chunkBytes)) {
      const table = this.#tables[this.#nextTable++];
      if (table === undefined) break;
      this.#scan = new TableScan(this.#file, table, this.#trees.get(table));
    }
    return encoder;
  }

  close(): void {
    this.#transaction.done();
    closeSync(this.#file.descriptor);
  }
}
