// Implements Backend as a write buffer on top of a TableStore. Every commit of the engine takes milliseconds, so writes
// accumulate in memory and are flushed in large batches off the event loop. A key that changes many times between
// flushes is written once.
//
// Reads merge the store with in-memory layers: `active` receives writes, and `sealed` is immutable while it is being
// flushed. A layer is dropped only once its rows are visible in the store.

import { assert, InvariantError } from "../../../lib/assert.ts";
import { type ByteString, compareKeys } from "../../../lib/bytes/byte-string.ts";
import { putBytes } from "../../../lib/bytes/wire-put.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import type { TableChange, TableDump } from "./backend.ts";
import {
  type Backend,
  type Row,
  type RowCount,
  type RowCursor,
  type RowSpace,
  type RowSpan,
  StorageError,
  type TableStore,
  type WaitForCommandBoundary,
} from "./backend.ts";
import { BatchEncoder, decodeChanges, isWellFormedDump } from "./batch-codec.ts";
import { MergeCursor, SkippingCursor, scanRows } from "./cursors.ts";
import { DeletedRanges } from "./deleted-ranges.ts";
import { type MemoryMeter, Memtable } from "./memtable.ts";
import { type TableName, tableNames } from "./tables.ts";

/** Maximum rows to examine, in the store or in memory, when checking whether a run of deletes left a range empty. */
const maxEmptyCheckRows = 1024;

const mergeRowsPerTurn = 1000;

class Layer implements MemoryMeter {
  bytes = 0;
  readonly tables = Object.fromEntries(tableNames.map((name, number) => [name, new Memtable(number, this)])) as {
    readonly [T in TableName]: Memtable;
  };
  readonly #all = Object.values(this.tables);

  get isEmpty(): boolean {
    return this.#all.every(({ size }) => size === 0);
  }

  /** Applies the changes of a newer layer, one row per step. An insert followed by a delete cancels out. */
  *absorb(above: Layer): Iterable<void> {
    for (const name of tableNames) {
      const [rows, newer] = [this.tables[name], above.tables[name]];
      rows.rowsAdded += newer.rowsAdded;
      for (const walk = newer.walk("", undefined); walk.key !== undefined; walk.next()) {
        const { key } = walk;
        const value = newer.valueOf(walk.row);
        const row = rows.find(key);
        if (row !== -1 && value === undefined && rows.isNew(row)) rows.delete(key);
        else {
          const space =
            row === -1 ? rows.add(key, value?.length, newer.isNew(walk.row)) : rows.change(row, key, value?.length);
          if (value !== undefined) fill(space, value);
        }
        yield;
      }
    }
  }

  /** Yields all changes in key order, which is the fastest insertion order for a B-tree. */
  *batch(): Iterable<Uint8Array> {
    for (const table of this.#all) yield* table.batch();
  }
}

export class BufferedBackend implements Backend {
  readonly #store: TableStore;
  #active = new Layer();
  /**
   * A layer between `active` and `sealed`. It exists only while it is merged into a sealed layer whose flush ran out of
   * space.
   */
  #merging: Layer | undefined;
  #sealed: Layer | undefined;
  readonly #yieldToEventLoop: () => Promise<void>;
  readonly #deletedRanges = Object.fromEntries(tableNames.map((name) => [name, new DeletedRanges()])) as {
    readonly [T in TableName]: DeletedRanges;
  };
  #working: Promise<unknown> | undefined;
  #isClosed = false;

  /** @param clock Lets long work yield to the event loop. Without it, that work blocks. */
  constructor(store: TableStore, clock?: Pick<Clock, "nextTurn">) {
    this.#store = store;
    this.#yieldToEventLoop = async () => clock && nextTurn(clock);
  }

  get bufferedBytes(): number {
    return this.#active.bytes;
  }

  get(table: TableName, key: ByteString): Uint8Array | undefined {
    const rows = this.#memtableWith(table, key);
    return rows === undefined ? this.#store.get(table, key) : rows.valueOf(rows.find(key));
  }

  locate(table: TableName, key: ByteString): RowSpan | undefined {
    const rows = this.#memtableWith(table, key);
    return rows === undefined ? this.#store.locate(table, key) : rows.locate(rows.find(key));
  }

