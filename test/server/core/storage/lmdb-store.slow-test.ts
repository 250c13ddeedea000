// Tests LmdbStore directly, with multi-chunk batches and concurrent reads.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { writeByteString } from "../../../../lib/bytes/byte-string.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import type { TableChange } from "../../../../server/core/storage/backend.ts";
import { BatchEncoder, changeHeadBytes } from "../../../../server/core/storage/batch-codec.ts";
import { LmdbStore } from "../../../../server/core/storage/lmdb-store.ts";
import { encodeChanges } from "./stores.ts";

function openStore(t: TestContext, clock: Clock = systemClock): LmdbStore {
  const dir = mkdtempSync(join(tmpdir(), "quorate-store-"));
  const store = new LmdbStore({ dir, clock, metrics: noMetrics });
  t.after(async () => {
    await store.close();
    rmSync(dir, { recursive: true, force: true });
  });
  return store;
}

const mebibyte = 1024 * 1024;

function write(store: LmdbStore, changes: Iterable<TableChange>, onVisible: () => void): Promise<void> {
  return store.write(encodeChanges(changes), onVisible);
}

/** Generates rows that share one value buffer, so that they use almost no memory. */
function* rowsOf(count: number, value: Uint8Array): Iterable<TableChange> {
  for (let i = 0; i < count; i++) yield { table: "events", key: `row ${String(i).padStart(6, "0")}`, value };
}

/** Encodes equally sized changes one at a time into a single reused buffer. */
function* inOnePlace(changes: Iterable<TableChange>): Iterable<Uint8Array> {
  let place: Uint8Array | undefined;
  for (const change of changes) {
    place ??= [...encodeChanges([change])][0]!;
    writeByteString(place, change.key, changeHeadBytes);
    yield place;
  }
}

test("a large batch is written completely with the memory of a few chunks", async (t) => {
  const memoryNow = (): number => process.memoryUsage().arrayBuffers;
  let peak = 0;
  const store = openStore(t, {
    ...systemClock,
    nextTurn(callback) {
      peak = Math.max(peak, memoryNow());
      systemClock.nextTurn(callback);
    },
  });
  const value = Buffer.alloc(4096, 7);
  const rows = 16 * 1024;
  const before = memoryNow();
  await store.write(inOnePlace(rowsOf(rows, value)), () => undefined);
  t.diagnostic(`64 MiB in one batch took ${Math.round((peak - before) / 1024)} KiB beside it`);
  assert(peak - before < 16 * mebibyte, `${peak - before} bytes`);
  assert.equal(store.count("events", "", undefined, 1e9).rows, rows);
  for (const { value: found } of store.scan("events", "row 001", "row 0011")) assert(value.equals(found));
});

test("rows of any size fit a batch", async (t) => {
  const store = openStore(t);
  const sizes = [0, 1, mebibyte - 20, mebibyte - 8, mebibyte, mebibyte + 1, 3 * mebibyte, 5, 0];
  const rows = sizes.map((size, i): TableChange => ({ table: "history", key: `k${i}`, value: Buffer.alloc(size, i) }));
  await write(store, rows, () => undefined);
  for (const { key, value } of rows)
    assert(value !== undefined && Buffer.compare(store.get("history", key)!, value) === 0);
});

test("a batch becomes visible atomically", async (t) => {
  const store = openStore(t);
  await write(store, [{ table: "events", key: "row 000001", value: Buffer.from("old") }], () => undefined);
  const countNow = (): number => store.count("events", "", undefined, 1e9).rows;
  let isVisible = false;
  const seen = new Set<number>();
  const writing = write(store, rowsOf(4000, Buffer.alloc(4096)), () => {
    isVisible = true;
  });
  while (!isVisible) {
    seen.add(countNow());
    await new Promise<void>((resolve) => setImmediate(resolve));
  }
  await writing;
  assert.deepEqual([...seen], [1]);
  assert.equal(countNow(), 4000);
});

