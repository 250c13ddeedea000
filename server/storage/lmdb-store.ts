// TableStore on LMDB. Reads run here, on the event loop; batches are committed by a thread of their own, because an
// LMDB commit writes every touched page and takes milliseconds. The thread starts with the first batch.

import { mkdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import type { ByteString } from "../lib/byte-string.ts";
import type { Clock } from "../lib/clock.ts";
import { createDeferred } from "../lib/deferred.ts";
import { type Logger, silentLogger } from "../lib/logger.ts";
import type { Histogram, Metrics } from "../lib/metrics.ts";
import { type Row, type RowCount, type RowSpan, StorageError, type TableDump, type TableStore } from "./backend.ts";
import { BatchEncoder } from "./batch-codec.ts";
import { createGeneration, currentGeneration } from "./generations.ts";
import { copyStore } from "./lmdb-copy.ts";
import {
  closeLmdbEnvironment,
  type LmdbEnvironment,
  type LmdbView,
  openLmdbEnvironment,
  rowCountOf,
  sizeOf,
  toStorageError,
} from "./lmdb-environment.ts";
import { type Chunk, LmdbWriter } from "./lmdb-writer.ts";
import { type TableName, tableNames } from "./tables.ts";

// Copying a batch is cut into turns of the event loop of about this size: some hundred microseconds each. A row takes as
// long as this many bytes, however small it is.
const copyTurnBytes = 256 * 1024;
const copyRowBytes = 128;
/** A batch goes to the thread in chunks of this size, of which two exist at a time. A larger row is a larger chunk. */
const chunkBytes = 1024 * 1024;
/** LMDB counts in 32 bits. */
const rowsPerCountMax = 0xffff_ffff;

export interface LmdbStoreOptions {
  /** Created when it does not exist. */
  readonly dir: string;
  readonly clock: Clock;
  readonly metrics: Metrics;
  /** Default: nothing is logged. */
  readonly logger?: Logger;
}

export class LmdbStore implements TableStore {
  readonly #dir: string;
  /** The directory of the current generation. */
  #generationDir: string;
  readonly #clock: Clock;
  readonly #commitSeconds: Histogram;
  #environment: LmdbEnvironment;
  #writer: LmdbWriter;
  /** Dumps that are open, and stores that wait for them to be closed. */
  readonly #dumps = new Set<Promise<void>>();
  readonly #retiring = new Set<Promise<void>>();
  /**
   * What reads see. Left to itself the library moves to the newest commit with each turn of the event loop; here the
   * move comes at a moment of our own, since a layer of buffered rows goes with it.
   */
  #view: { readonly transaction: LmdbView };
  /** Where the library puts what it looked up, as it gives it and as an ordinary buffer. */
  #lookedUp: { readonly given: Buffer; readonly bytes: Buffer } | undefined;
  #lastDumpId = 0;
  #isClosed = false;
  readonly #logger: Logger;
  /** Set when the open generation may no longer be the one that a restart finds. Every later write fails with it. */
  #failure: StorageError | undefined;

  /** @throws StorageError */
  constructor(options: LmdbStoreOptions) {
    this.#dir = options.dir;
    this.#clock = options.clock;
    this.#commitSeconds = options.metrics.histogram("etcd_disk_backend_commit_duration_seconds");
    this.#logger = options.logger ?? silentLogger;
    mkdirSync(options.dir, { recursive: true });
    this.#generationDir = currentGeneration(options.dir);
    mkdirSync(this.#generationDir, { recursive: true, mode: 0o700 });
    this.#environment = openLmdbEnvironment(this.#generationDir);
    this.#writer = new LmdbWriter(this.#generationDir);
    this.#view = this.#newestView();
  }

  #newestView(): { readonly transaction: LmdbView } {
    const { root } = this.#environment;
    root.resetReadTxn();
    return { transaction: root.useReadTransaction() };
  }

  get(table: TableName, key: ByteString): Uint8Array | undefined {
    return this.#environment.tables[table].getBinary(key, this.#view);
  }

  locate(table: TableName, key: ByteString): RowSpan | undefined {
    const given = this.#environment.tables[table].getBinaryFast(key, this.#view);
    if (given === undefined) return undefined;
    if (this.#lookedUp?.given !== given) {
      // It keeps the value's length in a property of the buffer, which the engine's own functions do not heed.
      this.#lookedUp = { given, bytes: Buffer.from(given.buffer, given.byteOffset, given.byteLength) };
    }
    return { bytes: this.#lookedUp.bytes, at: 0, length: given.length };
  }

  *scan(table: TableName, from: ByteString, to: ByteString | undefined): IterableIterator<Row> {
    yield* this.#environment.tables[table].getRange(this.#rangeOf(from, to)) as Iterable<Row>;
  }

  first(table: TableName, from: ByteString, to: ByteString | undefined): Row | undefined {
    const range = { ...this.#rangeOf(from, to), limit: 1 };
    for (const row of this.#environment.tables[table].getRange(range)) return row;
    return undefined;
  }

  count(table: TableName, from: ByteString, to: ByteString | undefined, rowsMax: number): RowCount {
    const database = this.#environment.tables[table];
    const range = this.#rangeOf(from, to);
    const offset = Math.min(rowsMax, rowsPerCountMax);
    // LMDB steps over rows natively: the row after `rowsMax` others tells that there are that many.
    for (const next of database.getKeys({ ...range, offset, limit: 1 })) return { rows: offset, next };
    return { rows: database.getCount(range), next: undefined };
  }

  #rangeOf(from: ByteString, to: ByteString | undefined): { start: string; end?: string; transaction: LmdbView } {
    const { transaction } = this.#view;
    return to === undefined ? { start: from, transaction } : { start: from, end: to, transaction };
  }

  async write(batch: Iterable<Uint8Array>, onVisible: () => void): Promise<void> {
    this.#checkWritable();
    this.#commitSeconds.observe(await this.#writer.write(false, (spares) => this.#chunks(batch, spares)));
    this.#showNewest();
    onVisible();
  }

  /** The batch as chunks for the thread, in buffers that came back from it where there are some. */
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
      await new Promise<void>((resolve) => this.#clock.nextTurn(resolve));
    }
    if (!encoder.isEmpty) yield encoder.finish();
  }

  async openDump(tables: readonly TableName[] = tableNames): Promise<TableDump> {
    const dumpId = ++this.#lastDumpId;
    const writer = this.#writer;
    await writer.read({ kind: "dump-open", dumpId, tables });
    let isClosed = false;
    const closed = createDeferred<void>();
    this.#dumps.add(closed.promise);
    return {
      async *chunks() {
        let buffer = new ArrayBuffer(0);
        for (let isFirst = true; ; isFirst = false) {
          const response = await writer.read({ kind: "dump-next", dumpId, isFirst, buffer });
          if (response.kind !== "chunk" || response.length === 0) return;
          yield new Uint8Array(response.buffer, 0, response.length);
          buffer = response.buffer;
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

  async load(chunks: AsyncIterable<Uint8Array>, onVisible: () => void): Promise<void> {
    this.#checkWritable();
    await this.#writer.write(true, (spares) => copiesOf(chunks, spares));
    this.#showNewest();
    onVisible();
  }

  #checkWritable(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  async defragment(signal?: AbortSignal): Promise<void> {
    this.#checkWritable();
    const old = {
      dir: this.#generationDir,
      environment: this.#environment,
      writer: this.#writer,
      view: this.#view,
    };
    let isCommitted = false;
    try {
      this.#generationDir = await createGeneration(this.#dir, (targetDir) =>
        copyStore({ sourceDir: old.dir, targetDir, isLegacy: false, logger: this.#logger, signal }),
      );
      isCommitted = true;
      // Both generations hold the same rows, so the switch is invisible to readers.
      this.#environment = openLmdbEnvironment(this.#generationDir);
    } catch (cause) {
      if (!isCommitted && cause instanceof StorageError && cause.code !== "io") throw cause;
      this.#failure = new StorageError("io", `${(cause as Error).message}; check the disk and restart the member`, {
        cause,
      });
      throw this.#failure;
    }
    this.#writer = new LmdbWriter(this.#generationDir);
    this.#view = this.#newestView();
    this.#lookedUp = undefined;
    const dumps = [...this.#dumps];
    const retire = async (): Promise<void> => {
      // Whoever reads the old one in bulk reads it to the end.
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
    if (dumps.length === 0) await retiring;
  }

  /** Lets reads see what was committed since. The old view goes, and with it the pages that only it still needed. */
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
    this.#view.transaction.done();
    try {
      await closeLmdbEnvironment(this.#environment);
    } catch (cause) {
      throw toStorageError(cause, `cannot close the store in ${this.#dir}`);
    }
  }
}

/** What is handed over to the thread is lost to its owner, so it must be a copy. */
async function* copiesOf(chunks: AsyncIterable<Uint8Array>, spares: ArrayBuffer[]): AsyncIterable<Chunk> {
  for await (const chunk of chunks) {
    const { length } = chunk;
    let buffer = spares.pop();
    if (buffer === undefined || buffer.byteLength < length) buffer = new ArrayBuffer(Math.max(length, chunkBytes));
    new Uint8Array(buffer).set(chunk);
    yield { buffer, length };
  }
}
