// Large responses use a few buffers and are built in bounded steps.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { keyRangeOf } from "../../../../server/core/state/key-range.ts";
import { KeyValueBlocks } from "../../../../server/core/state/mvcc/key-value-blocks.ts";
import { WorkBudget } from "../../../../server/core/state/work-budget.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { StoreBench } from "./store-bench.ts";

test("KeyValues of any size round-trip through blocks as protobuf fields", () => {
  const random = createRandom(seedFromEnvironment()).fork("blocks");
  const blocks = new KeyValueBlocks(2);
  const expected: Buffer[] = [];
  let bytes = 0;
  for (let i = 0; i < 3000; i++) {
    const length = random.below(200) === 0 ? random.below(300_000) : random.below(400);
    const keyValue = Buffer.alloc(length, i);
    expected.push(keyValue);
    const surrounded = Buffer.concat([Buffer.from("before"), keyValue, Buffer.from("behind")]);
    blocks.add({ bytes: surrounded, at: 6, length });
    bytes += length;
  }
  assert.equal(blocks.length, expected.length);
  const actual = [...blocks];
  assert.equal(actual.length, expected.length);
  for (const [i, keyValue] of expected.entries()) assert(keyValue.equals(actual[i] as Uint8Array), `${i}`);
  const { chunks, sizeBytes } = blocks;
  assert.equal(
    chunks.reduce((sum, chunk) => sum + chunk.length, 0),
    sizeBytes,
  );
  assert.equal((chunks[0] as Uint8Array)[0], 0x12);
  const memory = new Set(chunks.map(({ buffer }) => buffer));
  const taken = [...memory].reduce((sum, { byteLength }) => sum + byteLength, 0);
  assert(taken <= bytes * 2 + 2 ** 20, `${taken} bytes for ${bytes}`);
  assert(chunks.length < 100, `${chunks.length} chunks`);
});

test("a large range uses few buffers, and no step exceeds its budget", () => {
  const bench = new StoreBench();
  const keys = 5000;
  for (let i = 0; i < keys; i++) bench.put(`k${String(i).padStart(5, "0")}`, "v".repeat(500));
  const operation = {
    kind: "range",
    range: keyRangeOf("k", "l"),
    limit: 0,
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
  } as const;
  const read = bench.machine.readRange(operation);
  let lookUps = 0;
  let lookUpsMax = 0;
  const { backend } = bench;
  const locate = backend.locate.bind(backend);
  backend.locate = (...args) => {
    lookUps++;
    return locate(...args);
  };
  let result = read.step(500);
  for (; result === undefined; result = read.step(500)) {
    lookUpsMax = Math.max(lookUpsMax, lookUps);
    lookUps = 0;
  }
  backend.locate = locate;
  assert(lookUpsMax > 0 && lookUpsMax <= 510, `${lookUpsMax} look-ups in a step`);
  const { keyValues } = result;
  assert(keyValues instanceof KeyValueBlocks);
  assert.equal(keyValues.length, keys);
  assert(keyValues.chunks.length < 20, `${keyValues.chunks.length} chunks`);
});

test("the keys of a lease are listed in steps, also while some of them are being deleted", () => {
  const bench = new StoreBench();
  bench.apply({ kind: "lease-grant", id: 7n, ttlSeconds: 60 });
  const keys = 3000;
  for (let i = 0; i < keys; i++) bench.put(`k${String(i).padStart(5, "0")}`, "v", { lease: 7n });
  const { machine } = bench;
  const range = keyRangeOf("k00000", "k01000");
  assert.equal(
    machine.begin(machine.appliedIndex + 1, 1, { kind: "delete-range", range, wantsPrevious: false }),
    "deleting",
  );
  const read = machine.readLeaseKeys(7n);
  let steps = 1;
  let found = read.step(500);
  for (; found === undefined; found = read.step(500)) steps++;
  const texts = [...found].map((key) => Buffer.from(key).toString());
  assert.deepEqual([texts.length, texts[0], texts.at(-1)], [2000, "k01000", "k02999"]);
  assert(steps >= 2 * (keys / 500), `${steps} steps`);
});

test("the keys of a lease are listed as of one revision, whatever is applied meanwhile", () => {
  const bench = new StoreBench();
  bench.apply({ kind: "lease-grant", id: 7n, ttlSeconds: 60 });
  const { machine } = bench;
  const keyOf = (i: number): string => `k${String(i).padStart(5, "0")}`;
  const put = (i: number) => ({
    ...({ kind: "put", key: keyOf(i), value: Buffer.from("v"), lease: 7n } as const),
    ...{ wantsPrevious: false, ignoresValue: false, ignoresLease: false },
  });
  const keys = 3000;
  const success = Array.from({ length: keys }, (_, i) => put(i));
  const txn = { kind: "txn", compares: [], success, failure: [] } as const;
  assert.equal(machine.begin(machine.appliedIndex + 1, 1, txn), "stepping");
  const read = machine.readLeaseKeys(7n);
  read.pin();
  assert.equal(read.step(100_000), undefined, "a partially applied txn must not be visible");
  while (machine.step() === undefined);
  assert.equal(read.step(500), undefined);
  // Detach and attach keys both before and after the scan's position.
  for (const i of [0, 2999]) bench.put(keyOf(i), "v");
  for (const key of ["a", "z"]) bench.put(key, "v", { lease: 7n });
  bench.apply({ kind: "compact", revision: machine.revision, isPhysical: false });
  machine.mvcc.sweep(100_000);
  let found = read.step(500);
  while (found === undefined) found = read.step(500);
  assert.deepEqual(
    [...found].map((key) => Buffer.from(key).toString()),
    Array.from({ length: keys }, (_, i) => keyOf(i)),
  );
});

test("large blocks bypass the C library only while memory is scarce", () => {
  const values = [1_000_000, 900_000, 1_100_000].map((length, index) => Buffer.alloc(length, index));
  const budget = new WorkBudget();
  const mappedBlocks = (): boolean[] => {
    const blocks = new KeyValueBlocks(2, budget);
    for (const bytes of values) blocks.add({ bytes, at: 0, length: bytes.length });
    assert.deepEqual([...blocks], values);
    return blocks.chunks.map(({ buffer }) => (buffer as ArrayBuffer).resizable);
  };
  budget.begin(1, true);
  assert.deepEqual(mappedBlocks(), [true, true, false]);
  budget.begin(1);
  assert.deepEqual(mappedBlocks(), [false, false, false]);
  budget.beginResponse(12_000_000);
  assert.deepEqual(mappedBlocks(), [false, true, false]);
});
