// Implements TableStore with LMDB. Reads run on the event loop. Commits run on a worker thread, because they write
// every dirty page and take milliseconds. The thread starts with the first batch.

import { mkdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { assert } from "../../../lib/assert.ts";
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import type { Histogram, Metrics } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import {
  CorruptRecordError,
  type Row,
  type RowCount,
  type RowSpan,
  type StagedRows,
  StorageError,
  type TableDump,
  type TableReader,
  type TableStore,
} from "./backend.ts";
import { BatchEncoder } from "./batch-codec.ts";
import { scanRows } from "./cursors.ts";
import { createGeneration, currentGeneration, stagingDirOf } from "./generations.ts";
import { copyStore } from "./lmdb-copy.ts";
import {
  closeLmdbEnvironment,
  type LmdbEnvironment,
  type LmdbView,
  openLmdbEnvironment,
  pagesOf,
  rowCountOf,
  sizeOf,
  spanOf,
  toStorageError,
} from "./lmdb-environment.ts";
import { loadRows, moveRows, removeStagingDir } from "./lmdb-load.ts";
import { PageCursor, PageView } from "./lmdb-page-cursor.ts";
import { type Chunk, LmdbWriter } from "./lmdb-writer.ts";
import { type TableName, tableNames } from "./tables.ts";

// While copying a batch, yield to the event loop after this many bytes (a few hundred microseconds). Each row is
// charged `copyRowBytes` in addition to its size.
const copyTurnBytes = 256 * 1024;
const copyRowBytes = 128;
/** Batches are sent to the writer thread in chunks of this size, two at a time. A larger row gets a larger chunk. */
const chunkBytes = 1024 * 1024;

export interface LmdbStoreOptions {
  /** The store directory. Created if it does not exist. */
  readonly dir: string;
  readonly clock: Clock;
  readonly metrics: Metrics;
  /** Default: nothing is logged. */
  readonly logger?: StructuredLogger | undefined;
  /**
   * Verifies the checksum of a row that a range contains or borders on. `reader` reads the same version of the tables.
   * Default: only pages are verified.
   */
  readonly checkRow?: (reader: Pick<TableReader, "get">, table: TableName, key: ByteString, row: RowSpan) => void;
}

export class LmdbStore implements TableStore {
  readonly #dir: string;
  /** The directory of the current generation. */
  #generationDir: string;
  readonly #clock: Clock;
  readonly #commitSeconds: Histogram;
  #environment: LmdbEnvironment;
  #writer: LmdbWriter;
  /** Chunk buffers for the next flush. New ones would leave a megabyte of garbage after every flush, however small. */
  #spares: ArrayBuffer[] = [];
  /** Promises that settle when an open dump is closed, and when a superseded generation is removed. */
  readonly #dumps = new Set<Promise<void>>();
  readonly #retiring = new Set<Promise<void>>();
  /**
   * The read transaction that all reads use. By default the library moves to the latest commit on every event loop
   * iteration. It is managed explicitly here, so that it advances exactly when the sealed layer is dropped.
   */
  #view: { readonly transaction: LmdbView };
  /** The pages of `#view`. */
  readonly #pages: PageView;
  #lastDumpId = 0;
  #lastStagingId = 0;
  #isClosed = false;
  readonly #logger: StructuredLogger;
  /** Set when the open generation may no longer be the one that a restart finds. Every later write fails with it. */
  #failure: StorageError | undefined;

  /** @throws StorageError */
  constructor(options: LmdbStoreOptions) {
    this.#dir = options.dir;
    this.#clock = options.clock;
    this.#commitSeconds = options.metrics.histogram("etcd_disk_backend_commit_duration_seconds");
    this.#logger = options.logger ?? silentLogger;
    const { checkRow } = options;
    this.#pages = new PageView(
      () => pagesOf(this.#environment, this.#generationDir, this.#view.transaction, tableNames),
      checkRow && ((table, key, row) => checkRow(this, table, key, row)),
    );
    mkdirSync(options.dir, { recursive: true });
    this.#generationDir = currentGeneration(options.dir);
    mkdirSync(this.#generationDir, { recursive: true, mode: 0o700 });
    this.#environment = openLmdbEnvironment(this.#generationDir, this.#logger);
    this.#writer = new LmdbWriter(this.#generationDir, this.#logger);
    this.#view = this.#newestView();
  }

  #newestView(): { readonly transaction: LmdbView } {
    const { root } = this.#environment;
    this.#pages.reset();
    root.resetReadTxn();
    return { transaction: root.useReadTransaction() };
  }

  get(table: TableName, key: ByteString): Uint8Array | undefined {
    const row = this.locate(table, key);
    if (row === undefined) return undefined;
    // Unlike the library's `getBinary`, this takes small values from Node's pool instead of allocating for each.
    const value = Buffer.allocUnsafe(row.length);
    row.bytes.copy(value, 0, row.at, row.at + row.length);
    return value;
  }

  locate(table: TableName, key: ByteString): RowSpan | undefined {
    let given: Buffer | undefined;
    try {
      given = this.#environment.tables[table].getBinaryFast(key, this.#view);
    } catch (cause) {
      // The library's error for a corrupt page does not always say so.
      this.#checkAbsent(table, key);
      throw cause;
    }
    if (given !== undefined) return spanOf(given);
    this.#checkAbsent(table, key);
    return undefined;
  }

  #checkAbsent(table: TableName, key: ByteString): void {
    if (this.cursor(table, key, `${key}\0`).skip()) throw new CorruptRecordError(table, key);
  }

  scan(table: TableName, from: ByteString, to: ByteString | undefined): IterableIterator<Row> {
    return scanRows(this, table, from, to);
  }

  cursor(table: TableName, from: ByteString, to: ByteString | undefined): PageCursor {
    return new PageCursor(this.#pages, table, from, to);
  }

  count(table: TableName, from: ByteString, to: ByteString | undefined, maxRows: number): RowCount {
    return this.cursor(table, from, to).count(maxRows);
  }

  async write(batch: Iterable<Uint8Array>, onVisible: () => void): Promise<void> {
    this.#checkWritable();
    this.#commitSeconds.observe(await this.#writer.write((spares) => this.#chunks(batch, spares), this.#spares));
    this.#spares = this.#spares.filter(({ byteLength }) => byteLength === chunkBytes);
    this.#showNewest();
    onVisible();
  }

  /** Splits a batch into chunks for the writer thread, reusing the buffers that it has returned. */
  async *#chunks(batch: Iterable<Uint8Array>, spares: ArrayBuffer[]): AsyncIterable<Chunk> {
    const createEncoder = (): BatchEncoder => new BatchEncoder(spares.pop() ?? new ArrayBuffer(chunkBytes));
    let encoder = createEncoder();
    let turnBytes = 0;
    for (const changes of batch) {
      if (!encoder.isEmpty && encoder.length + changes.length > chunkBytes) {
        yield encoder.finish();
        encoder = createEncoder();
      }
      encoder.append(changes);
      turnBytes += copyRowBytes + changes.length;
      if (turnBytes < copyTurnBytes) continue;
      turnBytes = 0;
      await nextTurn(this.#clock);
    }
    if (!encoder.isEmpty) yield encoder.finish();
  }

  async openDump(tables: readonly TableName[] = tableNames): Promise<TableDump> {
    const dumpId = ++this.#lastDumpId;
    const writer = this.#writer;
    const opened = await writer.read({ kind: "dump-open", dumpId, tables });
    assert(opened.kind === "opened", "unexpected response from the writer thread");
    let isClosed = false;
    const closed = Promise.withResolvers<void>();
    this.#dumps.add(closed.promise);
    return {
      pages: opened.pages,
      async *chunks() {
        const read = (isFirst: boolean, buffer: ArrayBuffer) => {
          const response = writer.read({ kind: "dump-next", dumpId, isFirst, buffer });
          // The caller may stop iterating before this is awaited.
          response.catch(() => undefined);
          return response;
        };
        // The worker fills one buffer while the caller uses the other.
        let spare = new ArrayBuffer(0);
        for (let next = read(true, new ArrayBuffer(0)); ;) {
          const response = await next;
          if (response.kind !== "chunk" || response.length === 0) return;
          next = read(false, spare);
          yield new Uint8Array(response.buffer, 0, response.length);
          spare = response.buffer;
        }
      },
      close: async () => {
        if (isClosed) return;
        isClosed = true;
        this.#dumps.delete(closed.promise);
        try {
          await writer.read({ kind: "dump-close", dumpId });
        } finally {
          closed.resolve();
        }
      },
    };
  }

  async stage(chunks: AsyncIterable<Uint8Array>): Promise<StagedRows> {
    const dir = stagingDirOf(this.#dir, ++this.#lastStagingId);
    await loadRows(dir, chunks, this.#logger);
    return {
      commit: async (onVisible) => {
        try {
          await this.#replaceGeneration((targetDir) => moveRows(dir, targetDir), onVisible);
        } finally {
          await removeStagingDir(dir);
        }
      },
    };
  }

  #checkWritable(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  defragment(signal?: AbortSignal): Promise<void> {
    // Both generations hold the same rows, so the switch is invisible to readers.
    return this.#replaceGeneration((targetDir) =>
      copyStore({ sourceDir: this.#generationDir, targetDir, logger: this.#logger, signal }),
    );
  }

  /**
   * Commits a new generation, switches to it and removes the old one.
   * @param write Puts a complete, fsynced store into the given directory.
   * @param onVisible Called synchronously when reads switch.
   */
  async #replaceGeneration(write: (dir: string) => Promise<void>, onVisible?: () => void): Promise<void> {
    this.#checkWritable();
    if (this.#isClosed) throw new StorageError("io", "failed to replace the store: it is closed");
    const old = {
      dir: this.#generationDir,
      environment: this.#environment,
      writer: this.#writer,
      view: this.#view,
    };
    let isCommitted = false;
    try {
      const dir = await createGeneration(this.#dir, write);
      isCommitted = true;
      this.#environment = openLmdbEnvironment(dir, this.#logger);
      this.#generationDir = dir;
    } catch (cause) {
      if (!isCommitted && cause instanceof StorageError && cause.code !== "io") throw cause;
      this.#failure = new StorageError("io", `${(cause as Error).message}; check the disk and restart the member`, {
        cause,
      });
      throw this.#failure;
    }
    this.#writer = new LmdbWriter(this.#generationDir, this.#logger);
    this.#view = this.#newestView();
    const dumps = [...this.#dumps];
    const retire = async (): Promise<void> => {
      // Let open dumps of the old generation finish first.
      await Promise.all(dumps);
      await old.writer.close();
      old.view.transaction.done();
      await closeLmdbEnvironment(old.environment);
      await rm(old.dir, { recursive: true, force: true });
    };
    const retiring = retire()
      .catch((error: unknown) => {
        this.#logger.log("warn", "failed to remove the previous store; the next start will retry", {
          path: old.dir,
          error: String(error),
        });
      })
      .finally(() => this.#retiring.delete(retiring));
    this.#retiring.add(retiring);
    onVisible?.();
    if (dumps.length === 0) await retiring;
  }

  /** Moves reads to the latest commit. Ending the old read transaction lets LMDB reuse its pages. */
  #showNewest(): void {
    const { transaction } = this.#view;
    this.#view = this.#newestView();
    transaction.done();
  }

  rowCount(table: TableName): number {
    return rowCountOf(this.#environment.tables[table]);
  }

  sizeBytes(): { readonly total: number; readonly inUse: number } {
    return sizeOf(this.#environment);
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#writer.close();
    await Promise.allSettled(this.#dumps.size === 0 ? this.#retiring : []);
    this.#pages.reset();
    this.#view.transaction.done();
    try {
      await closeLmdbEnvironment(this.#environment);
    } catch (cause) {
      throw toStorageError(cause, `failed to close the store in ${this.#dir}`);
    }
  }
}
