// Reads a point-in-time view of LMDB tables in chunks. It needs only the file, so any thread can do it.
import { closeSync, fstatSync, openSync } from "node:fs";
import type { DumpPages } from "./backend.ts";
import { BatchEncoder } from "./batch-codec.ts";
import { type PageFile, TableScan } from "./lmdb-page-reader.ts";

const chunkBytes = 512 * 1024;

export class LmdbDump {
  readonly #file: PageFile;
  readonly #trees: DumpPages["trees"];
  #nextTree = 0;
  #scan: TableScan | undefined;

  constructor({ path, pageBytes, trees }: DumpPages) {
    const descriptor = openSync(path, "r");
    this.#file = { descriptor, pageBytes, sizeBytes: fstatSync(descriptor).size };
    this.#trees = trees;
  }

  rewind(): void {
    this.#nextTree = 0;
    this.#scan = undefined;
  }

  /**
   * Reads the next chunk into `buffer`, or into a larger one if it does not fit. An empty chunk marks the end.
   * @throws StorageError `corrupt`
   */
  read(buffer: ArrayBuffer, maxBytes = chunkBytes): BatchEncoder {
    const encoder = new BatchEncoder(buffer);
    while (!this.#scan?.readInto(encoder, maxBytes)) {
      const tree = this.#trees[this.#nextTree++];
      if (tree === undefined) break;
      this.#scan = new TableScan(this.#file, tree.table, tree.root);
    }
    return encoder;
  }

  close(): void {
    closeSync(this.#file.descriptor);
  }
}
