// Compares BufferedBackend with plain maps on each engine, under random operations, concurrent flushes and crashes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { type Backend, type RowCount, type RowCursor, StorageError } from "../../../../server/core/storage/backend.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import type { TableName } from "../../../../server/core/storage/tables.ts";
import { iterations } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { sleep } from "../../../support/wait.ts";
import { counted } from "./counted-cursor.ts";
import { NaiveTables, textOf } from "./naive-tables.ts";
import { type StoreKind, type StoreLocation, storeKinds } from "./stores.ts";

const tables: readonly TableName[] = ["current", "events", "history"];
const maxKeys = 300;

/** Applies random operations to a backend and its model. */
class Checker {
  readonly #random: SeededRandom;
  readonly #place: StoreLocation;
  #backend: Backend;
  /** Models of what reads must see, and of what must survive a crash. */
  #model = new NaiveTables();
  #durable = new NaiveTables();
  #flushing: Promise<void> | undefined;
  readonly #kept: { readonly value: Uint8Array; readonly copy: string }[] = [];
  #value = 0;

  constructor(random: SeededRandom, place: StoreLocation) {
    this.#random = random;
    this.#place = place;
    this.#backend = new BufferedBackend(place.open());
  }

  #table(): TableName {
    return tables[this.#random.below(tables.length)] as TableName;
  }

