// Incremental scans during concurrent writes: counts stay correct and steps stay bounded.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import type { RangeOperation } from "../../../../server/core/state/command.ts";
import { KeySpace } from "../../../../server/core/state/mvcc/key-space.ts";
import { RangeScan } from "../../../../server/core/state/mvcc/range-scan.ts";
import type { Row, TableReader } from "../../../../server/core/storage/backend.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { counted } from "../storage/counted-cursor.ts";
import { readAll } from "./finish.ts";
import { StoreBench } from "./store-bench.ts";

const keyOf = (number: number): string => `key ${String(number).padStart(6, "0")}`;

const countAll: RangeOperation = {
  kind: "range",
  range: { kind: "interval", from: "\0", to: undefined },
  limit: 0,
  revision: 0,
  sortOrder: "none",
  sortTarget: "key",
  isSerializable: false,
  isKeysOnly: false,
  isCountOnly: true,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

test("a count reflects its start revision despite concurrent writes", () => {
  for (const limit of [0, 3]) {
    const bench = new StoreBench();
    for (let i = 0; i < 1000; i++) bench.put(keyOf(i));
    const read = bench.machine.readRange({ ...countAll, isCountOnly: limit === 0, limit });
    for (let step = 0; ; step++) {
      const result = read.step(5);
      if (result !== undefined) {
        assert.equal(result.count, 1000);
        assert.equal(result.keyValues.length, limit);
        break;
      }
      // Update, delete and recreate keys before, at and after the scan's position.
      if (step === 0) for (let i = 0; i < 60; i++) bench.put(keyOf(i), "again");
      bench.put(keyOf((step * 37) % 1000), "again");
      bench.delete(keyOf((step * 53) % 1000));
      bench.put(keyOf(5000 + step));
    }
  }
});

/** Counts the rows that are read from a store. */
class CountingReader implements TableReader {
  rows = 0;
  readonly #reader: TableReader;

  constructor(reader: TableReader) {
    this.#reader = reader;
  }

  get(...args: Parameters<TableReader["get"]>): Uint8Array | undefined {
    return this.#reader.get(...args);
  }

  *scan(...args: Parameters<TableReader["scan"]>): IterableIterator<Row> {
    for (const row of this.#reader.scan(...args)) {
      this.rows++;
      yield row;
    }
  }

  cursor(...args: Parameters<TableReader["cursor"]>): ReturnType<TableReader["cursor"]> {
    return counted(this.#reader.cursor(...args), () => this.rows++);
  }

  first(...args: Parameters<TableReader["first"]>): Row | undefined {
    return this.#reader.first(...args);
  }

  count(...args: Parameters<TableReader["count"]>): ReturnType<TableReader["count"]> {
    return this.#reader.count(...args);
  }
}

test("a count with a few concurrent writes does not read the rows it counts", async () => {
  const bench = new StoreBench();
  for (let i = 0; i < 5_000; i++) bench.put(keyOf(i));
  // Flush first, because buffered rows are counted in a single step.
  await bench.flush();
  const { mvcc } = bench.machine;
  const reader = new CountingReader(bench.backend);
  const revision = mvcc.currentRevision;
  const source = {
    reader,
    keySpace: new KeySpace(bench.backend),
    get tableRevision() {
      return mvcc.tableRevision;
    },
    deletion: undefined,
    changedAfter: (after: number, existedAt: number) => mvcc.changedAfter(after, existedAt),
  };
  const everything = { kind: "interval", from: "\0", to: undefined } as const;
  const scan = new RangeScan(source, everything, revision, { limit: 1, isCounted: true });
  for (let step = 0; !scan.step(10); step++) {
    bench.put(keyOf(step * 40), "again");
    bench.delete(keyOf(4_999 - step));
    bench.put(keyOf(2_000 + step * 31), "again");
    bench.put(`${keyOf(step * 77)} new`);
  }
  assert.equal(scan.count, 5_000);
  assert(reader.rows < 500, `${reader.rows} rows were read`);
});

test("a count is correct with long keys, compactions, flushes and recreated keys", async () => {
  for (let seed = seedFromEnvironment(); seed < seedFromEnvironment() + 60; seed++) {
    const random = createRandom(seed);
    const bench = new StoreBench();
    const names = Array.from({ length: 300 }, (_, i) => keyOf(i) + (i % 40 === 0 ? "long".repeat(300) : ""));
    const nameOf = (): string => names[random.below(names.length)]!;
    const there = new Set<string>();
    const change = (): void => {
      const name = nameOf();
      if (random.below(3) === 0) {
        bench.delete(name);
        there.delete(name);
      } else {
        bench.put(name);
        there.add(name);
      }
    };
    for (let i = 0; i < 400; i++) change();
    await bench.flush();
    for (let i = random.below(3) * 20; i > 0; i--) change();
    const [from, to] = [nameOf(), nameOf()].sort() as [string, string];
    const expected = [...there].filter((name) => name >= from && name < to).length;
    const limit = random.below(3);
    const range = { kind: "interval", from, to } as const;
    const read = bench.machine.readRange({ ...countAll, range, isCountOnly: limit === 0, limit });
    let isHeld = false;
    for (;;) {
      const result = read.step(1 + random.below(12));
      if (result !== undefined) {
        assert.equal(result.count, expected, `seed ${seed}`);
        break;
      }
      if (!isHeld) read.pin();
      isHeld = true;
      for (let i = random.below(6); i > 0; i--) change();
      if (random.below(8) === 0) await bench.flush();
      if (random.below(20) === 0) bench.compact(bench.machine.mvcc.currentRevision);
    }
  }
});

test("a step over keys with long histories stays within its budget", () => {
  const bench = new StoreBench();
  const keys = Array.from({ length: 200 }, (_, i) => keyOf(i));
  for (const key of keys) bench.put(key);
  const revision = bench.machine.mvcc.currentRevision;
  for (let round = 0; round < 40; round++) for (const key of keys) bench.put(key);
  const reader = new CountingReader(bench.backend);
  const source = {
    reader,
    keySpace: new KeySpace(bench.backend),
    tableRevision: bench.machine.mvcc.tableRevision,
    deletion: undefined,
  };
  const scan = new RangeScan(source, { kind: "interval", from: "\0", to: undefined }, revision, {
    limit: 0,
    isCounted: true,
  });
  let steps = 0;
  for (let isDone = false; !isDone; steps++) {
    reader.rows = 0;
    isDone = scan.step(50);
    assert(reader.rows <= 150, `a step of 50 took ${reader.rows} rows`);
  }
  assert(steps > 20);
  assert.deepEqual(
    scan.versions.map(({ key, version }) => [key, version]),
    keys.map((key) => [key, 1]),
  );
});

test("compaction keeps the rows of a pinned read until it ends", () => {
  const bench = new StoreBench();
  for (let i = 0; i < 500; i++) bench.put(keyOf(i));
  const rows = bench.rows("events");
  const read = bench.machine.readRange({ ...countAll, isCountOnly: false });
  assert.equal(read.step(10), undefined);
  read.pin();
  const waiting = bench.machine.readRange({ ...countAll, isCountOnly: false });
  waiting.pin();
  for (let i = 0; i < 500; i += 2) bench.put(keyOf(i), "again");
  bench.delete(keyOf(1));
  bench.compact();
  assert.equal(readAll(read).keyValues.length, 500);
  assert([...readAll(waiting).keyValues].every((keyValue) => !Buffer.from(keyValue).includes("again")));
  bench.compact(bench.put("last"));
  assert.equal(bench.rows("events"), rows, "what they held goes once they are over");
});
