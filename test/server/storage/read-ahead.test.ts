// Rows that are read ahead are either absent or right, however the two threads interleave.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { crc32 } from "node:zlib";
import { noMetrics } from "../../../server/lib/metrics.ts";
import { createRandom } from "../../../server/lib/random.ts";
import { systemClock } from "../../../server/lib/system-clock.ts";
import { hasSpareCore } from "../../../server/lib/system-thread.ts";
import type { RangeOperation } from "../../../server/state/command.ts";
import { CorruptRecordError } from "../../../server/state/errors.ts";
import { decodeKeyValue } from "../../../server/state/mvcc/key-value.ts";
import { eventKeyOf } from "../../../server/state/mvcc/revision.ts";
import { StateMachine } from "../../../server/state/state-machine.ts";
import type { RowSpan, RowsAhead } from "../../../server/storage/backend.ts";
import { BufferedBackend } from "../../../server/storage/buffered-backend.ts";
import { LmdbStore } from "../../../server/storage/lmdb-store.ts";
import { MemoryStore } from "../../../server/storage/memory-store.ts";
import { ReadAhead, type ReadAheadRequest } from "../../../server/storage/read-ahead.ts";
import type { TableName } from "../../../server/storage/tables.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { readAll } from "../state/finish.ts";
import { putOf } from "../state/store-bench.ts";

const keyOf = (number: number): string => String(number).padStart(6, "0");
const spanOf = (bytes: Buffer): RowSpan => ({ bytes, at: 0, length: bytes.length });

function assertRow(rows: RowsAhead, index: number, key: string, value: Buffer): boolean {
  const row = rows.take(index);
  if (row === undefined) return false;
  assert(value.equals(row.bytes.subarray(row.at, row.at + row.length)), `wrong value for ${key}`);
  assert.equal(row.checksum, crc32(value, crc32(key)));
  return true;
}

test("a row is absent or right while slots are reused at any point of the thread's work", () => {
  const random = createRandom(seedFromEnvironment());
  // A few values are so large that they fill a slot.
  const valueFor = (key: string): Buffer => Buffer.alloc(Number(key) % 50 === 0 ? 300_000 : Number(key) % 97, key);
  const reader = new ReadAhead();
  const thread = new ReadAhead(reader.memory);
  const queue: ReadAheadRequest[] = [];
  const open: { rows: RowsAhead; keys: string[] }[] = [];
  let hits = 0;
  const runReader = (): void => {
    if (random.below(6) === 0) {
      const keys = Array.from({ length: 1 + random.below(12) }, () => keyOf(random.below(1000)));
      const rows = reader.request("events", keys, (request) => queue.push(request));
      if (rows !== undefined) open.unshift({ rows, keys });
      assert(queue.length <= 8);
    }
    const batch = open[random.below(8)];
    if (batch === undefined) return;
    const index = random.below(batch.keys.length);
    const key = batch.keys[index] as string;
    if (assertRow(batch.rows, index, key, valueFor(key))) hits++;
  };
  for (let round = 0; round < 4000; round++) {
    runReader();
    const request = random.below(4) === 0 ? queue.shift() : undefined;
    if (request === undefined) continue;
    thread.serve(request, (_table, key) => {
      if (random.below(4) === 0) runReader();
      if (random.below(50) === 0) throw new Error("injected");
      return random.below(10) === 0 ? undefined : spanOf(valueFor(key));
    });
  }
  assert(hits > 100, `only ${hits} rows were delivered`);
});

/** Delivers every row at once. */
class EagerStore extends MemoryStore {
  readonly #ahead = new ReadAhead();

  readAhead(table: TableName, keys: readonly string[]): RowsAhead | undefined {
    return this.#ahead.request(table, keys, (request) =>
      this.#ahead.serve(request, (_, key) => super.locate(table, key)),
    );
  }
}

const everything: RangeOperation = {
  kind: "range",
  range: { kind: "interval", from: "\0", to: undefined },
  limit: 10_000,
  revision: 0,
  sortOrder: "none",
  sortTarget: "key",
  isSerializable: false,
  isKeysOnly: false,
  isCountOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

async function load(backend: BufferedBackend, keyCount: number): Promise<StateMachine> {
  const machine = new StateMachine(backend);
  for (let i = 0; i < keyCount; i++) {
    const key = keyOf((i * 7) % keyCount);
    machine.apply(i + 1, 1, putOf(key, key.repeat(20)));
  }
  await backend.flush(() => machine.recordPosition());
  return machine;
}

function assertValues(machine: StateMachine, keyCount: number): void {
  const { keyValues } = readAll(machine.readRange(everything));
  assert.deepEqual(
    Array.from(keyValues, (keyValue) => Buffer.from(decodeKeyValue(keyValue).value).toString()),
    Array.from({ length: keyCount }, (_, i) => keyOf(i).repeat(20)),
  );
}

test("a range uses the delivered rows, and still detects a corrupt or misplaced one", async (t) => {
  const store = new EagerStore();
  const machine = await load(new BufferedBackend(store), 200);
  const locate = t.mock.method(store, "locate");
  assertValues(machine, 200);
  assert.equal(locate.mock.callCount(), 0);

  const eventKey = eventKeyOf(100, 0);
  const flipped = Buffer.from(store.get("events", eventKey) as Uint8Array);
  flipped[60] = (flipped[60] as number) ^ 1;
  const otherKey = Buffer.from(store.get("events", eventKeyOf(101, 0)) as Uint8Array);
  otherKey.writeUInt32LE(crc32(otherKey.subarray(0, -4), crc32(Buffer.from(eventKey, "latin1"))), otherKey.length - 4);
  for (const row of [flipped, otherKey]) {
    store.image.events.set(eventKey, row);
    assert.throws(() => readAll(machine.readRange(everything)), CorruptRecordError);
  }
});

test("lmdb: the writer thread delivers rows, also after a defragmentation", { skip: !hasSpareCore }, async (t) => {
  const backend = new BufferedBackend(new LmdbStore({ dir: tempDir(t), clock: systemClock, metrics: noMetrics }));
  try {
    const machine = await load(backend, 2000);
    for (const isDefragmented of [false, true]) {
      if (isDefragmented) await backend.defragment();
      // The thread skips a row that was taken too early, so repeat the request until the row arrives in time.
      const key = eventKeyOf(5, 0);
      const value = Buffer.from(backend.get("events", key) as Uint8Array);
      for (let isDelivered = false, waitMs = 5; !isDelivered; waitMs *= 2) {
        const rows = backend.readAhead("events", [eventKeyOf(9999, 0), key]);
        await sleep(waitMs, undefined, { signal: t.signal });
        isDelivered = rows !== undefined && assertRow(rows, 1, key, value);
        assert.equal(rows?.take(0), undefined);
      }
      for (let round = 0; round < 3; round++) assertValues(machine, 2000);
    }
  } finally {
    await backend.close();
  }
});

test("lmdb: a store can be closed and written again while its thread starts for a read", async (t) => {
  const dir = tempDir(t);
  const open = () => new BufferedBackend(new LmdbStore({ dir, clock: systemClock, metrics: noMetrics }));
  const first = open();
  first.readAhead("events", [eventKeyOf(2, 0)]);
  await first.close();
  assert.equal(first.readAhead("events", [eventKeyOf(2, 0)]), undefined);
  const second = open();
  try {
    assertValues(await load(second, 100), 100);
  } finally {
    await second.close();
  }
});