  #key(): string {
    const number = this.#random.below(maxKeys);
    // Cover all byte values, and make some keys prefixes of others.
    return String.fromCharCode(number % 256) + (number % 3 === 0 ? "" : `\0\xff${number}`);
  }

  #newValue(): Uint8Array {
    const sizes = [0, 1, 40, 40, 40, 3000];
    const sizeBytes = this.#random.below(300) === 0 ? 70_000 : (sizes[this.#random.below(sizes.length)] as number);
    return Buffer.alloc(sizeBytes, `value ${++this.#value} `);
  }

  #bounds(): [string, string | undefined] {
    const [a, b] = [this.#key(), this.#key()].sort() as [string, string];
    return [this.#random.below(4) === 0 ? "" : a, this.#random.below(4) === 0 ? undefined : b];
  }

  async step(): Promise<void> {
    const kind = this.#random.below(100);
    if (kind < 45) this.#write();
    else if (kind < 46 && this.#random.below(10) === 0) this.#removeRange();
    else if (kind < 60) this.#remove();
    else if (kind < 70) this.#get();
    else if (kind < 80) this.#scan();
    else if (kind < 92) this.#count();
    else if (kind < 96) this.#startFlush();
    else if (kind < 98) await new Promise((resolve) => setImmediate(resolve));
    else if (kind < 99) await this.#flushing;
    else if (this.#random.below(6) === 0) await this.#reopen();
  }

  #write(): void {
    const table = this.#table();
    const key = this.#key();
    const value = this.#newValue();
    if (this.#model.get(table, key) === undefined) this.#backend.insert(table, key, value);
    else this.#backend.replace(table, key, value);
    this.#model.table(table).set(key, value);
  }

  #remove(): void {
    const table = this.#table();
    const key = this.#key();
    if (!this.#model.table(table).delete(key)) return;
    this.#backend.remove(table, key);
  }

  /** Deletes a range of rows, into which later operations insert again. */
  #removeRange(): void {
    const table = this.#table();
    for (const { key } of this.#model.scan(table, ...this.#bounds())) {
      this.#model.table(table).delete(key);
      this.#backend.remove(table, key);
    }
  }

  #get(): void {
    const table = this.#table();
    const key = this.#key();
    const value = this.#backend.get(table, key);
    assertSameValue(value, this.#model.get(table, key));
    this.#keep(value);
  }

  #scan(): void {
    const table = this.#table();
    const [from, to] = this.#bounds();
    const expected = [...this.#model.scan(table, from, to)];
    const maxRows = this.#random.below(3) === 0 ? this.#random.below(10) : Number.POSITIVE_INFINITY;
    let at = 0;
    for (const { key, value } of this.#backend.scan(table, from, to)) {
      assert.equal(key, expected[at]?.key);
      assertSameValue(value, expected[at]?.value);
      this.#keep(value);
      // A lookup overwrites LMDB's read buffer, which may hold the row that a merge has read ahead.
      this.#backend.locate(table, expected.at(-1)?.key ?? key);
      at++;
      if (at >= maxRows) return;
    }
    assert.equal(at, expected.length);
    const first = this.#backend.first(table, from, to);
    assert.equal(first?.key, expected[0]?.key);
    assertSameValue(first?.value, expected[0]?.value);
  }

  #count(): void {
    const table = this.#table();
    const [from, to] = this.#bounds();
    const maxRows = 1 + this.#random.below(40);
    let rows = 0;
    let at: string | undefined = from;
    while (at !== undefined) {
      const counted = this.#backend.count(table, at, to, maxRows);
      // A partial count must cover exactly the rows before `next`.
      assert.equal(counted.rows, this.#model.count(table, at, counted.next ?? to).rows);
      rows += counted.rows;
      at = counted.next;
    }
    assert.equal(rows, this.#model.count(table, from, to).rows);
    assert.equal(this.#backend.count(table, from, to, Number.MAX_SAFE_INTEGER * 10).rows, rows);
  }

  #startFlush(): void {
    let sealed: NaiveTables | undefined;
    this.#flushing = this.#backend
      .flush(() => {
        sealed = this.#model.copy();
      })
      .then(
        () => {
          if (sealed !== undefined) this.#durable = sealed;
        },
        // The backend may be closed before the flush finishes.
        (error: unknown) => assert(error instanceof StorageError),
      );
  }

  async #reopen(): Promise<void> {
    await this.#backend.close();
    // An in-flight flush either completed or was abandoned, but never partially.
    await this.#flushing;
    this.#flushing = undefined;
    this.#backend = new BufferedBackend(this.#place.open());
    assert.deepEqual(textOf(this.#backend), textOf(this.#durable));
    this.#model = this.#durable.copy();
  }

  /** Remembers a returned value, to check that it is never modified. */
  #keep(value: Uint8Array | undefined): void {
    if (value === undefined || this.#random.below(10) !== 0) return;
    this.#kept.push({ value, copy: Buffer.from(value).toString("latin1") });
  }

  async finish(): Promise<void> {
    await this.#backend.flush(() => undefined);
    assert.deepEqual(textOf(this.#backend), textOf(this.#model));
    await this.#backend.close();
    this.#backend = new BufferedBackend(this.#place.open());
    assert.deepEqual(textOf(this.#backend), textOf(this.#model));
    await this.#backend.close();
    for (const { value, copy } of this.#kept) assert.equal(Buffer.from(value).toString("latin1"), copy);
  }
}

function assertSameValue(actual: Uint8Array | undefined, expected: Uint8Array | undefined): void {
  assert.equal(actual === undefined, expected === undefined);
  if (actual !== undefined && expected !== undefined) assert(Buffer.compare(actual, expected) === 0, "another value");
}

async function withPlace(kind: StoreKind, body: (place: StoreLocation) => Promise<void>): Promise<void> {
  const place = kind.create();
  try {
    await body(place);
  } finally {
    await place.dispose();
  }
}

for (const kind of storeKinds) {
  test(`${kind.name}: random operations agree with plain maps`, async (t) => {
    const seed = seedFromEnvironment();
    t.diagnostic(`QUORATE_SEED=${seed}`);
    await withPlace(kind, async (place) => {
      const checker = new Checker(createRandom(seed).fork(kind.name), place);
      for (let step = 0; step < iterations(4_000, 12_000); step++) await checker.step();
      await checker.finish();
    });
  });

  test(`${kind.name}: a count sees every row once at every moment of a flush`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      const countAll = (): number => backend.count("current", "", undefined, 1_000_000).rows;
      let rows = 0;
      for (let round = 0; round < 20; round++) {
        for (let i = 0; i < 500; i++) backend.insert("current", `key ${rows++}`, Buffer.alloc(100));
        backend.remove("current", `key ${round}`);
        backend.insert("current", `again ${round}`, Buffer.alloc(10));
        let isOver = false;
        const flushing = backend.flush(() => undefined).then(() => (isOver = true));
        while (!isOver) {
          assert.equal(countAll(), rows);
          // Count between microtasks and between event loop iterations.
          for (let i = 0; i < 20; i++) {
            await undefined;
            assert.equal(countAll(), rows);
          }
          await sleep(1);
          // Block this thread, so that the writer thread may commit before its response is handled.
          if (round % 4 === 0) blockEventLoop(20);
          assert.equal(countAll(), rows);
        }
        await flushing;
        assert.equal(countAll(), rows);
      }
      await backend.close();
    });
  });

  test(`${kind.name}: a scan merges all layers`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      for (const key of ["a", "b", "c", "d"]) backend.insert("current", key, Buffer.from("stored"));
      await backend.flush(() => undefined);
      backend.replace("current", "b", Buffer.from("sealed"));
      backend.remove("current", "c");
      const flushing = backend.flush(() => undefined);
      await undefined;
      backend.insert("current", "c", Buffer.from("active"));
      backend.remove("current", "d");
      backend.insert("current", "bb", Buffer.from("active"));
      const rows = [...backend.scan("current", "", undefined)].map(({ key, value }) => `${key} ${value}`);
      assert.deepEqual(rows, ["a stored", "b sealed", "bb active", "c active"]);
      await flushing;
      assert.equal(backend.count("current", "", undefined, 100).rows, 4);
      await backend.close();
    });
  });

  test(`${kind.name}: a dump is a point-in-time view, and loading it replaces all rows`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      for (let i = 0; i < 3000; i++) backend.insert("events", `row ${i}`, Buffer.alloc(i % 700, i));
      const expected = textOf(backend);
      const dump = await backend.dump(() => undefined);
      for (let i = 0; i < 1000; i++) backend.remove("events", `row ${i}`);
      backend.insert("current", "later", Buffer.from("x"));
      await backend.flush(() => undefined);
      const chunks: Uint8Array[] = [];
      for await (const chunk of dump.chunks()) chunks.push(Uint8Array.from(chunk));
      await dump.close();
      await dump.close();
      backend.insert("current", "buffered", Buffer.from("y"));
      await backend.load(
        (async function* () {
          yield* chunks;
        })(),
        () => assert.deepEqual(textOf(backend), expected),
      );
      assert.deepEqual(textOf(backend), expected);
      await backend.close();
      const again = new BufferedBackend(place.open());
      assert.deepEqual(textOf(again), expected);
      await again.close();
    });
  });

  test(`${kind.name}: a failed load leaves the store unchanged`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      for (let i = 0; i < 100; i++) backend.insert("events", `row ${i}`, Buffer.from(`value ${i}`));
      await backend.flush(() => undefined);
      backend.insert("events", "buffered", Buffer.from("x"));
      const before = textOf(backend);
      const dump = await backend.dump(() => undefined);
      const broken = (async function* () {
        yield* dump.chunks();
        throw new Error("the connection ended");
      })();
      await assert.rejects(
        backend.load(broken, () => assert.fail("nothing was loaded")),
        /the connection ended/,
      );
      await dump.close();
      assert.deepEqual(textOf(backend), before);
      backend.insert("events", "later", Buffer.from("x"));
      await backend.flush(() => undefined);
      const after = textOf(backend);
      await backend.close();
      const again = new BufferedBackend(place.open());
      assert.deepEqual(textOf(again), after);
      await again.close();
    });
  });

  test(`${kind.name}: a flush fails after close`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      backend.insert("events", "row", Buffer.from("x"));
      await backend.close();
      await backend.close();
      await assert.rejects(
        backend.flush(() => undefined),
        StorageError,
      );
    });
  });
}