  /** Returns the newest memtable that has a row or a tombstone for `key`. */
  #memtableWith(table: TableName, key: ByteString): Memtable | undefined {
    const within = (layer: Layer | undefined): Memtable | undefined =>
      layer !== undefined && layer.tables[table].find(key) !== -1 ? layer.tables[table] : undefined;
    return within(this.#active) ?? within(this.#merging) ?? within(this.#sealed);
  }

  insert(table: TableName, key: ByteString, value: Uint8Array): void {
    fill(this.insertSpace(table, key, value.length), value);
  }

  insertSpace(table: TableName, key: ByteString, valueBytes: number): RowSpace {
    const rows = this.#active.tables[table];
    const row = rows.find(key);
    rows.rowsAdded++;
    this.#deletedRanges[table].add(key);
    if (row === -1) return rows.add(key, valueBytes, true);
    if (rows.hasValue(row)) throw new InvariantError(`cannot insert into table ${table}: the row already exists`);
    return rows.change(row, key, valueBytes);
  }

  replace(table: TableName, key: ByteString, value: Uint8Array): void {
    fill(this.replaceSpace(table, key, value.length), value);
  }

  replaceSpace(table: TableName, key: ByteString, valueBytes: number): RowSpace {
    const rows = this.#active.tables[table];
    const row = rows.find(key);
    if (row === -1) return rows.add(key, valueBytes, false);
    if (!rows.hasValue(row)) throw new InvariantError(`cannot replace in table ${table}: the row does not exist`);
    return rows.change(row, key, valueBytes);
  }

  set(table: TableName, key: ByteString, value: Uint8Array): void {
    const rows = this.#active.tables[table];
    const row = rows.find(key);
    this.#deletedRanges[table].add(key);
    fill(row === -1 ? rows.add(key, value.length, false) : rows.change(row, key, value.length), value);
  }

  remove(table: TableName, key: ByteString): void {
    const rows = this.#active.tables[table];
    const row = rows.find(key);
    rows.rowsAdded--;
    if (row === -1) rows.add(key, undefined, false);
    else {
      assert(rows.hasValue(row), () => `cannot remove from table ${table}: the row does not exist`);
      // A row that exists only in this layer needs no tombstone.
      if (rows.isNew(row)) rows.delete(key);
      else rows.change(row, key, undefined);
    }
    const runFrom = this.#deletedRanges[table].remove(key);
    // The check relies on row counts, which are not valid for a table that is written with `set`.
    if (runFrom !== undefined && table !== "meta") this.#recordIfEmpty(table, runFrom, `${key}\0`);
  }