test("a dump does not include a batch that is written while it is read", async (t) => {
  const store = openStore(t);
  await write(store, rowsOf(2000, Buffer.alloc(2000, 1)), () => undefined);
  const dump = await store.openDump();
  const marked = Buffer.alloc(2000, 2);
  const writing = write(
    store,
    (function* () {
      yield* rowsOf(4000, marked);
      yield { table: "current", key: "later", value: marked };
    })(),
    () => undefined,
  );
  const chunks: Uint8Array[] = [];
  for await (const chunk of dump.chunks()) chunks.push(Uint8Array.from(chunk));
  await dump.close();
  await writing;
  assert(chunks.length > 2, "the dump took several requests");
  const expected = new BatchEncoder();
  for (const row of rowsOf(2000, Buffer.alloc(2000, 1))) expected.add(row);
  const { buffer, length } = expected.finish();
  assert(Buffer.concat(chunks).equals(Buffer.from(buffer, 0, length)));
});

test("a failed batch leaves the store unchanged, and the next one succeeds", async (t) => {
  const store = openStore(t);
  await write(store, rowsOf(10, Buffer.from("first")), () => undefined);
  const broken = (function* (): Iterable<TableChange> {
    yield* rowsOf(2000, Buffer.alloc(4096));
    throw new Error("no more rows");
  })();
  await assert.rejects(
    write(store, broken, () => assert.fail("nothing was written")),
    /no more rows/,
  );
  assert.equal(store.count("events", "", undefined, 1e9).rows, 10);
  // LMDB rejects this oversized key, which fails the batch on the writer thread.
  const rejected: TableChange = { table: "events", key: "k".repeat(3000), value: Buffer.from("x") };
  await assert.rejects(
    write(store, [...rowsOf(100, Buffer.alloc(10)), rejected], () => assert.fail("nothing was written")),
    { name: "StorageError", code: "io" },
  );
  assert.equal(store.count("events", "", undefined, 1e9).rows, 10);
  await write(store, rowsOf(20, Buffer.from("second")), () => undefined);
  assert.equal(store.count("events", "", undefined, 1e9).rows, 20);
});

test("rows written in key order fill their pages", async (t) => {
  const store = openStore(t);
  const rows = [...rowsOf(900, Buffer.alloc(1100, 7))];
  for (let from = 0; from < rows.length; from += 300) await write(store, rows.slice(from, from + 300), () => undefined);
  // Three rows fit in 4 KiB. Without appends, a page holds two.
  const bytesPerRow = store.sizeBytes().inUse / rows.length;
  assert(bytesPerRow < 1500, `${bytesPerRow} bytes per row`);
});

test("a put that cannot be appended is still written", async (t) => {
  const store = openStore(t);
  const put = (key: string, value: string): TableChange => ({ table: "events", key, value: Buffer.from(value) });
  const batches = [
    [put("b", "old"), put("d", "old")],
    [put("d", "replaced"), put("e", "")],
    [put("f", "appended"), put("a", "first"), put("c", "between"), put("g", "last")],
  ];
  for (const batch of batches) await write(store, batch, () => undefined);
  assert.deepEqual(
    [...store.scan("events", "", undefined)].map(({ key, value }) => `${key}=${Buffer.from(value)}`),
    ["a=first", "b=old", "c=between", "d=replaced", "e=", "f=appended", "g=last"],
  );
});

test("consecutive keys inside a table fill most of their pages", async (t) => {
  const store = openStore(t);
  const value = Buffer.alloc(40);
  await write(store, [{ table: "events", key: "z", value }], () => undefined);
  await write(store, rowsOf(10_000, value), () => undefined);
  // A row takes 60 bytes, and twice that in half-empty pages.
  const bytesPerRow = store.sizeBytes().inUse / 10_000;
  assert(bytesPerRow < 90, `${bytesPerRow} bytes per row`);
  assert.equal(store.rowCount("events"), 10_001);
});

test("a small flush reuses the buffer of the previous one", async (t) => {
  const store = openStore(t);
  const batch = [...encodeChanges(rowsOf(1, Buffer.from("v")))];
  await store.write(batch, () => undefined);
  const { mock } = t.mock.method(globalThis, "ArrayBuffer");
  await store.write(batch, () => undefined);
  assert.equal(mock.callCount(), 0);
});