const waitCell = new Int32Array(new SharedArrayBuffer(4));

function blockEventLoop(forMs: number): void {
  Atomics.wait(waitCell, 0, 0, forMs);
}

test("lmdb: abandoned scans do not pin old pages", async () => {
  await withPlace(storeKinds.find(({ name }) => name === "lmdb") as StoreKind, leaveWalksEarly);
});

async function leaveWalksEarly(place: StoreLocation): Promise<void> {
  const backend = new BufferedBackend(place.open());
  const rewrite = async (): Promise<void> => {
    for (let i = 0; i < 500; i++) backend.set("current", `key ${i}`, Buffer.alloc(1000, i));
    // Each scan merges a layer with the store and is abandoned early.
    for (let i = 0; i < 5; i++) for (const row of backend.scan("current", `key ${i}`, undefined)) if (row) break;
    assert.equal(backend.first("current", "key 5", undefined)?.key, "key 5");
    await backend.flush(() => undefined);
  };
  for (let round = 0; round < 5; round++) await rewrite();
  const { total } = backend.sizeBytes();
  for (let round = 0; round < 25; round++) await rewrite();
  assert(backend.sizeBytes().total <= total * 1.5, `the file grew from ${total} to ${backend.sizeBytes().total} bytes`);
  await backend.close();
}

