// Dumps read LMDB's pages themselves, and loads write a new generation. Both are checked against cursors.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Worker } from "node:worker_threads";
import { noMetrics } from "../../../../lib/metrics.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import type { TableChange, TableDump, TableReader } from "../../../../server/core/storage/backend.ts";
import { decodeChanges } from "../../../../server/core/storage/batch-codec.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { removeObsoleteGenerations } from "../../../../server/core/storage/generations.ts";
import { LmdbStore } from "../../../../server/core/storage/lmdb-store.ts";
import { maxTableKeyBytes, tableNames } from "../../../../server/core/storage/tables.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { encodeChanges } from "./stores.ts";

const nothing = (): void => undefined;

function open(t: TestContext, dir = tempDir(t)) {
  const backend = new BufferedBackend(new LmdbStore({ dir, clock: systemClock, metrics: noMetrics }));
  t.after(() => backend.close());
  return { backend, dir };
}

const rowsOf = (reader: TableReader): TableChange[] =>
  tableNames.flatMap((table) =>
    [...reader.scan(table, "", undefined)].map(({ key, value }) => ({ table, key, value: Buffer.from(value) })),
  );

async function readAll(dump: TableDump): Promise<TableChange[]> {
  const rows: TableChange[] = [];
  for await (const chunk of dump.chunks()) for (const row of decodeChanges(chunk)) rows.push(row);
  return rows;
}

test("a dump has the rows that cursors find, although pages are freed and reused meanwhile", async (t) => {
  const { backend } = open(t);
  const random = createRandom(1);
  const change = async (): Promise<void> => {
    for (let i = 0; i < 1500; i++) {
      const number = random.below(1500);
      // Long keys make the tree deep. The value sizes lie on both sides of the overflow threshold.
      const table = number % 3 === 0 ? "current" : "events";
      const key = String(number).padEnd(table === "events" ? 10 : maxTableKeyBytes - (number % 900), "\xff");
      const valueBytes = i === 0 ? 1_200_000 : random.below([1, 60, 2200, 9000][random.below(4)] as number);
      if (backend.get(table, key) !== undefined) backend.remove(table, key);
      if (random.below(3) > 0) backend.insert(table, key, Buffer.alloc(valueBytes, `${i} `));
    }
    await backend.flush(nothing);
  };
  for (let round = 0; round < 2; round++) await change();
  const expected = rowsOf(backend);
  const dump = await backend.dump(nothing);
  for (let round = 0; round < 4; round++) await change();
  for (let pass = 0; pass < 2; pass++) assert.deepEqual(await readAll(dump), expected);
  await dump.close();
});

test("a malformed page fails a dump instead of losing rows", async (t) => {
  const { backend, dir } = open(t);
  for (let i = 0; i < 300; i++) backend.insert("events", `row ${1000 + i}`, Buffer.alloc(300));
  const dump = await backend.dump(nothing);
  const path = join(dir, "gen-1", "data.mdb");
  const intact = readFileSync(path);
  const keyAt = intact.lastIndexOf("row 1151\0");
  const pageBytes = intact.indexOf(intact.subarray(24, 28), 28) - 24;
  const pageAt = keyAt - (keyAt % pageBytes);
  const corruptions: [offset: number, byte: number, error: RegExp][] = [
    [pageAt + 3, 1, /page \d+ is malformed/],
    [pageAt + 18, 1, /page \d+ is malformed/],
    [pageAt + 20, 2, /expected 300 rows/],
    [pageAt + 25, 0xff, /a node is outside its page/],
    [keyAt - 6, 1, /a row exceeds its page/],
  ];
  for (const [offset, byte, message] of corruptions) {
    writeFileSync(path, Buffer.from(intact).fill(byte, offset, offset + 1), { flag: "r+" });
    await assert.rejects(readAll(dump), { code: "corrupt", message });
  }
  writeFileSync(path, intact, { flag: "r+" });
  assert.equal((await readAll(dump)).length, 300);
  await dump.close();
});

test("a load of several transactions is invisible until it ends, and blocks no flush or defragmentation", async (t) => {
  const { backend, dir } = open(t);
  const value = Buffer.alloc(1024 * 1024, "v");
  const rows = Array.from({ length: 20 }, (_, i): TableChange => ({ table: "events", key: `row ${10 + i}`, value }));
  const [sent, accepted] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  async function* chunks(): AsyncIterable<Uint8Array> {
    yield* encodeChanges(rows);
    sent.resolve();
    await accepted.promise;
  }
  const loading = backend.load(chunks(), nothing);
  await sent.promise;
  backend.insert("current", "old", Buffer.from("x"));
  const old = await backend.dump(nothing);
  await backend.defragment();
  assert.deepEqual(rowsOf(backend), [{ table: "current", key: "old", value: Buffer.from("x") }]);
  accepted.resolve();
  await loading;
  assert.deepEqual(rowsOf(backend), rows);
  assert.equal((await readAll(old)).length, 1);
  await old.close();
  await backend.close();
  assert.deepEqual(readdirSync(dir), ["gen-3"]);
});

test("a malformed chunk fails a load, which leaves no files, and a crashed load is removed", async (t) => {
  const { backend, dir } = open(t);
  const [row] = [...encodeChanges([{ table: "events", key: "key", value: Buffer.from("value") }])] as [Uint8Array];
  const changed = (at: number, byte: number): Uint8Array => Buffer.from(row).fill(byte, at, at + 1);
  for (const chunk of [changed(0, 200), changed(1, 0), changed(7, 1), row.subarray(0, 5)]) {
    async function* chunks(): AsyncIterable<Uint8Array> {
      yield chunk;
    }
    await assert.rejects(backend.load(chunks(), assert.fail), { code: "corrupt" });
    assert.deepEqual(readdirSync(dir), ["gen-1"]);
  }
  mkdirSync(join(dir, "load-7.tmp"));
  await removeObsoleteGenerations(dir);
  assert.deepEqual(readdirSync(dir), ["gen-1"]);
});

test("no commit succeeds after the writer thread has exited, because its dumps are no longer protected", async (t) => {
  const posted = t.mock.method(Worker.prototype, "postMessage").mock;
  const store = new LmdbStore({ dir: tempDir(t), clock: systemClock, metrics: noMetrics });
  t.after(() => store.close());
  const commit = (key: string) =>
    store.write(encodeChanges([{ table: "meta", key, value: Buffer.from("v") }]), nothing);
  await commit("a");
  await (posted.calls[0]!.this as Worker).terminate();
  await assert.rejects(commit("b"), /writer thread exited/);
});
