// An in-memory TableStore for tests and the simulator. A batch commits asynchronously and becomes visible and "durable"
// at the same moment, unless an injected fault fails it.

import { queueMicrotask } from "../../../lib/async/microtask.ts";
import { asBuffer, type ByteString } from "../../../lib/bytes/byte-string.ts";
import { OrderedMap } from "../../../lib/collections/ordered-map.ts";
import {
  type Row,
  type RowCount,
  type RowCursor,
  type RowSpan,
  type StagedRows,
  StorageError,
  type StorageErrorCode,
  type TableChange,
  type TableDump,
  type TableStore,
} from "./backend.ts";
import { BatchEncoder, decodeChanges } from "./batch-codec.ts";
import { BaseCursor, scanRows } from "./cursors.ts";
import { type TableName, tableNames } from "./tables.ts";

const dumpChunkRows = 500;

/** The contents of a store. Values are immutable and may be shared between images. */
export type MemoryImage = { readonly [T in TableName]: OrderedMap<Uint8Array> };

export interface MemoryStoreOptions {
  /** The initial contents, such as the image of a crashed store. Default: empty. */
  readonly image?: MemoryImage;
  /** Schedules a commit, which lets the simulator control its timing. Default: a microtask. */
  readonly schedule?: (commit: () => void) => void;
  /** Called before each commit. Returning an error code makes the commit fail. */
  readonly faults?: () => StorageErrorCode | undefined;
}

export function createMemoryImage(): MemoryImage {
  return Object.fromEntries(tableNames.map((name) => [name, new OrderedMap<Uint8Array>()])) as MemoryImage;
}

class MemoryCursor extends BaseCursor {
  readonly #rows: OrderedMap<Uint8Array>;
  readonly #keys: Iterator<ByteString>;

  constructor(rows: OrderedMap<Uint8Array>, from: ByteString, to: ByteString | undefined) {
    super();
    this.#rows = rows;
    this.#keys = rows.keys(from, to)[Symbol.iterator]();
  }

  next(): boolean {
    const { done, value: key } = this.#keys.next();
    if (done === true) return false;
    const bytes = asBuffer(this.#rows.get(key) as Uint8Array);
    return this.moveTo(key, { bytes, at: 0, length: bytes.length });
  }

  override value(): Uint8Array {
    return this.bytes;
  }

  close(): void {
    this.#keys.return?.();
  }
}

export class MemoryStore implements TableStore {
  /** The committed rows, which survive a simulated crash. */
  readonly image: MemoryImage;
  readonly #schedule: (commit: () => void) => void;
  readonly #faults: () => StorageErrorCode | undefined;
  #isClosed = false;

  constructor(options: MemoryStoreOptions = {}) {
    this.image = options.image ?? createMemoryImage();
    this.#schedule = options.schedule ?? queueMicrotask;
    this.#faults = options.faults ?? (() => undefined);
  }

  get(table: TableName, key: ByteString): Uint8Array | undefined {
    return this.image[table].get(key);
  }

  locate(table: TableName, key: ByteString): RowSpan | undefined {
    const value = this.image[table].get(key);
    if (value === undefined) return undefined;
    const bytes = Buffer.isBuffer(value) ? value : Buffer.from(value.buffer, value.byteOffset, value.length);
    return { bytes, at: 0, length: bytes.length };
  }

  scan(table: TableName, from: ByteString, to: ByteString | undefined): IterableIterator<Row> {
    return scanRows(this, table, from, to);
  }

  cursor(table: TableName, from: ByteString, to: ByteString | undefined): RowCursor {
    return new MemoryCursor(this.image[table], from, to);
  }

  count(table: TableName, from: ByteString, to: ByteString | undefined, maxRows: number): RowCount {
    let rows = 0;
    for (const key of this.image[table].keys(from, to)) {
      if (rows === maxRows) return { rows, next: key };
      rows++;
    }
    return { rows, next: undefined };
  }

  async write(batch: Iterable<Uint8Array>, onVisible: () => void): Promise<void> {
    const changes = [...batch].flatMap(decodeChanges);
    await new Promise<void>((resolve) => this.#schedule(resolve));
    if (this.#isClosed) throw new StorageError("io", "failed to write a batch: the store is closed");
    const fault = this.#faults();
    if (fault !== undefined) throw new StorageError(fault, `injected fault: ${fault}`);
    for (const { table, key, value } of changes) {
      if (value === undefined) this.image[table].delete(key);
      else this.image[table].set(key, value);
    }
    onVisible();
  }

  async openDump(tables: readonly TableName[] = tableNames): Promise<TableDump> {
    const rows: TableChange[] = [];
    for (const table of tables)
      for (const { key, value } of this.scan(table, "", undefined)) rows.push({ table, key, value });
    return {
      async *chunks() {
        for (let from = 0; from < rows.length; from += dumpChunkRows) {
          const encoder = new BatchEncoder();
          for (const row of rows.slice(from, from + dumpChunkRows)) encoder.add(row);
          const { buffer, length } = encoder.finish();
          yield new Uint8Array(buffer, 0, length);
        }
      },
      close: async () => undefined,
    };
  }

  async stage(chunks: AsyncIterable<Uint8Array>): Promise<StagedRows> {
    const loaded = createMemoryImage();
    for await (const chunk of chunks) {
      for (const { table, key, value } of decodeChanges(chunk)) if (value !== undefined) loaded[table].set(key, value);
    }
    return { commit: (onVisible) => this.replaceRows(loaded, onVisible) };
  }

  protected async replaceRows(loaded: MemoryImage, onVisible: () => void): Promise<void> {
    await new Promise<void>((resolve) => this.#schedule(resolve));
    if (this.#isClosed) throw new StorageError("io", "failed to load a snapshot: the store is closed");
    const fault = this.#faults();
    if (fault !== undefined) throw new StorageError(fault, `injected fault: ${fault}`);
    // Replace all tables synchronously, so that no read sees a mix of old and new rows.
    for (const name of tableNames) {
      for (const [key] of [...this.image[name].entries()]) this.image[name].delete(key);
      for (const [key, value] of loaded[name].entries()) this.image[name].set(key, value);
    }
    onVisible();
  }

  async defragment(): Promise<void> {
    await new Promise<void>((resolve) => this.#schedule(resolve));
  }

  rowCount(table: TableName): number {
    return this.image[table].size;
  }

  sizeBytes(): { readonly total: number; readonly inUse: number } {
    let total = 0;
    for (const name of tableNames)
      for (const [key, value] of this.image[name].entries()) total += key.length + value.length;
    return { total, inUse: total };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }
}