for (const kind of storeKinds.filter(({ hasFaults }) => hasFaults)) {
  test(`${kind.name}: rows stay readable after a no-space error and are written by the next flush`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      backend.insert("current", "a", Buffer.from("1"));
      await backend.flush(() => undefined);
      backend.replace("current", "a", Buffer.from("2"));
      backend.insert("current", "b", Buffer.from("2"));
      place.fault = "no-space";
      let seals = 0;
      const seal = (): void => {
        seals++;
      };
      await assert.rejects(backend.flush(seal), { code: "no-space" });
      backend.insert("current", "c", Buffer.from("3"));
      backend.remove("current", "b");
      assert.deepEqual(
        [...backend.scan("current", "", undefined)].map(({ key, value }) => `${key} ${value}`),
        ["a 2", "c 3"],
      );
      assert.equal(backend.count("current", "", undefined, 100).rows, 2);
      const heldBytes = backend.memoryBytes;
      await assert.rejects(backend.flush(seal), { code: "no-space" });
      // The failed batch is retried before a new layer is sealed.
      assert.equal(seals, 1);
      assert.equal(backend.memoryBytes, heldBytes);
      place.fault = undefined;
      await backend.flush(seal);
      assert.equal(seals, 2);
      assert.equal(backend.memoryBytes, 0);
      const expected = textOf(backend);
      await backend.close();
      const again = new BufferedBackend(place.open());
      assert.deepEqual(textOf(again), expected);
      await again.close();
    });
  });

  test(`${kind.name}: an I/O error is reported, and rows stay readable`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      backend.insert("current", "a", Buffer.from("1"));
      place.fault = "io";
      await assert.rejects(
        backend.flush(() => undefined),
        { code: "io" },
      );
      assert.equal(String(backend.get("current", "a")), "1");
      await backend.close();
      place.fault = undefined;
      const again = new BufferedBackend(place.open());
      assert.deepEqual(textOf(again), []);
      await again.close();
    });
  });

  test(`${kind.name}: concurrent flushes are serialized`, async () => {
    await withPlace(kind, async (place) => {
      const backend = new BufferedBackend(place.open());
      const seals: number[] = [];
      const flushes = [1, 2, 3].map((number) => {
        backend.insert("current", `key ${number}`, Buffer.alloc(1));
        return backend.flush(() => seals.push(number));
      });
      await Promise.all(flushes);
      assert.deepEqual(seals, [1, 2, 3]);
      await backend.close();
    });
  });
}

/** Counts the rows that are scanned. */
class CountingStore extends MemoryStore {
  visited = 0;

  override cursor(...range: Parameters<MemoryStore["cursor"]>): RowCursor {
    return counted(super.cursor(...range), () => this.visited++);
  }

  override count(...range: Parameters<MemoryStore["count"]>): RowCount {
    const count = super.count(...range);
    this.visited += count.rows;
    return count;
  }
}

test("repeated scans of a deleted range skip its tombstones only once", async () => {
  const store = new CountingStore();
  const backend = new BufferedBackend(store);
  const keys = Array.from({ length: 3000 }, (_, i) => `key ${String(i).padStart(4, "0")}`);
  for (const key of ["a", ...keys, "z"]) backend.insert("current", key, Buffer.from("x"));
  await backend.flush(() => undefined);
  for (const [at, key] of keys.entries()) {
    backend.remove("current", key);
    // Cover both a reader that rescans after every delete and one that scans only at the end.
    if (at < 2000) assert.equal(backend.first("current", "b", undefined)?.key, keys[at + 1] ?? "z");
  }
  assert(store.visited < 10 * 3000, `${store.visited} rows looked at`);
  store.visited = 0;
  assert.deepEqual(
    [...backend.scan("current", "", undefined)].map(({ key }) => key),
    ["a", "z"],
  );
  assert(store.visited < 300, `${store.visited} rows looked at by one walk`);
  backend.insert("current", "key 1500", Buffer.from("x"));
  assert.equal(backend.first("current", "b", undefined)?.key, "key 1500");
  await backend.close();
});

test("a single delete never scans a large range of tombstones", async () => {
  const store = new CountingStore();
  const backend = new BufferedBackend(store);
  const keys = Array.from({ length: 20_000 }, (_, i) => `key ${String(i).padStart(5, "0")}`);
  for (const key of keys) backend.insert("events", key, Buffer.from("x"));
  await backend.flush(() => undefined);
  // Delete in the order of physical compaction: each superseded version, then the event that superseded it.
  const half = keys.length / 2;
  const removals = keys.slice(0, half).flatMap((key, at) => [key, keys[half + at] as string]);
  for (const key of [...removals.slice(0, -400), ...removals.slice(-400).sort()]) {
    store.visited = 0;
    backend.remove("events", key);
    assert(store.visited < 3000, `${store.visited} rows looked at`);
  }
  assert.equal(backend.first("events", "", undefined), undefined);
  await backend.close();
});