  /**
   * Records [from, to) as deleted if it is empty. The check is bounded, because the range may contain many tombstones.
   */
  #recordIfEmpty(table: TableName, from: ByteString, to: ByteString): void {
    const below = this.#store.count(table, from, to, maxEmptyCheckRows);
    let { rows } = below;
    let visited = 0;
    for (const layerRows of this.#layersWith(table, from, to)) {
      for (const walk = layerRows.walk(from, to); walk.row !== -1; walk.next()) {
        if (++visited > maxEmptyCheckRows) return;
        rows += rowsAddedBy(layerRows, walk.row);
      }
    }
    if (below.next === undefined && rows === 0) this.#deletedRanges[table].note(from, to);
  }

  scan(table: TableName, from: ByteString, to: ByteString | undefined): IterableIterator<Row> {
    return scanRows(this, table, from, to);
  }

  cursor(
    table: TableName,
    from: ByteString,
    to: ByteString | undefined,
    maxTombstones = Number.POSITIVE_INFINITY,
  ): RowCursor {
    const ranges = this.#deletedRanges[table];
    if (ranges.hasNone) return this.#mergedCursor(table, from, to, maxTombstones);
    return new SkippingCursor(ranges, from, to, (start, end) => this.#mergedCursor(table, start, end, maxTombstones));
  }

  #mergedCursor(table: TableName, from: ByteString, to: ByteString | undefined, maxTombstones: number): RowCursor {
    const layers = this.#layersWith(table, from, to).map((rows) => rows.walk(from, to));
    const stored = this.#store.cursor(table, from, to);
    if (layers.length === 0) return stored;
    return new MergeCursor(layers, stored, maxTombstones, (last, next) => {
      this.#deletedRanges[table].note(last === undefined ? from : `${last}\0`, next ?? to);
    });
  }

  first(table: TableName, from: ByteString, to: ByteString | undefined): Row | undefined {
    for (const row of this.scan(table, from, to)) return row;
    return undefined;
  }

  count(table: TableName, from: ByteString, to: ByteString | undefined, maxRows: number): RowCount {
    assert(Number.isInteger(maxRows), () => `invalid row limit: expected an integer, got ${maxRows}`);
    const below = this.#store.count(table, from, to, maxRows);
    const countedTo = below.next ?? to;
    let rows = below.rows;
    for (const layerRows of this.#layersWith(table, from, countedTo)) {
      for (const walk = layerRows.walk(from, countedTo); walk.row !== -1; walk.next())
        rows += rowsAddedBy(layerRows, walk.row);
    }
    return { rows, next: below.next };
  }

  /** Returns the memtables that have changes in [from, to), newest first. */
  #layersWith(table: TableName, from: ByteString, to: ByteString | undefined): Memtable[] {
    const found: Memtable[] = [];
    for (const layer of [this.#active, this.#merging, this.#sealed]) {
      const rows = layer?.tables[table];
      if (rows?.hasAny(from, to) === true) found.push(rows);
    }
    return found;
  }

  flush(onSeal: () => void, waitForBoundary?: WaitForCommandBoundary): Promise<void> {
    return this.#enqueue(() => this.#flushNow(onSeal, waitForBoundary));
  }

  dump(
    onSeal: () => void,
    waitForBoundary?: WaitForCommandBoundary,
    tables: readonly TableName[] = tableNames,
  ): Promise<TableDump> {
    return this.#enqueue(async () => {
      try {
        await this.#flushNow(onSeal, waitForBoundary);
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        return this.#dumpUnflushed(onSeal, waitForBoundary, tables);
      }
      return this.#store.openDump(tables);
    });
  }

  async #dumpUnflushed(
    onSeal: () => void,
    waitForBoundary: WaitForCommandBoundary | undefined,
    tables: readonly TableName[],
  ): Promise<TableDump> {
    for (let command = waitForBoundary?.(); command !== undefined; command = waitForBoundary?.()) await command;
    onSeal();
    // The bytes of a buffered row are immutable, so views of them form a stable snapshot of the layer.
    const layers = [this.#sealed, this.#active].map((layer) =>
      tables.flatMap((table) => [...(layer?.tables[table].batch() ?? [])]),
    );
    const stored = await this.#store.openDump(tables);
    return layers.reduce((below, changes) => overlayDump(below, tables, changes), stored);
  }

  async load(chunks: AsyncIterable<Uint8Array>, onLoaded: () => void): Promise<void> {
    const staged = await this.#store.stage(wellFormed(chunks));
    const onVisible = (): void => {
      this.#active = new Layer();
      this.#sealed = undefined;
      for (const ranges of Object.values(this.#deletedRanges)) ranges.clear();
      onLoaded();
    };
    return this.#enqueue(() => staged.commit(onVisible));
  }

  /** Serializes operations on the store in call order. */
  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    const earlier = this.#working;
    const working = (async () => {
      // The earlier operation's caller receives its error, and the next flush retries any unwritten rows.
      await earlier?.catch(() => undefined);
      return work();
    })();
    this.#working = working;
    return working;
  }

  async #flushNow(onSeal: () => void, waitForBoundary?: WaitForCommandBoundary): Promise<void> {
    await this.#writeSealed().catch((error: unknown) => {
      // If the sealed batch does not fit, it may still fit after merging with a compaction that removes its rows.
      if (!isNoSpace(error) || !this.#active.tables.events.hasRemovals) throw error;
    });
    for (let wait = waitForBoundary?.(); wait !== undefined; wait = waitForBoundary?.()) await wait;
    onSeal();
    if (this.#active.isEmpty && this.#sealed === undefined) return;
    const newer = this.#active;
    this.#active = new Layer();
    if (this.#sealed === undefined) this.#sealed = newer;
    else await this.#merge(this.#sealed, newer);
    await this.#writeSealed();
  }

  /** Merges a newer layer into the sealed one. Reads consult both until the merge is complete. */
  async #merge(older: Layer, newer: Layer): Promise<void> {
    this.#merging = newer;
    const merged = new Layer();
    let rows = 0;
    for (const layer of [older, newer]) {
      for (const _ of merged.absorb(layer)) if (++rows % mergeRowsPerTurn === 0) await this.#yieldToEventLoop();
    }
    this.#merging = undefined;
    this.#sealed = merged;
  }

  async #writeSealed(): Promise<void> {
    // Fail instead of resolving, which would report unwritten rows as durable.
    if (this.#isClosed) throw new StorageError("io", "failed to flush the store: it is closed");
    if (this.#sealed === undefined) return;
    await this.#store.write(this.#sealed.batch(), () => {
      this.#sealed = undefined;
      for (const table of tableNames) if (!this.#active.tables[table].hasRemovals) this.#deletedRanges[table].clear();
    });
  }

  /** The flusher uses this to apply backpressure when the disk is slow or full. */
  get memoryBytes(): number {
    return this.#active.bytes + (this.#merging?.bytes ?? 0) + (this.#sealed?.bytes ?? 0);
  }

  defragment(signal?: AbortSignal): Promise<void> {
    return this.#enqueue(() => this.#store.defragment(signal));
  }

  rowCount(table: TableName): number {
    let rows = this.#store.rowCount(table);
    for (const layer of [this.#active, this.#merging, this.#sealed]) rows += layer?.tables[table].rowsAdded ?? 0;
    return rows;
  }

  sizeBytes(): { readonly total: number; readonly inUse: number } {
    return this.#store.sizeBytes();
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    // Only wait for the pending operation; its caller receives any error.
    await this.#working?.catch(() => undefined);
    await this.#store.close();
  }
}

async function* wellFormed(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  for await (const chunk of chunks) {
    if (!isWellFormedDump(chunk)) throw new StorageError("corrupt", "failed to load a snapshot: a row is malformed");
    yield chunk;
  }
}

const isNoSpace = (error: unknown): boolean => error instanceof StorageError && error.code === "no-space";

/** Returns the effect of a memtable row on the table's row count: 1, 0 or -1. */
function rowsAddedBy(rows: Memtable, row: number): number {
  if (!rows.hasValue(row)) return -1;
  return rows.isNew(row) ? 1 : 0;
}

function fill({ bytes, at }: RowSpace, value: Uint8Array): void {
  putBytes(bytes, at, value);
}

// A dump of the store together with buffered rows that could not be flushed, so that a backup works on a full disk.

const chunkBytes = 512 * 1024;

/**
 * @param tables The tables of `base`, in its order.
 * @param changes Changes in batch format, ordered by table like `base` and then by key. They must not be modified
 *   later.
 */
function overlayDump(base: TableDump, tables: readonly TableName[], changes: readonly Uint8Array[]): TableDump {
  const compare = (a: TableChange, b: TableChange): number =>
    a.table === b.table ? compareKeys(a.key, b.key) : tables.indexOf(a.table) - tables.indexOf(b.table);
  return {
    async *chunks() {
      const overlay = changesIn(changes);
      let next = overlay.next().value;
      let encoder = new BatchEncoder();
      /** Emits the overlay up to and including `row`, then `row` unless the overlay replaces it. */
      function* advanceTo(row: TableChange | undefined): Generator<Uint8Array> {
        for (let isDone = false; !isDone;) {
          const order = next === undefined ? 1 : row === undefined ? -1 : compare(next, row);
          const newest = order <= 0 ? next : row;
          if (newest?.value !== undefined) encoder.add(newest);
          if (order <= 0) next = overlay.next().value;
          isDone = order >= 0;
          if (encoder.length < (newest === undefined ? 1 : chunkBytes)) continue;
          const { buffer, length } = encoder.finish();
          yield new Uint8Array(buffer, 0, length);
          encoder = new BatchEncoder(buffer);
        }
      }
      for await (const chunk of base.chunks()) {
        for (const row of changesIn([chunk])) for (const full of advanceTo(row)) yield full;
      }
      yield* advanceTo(undefined);
    },
    close: () => base.close(),
  };
}

function* changesIn(chunks: readonly Uint8Array[]): Generator<TableChange, undefined> {
  for (const chunk of chunks) yield* decodeChanges(chunk);
}
