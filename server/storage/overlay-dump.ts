// A dump of the store together with buffered rows that could not be flushed, so that a backup works on a full disk.
import { type ByteString, byteStringFrom } from "../lib/byte-string.ts";
import type { TableChange, TableDump } from "./backend.ts";
import { BatchEncoder, decodeBatch } from "./batch-codec.ts";
import { type TableName, tableNames } from "./tables.ts";

const chunkBytes = 512 * 1024;

/**
 * @param tables The tables of `base`, in its order.
 * @param changes Changes in batch format, ordered by table like `base` and then by key. They must not be modified
 *   later.
 */
export function overlayDump(base: TableDump, tables: readonly TableName[], changes: readonly Uint8Array[]): TableDump {
  const compare = (a: TableChange, b: TableChange): number =>
    a.table === b.table ? compareKeys(a.key, b.key) : tables.indexOf(a.table) - tables.indexOf(b.table);
  return {
    async *chunks() {
      const overlay = changesIn(changes);
      let next = overlay.next().value;
      let encoder = new BatchEncoder();
      /** Emits the overlay up to and including `row`, then `row` unless the overlay replaces it. */
      function* advanceTo(row: TableChange | undefined): Generator<Uint8Array> {
        for (let isDone = false; !isDone; ) {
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

const compareKeys = (a: ByteString, b: ByteString): number => (a === b ? 0 : a < b ? -1 : 1);

function* changesIn(chunks: readonly Uint8Array[]): Generator<TableChange, undefined> {
  for (const chunk of chunks) {
    const changes: TableChange[] = [];
    decodeBatch(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length), (tableNumber, key, value) => {
      changes.push({ table: tableNames[tableNumber] as TableName, key: byteStringFrom(key), value });
    });
    yield* changes;
  }
}
