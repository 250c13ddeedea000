// Sorted ranges must match a plain sort despite pruning, and run in bounded steps.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import type { RangeOperation } from "../../../../server/core/state/command.ts";
import { keyRangeOf } from "../../../../server/core/state/key-range.ts";
import { decodeKeyValue, type KeyValue } from "../../../../server/core/state/mvcc/key-value.ts";
import { KeyValueBlocks } from "../../../../server/core/state/mvcc/key-value-blocks.ts";
import { orderInSteps } from "../../../../server/core/state/sort-in-steps.ts";
import { WorkBudget } from "../../../../server/core/state/work-budget.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { finish, readAll } from "./finish.ts";
import { StoreBench } from "./store-bench.ts";

const all: RangeOperation = {
  kind: "range",
  range: keyRangeOf("k", "l"),
  limit: 0,
  revision: 0,
  sortOrder: "ascend",
  sortTarget: "value",
  isSerializable: false,
  isKeysOnly: false,
  isCountOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

const compare = {
  key: (a: KeyValue, b: KeyValue) => (a.key < b.key ? -1 : 1),
  version: (a: KeyValue, b: KeyValue) => a.version - b.version,
  create: (a: KeyValue, b: KeyValue) => a.createRevision - b.createRevision,
  mod: (a: KeyValue, b: KeyValue) => a.modRevision - b.modRevision,
  value: (a: KeyValue, b: KeyValue) => Buffer.compare(a.value, b.value),
} as const;

test("every sort target, order and limit matches a full sort", () => {
  const random = createRandom(seedFromEnvironment()).fork("sorted range");
  const bench = new StoreBench();
  const keys = 7000;
  for (let i = 0; i < keys * 1.3; i++) {
    // Mix equal, prefix-sharing, empty and short values.
    const value = random.below(3) === 0 ? "same" : `${"prefix".slice(random.below(7))}${random.below(50)}`;
    bench.put(`k${String(random.below(keys))}`, random.below(40) === 0 ? "" : value);
  }
  const found = [...readAll(bench.machine.readRange({ ...all, sortTarget: "key" })).keyValues].map(decodeKeyValue);
  for (const sortTarget of ["key", "version", "create", "mod", "value"] as const) {
    for (const sortOrder of ["ascend", "descend"] as const) {
      const sign = sortOrder === "descend" ? -1 : 1;
      const sorted = [...found].sort((a, b) => compare[sortTarget](a, b) * sign);
      for (const limit of [0, 1, 20, 100, 3000, 100_000]) {
        for (const isKeysOnly of [false, true]) {
          const read = bench.machine.readRange({ ...all, sortTarget, sortOrder, limit, isKeysOnly });
          const { keyValues, hasMore, count } = readAll(read);
          const name = `${sortTarget} ${sortOrder} ${limit} ${isKeysOnly}`;
          const expected = sorted.slice(0, limit || sorted.length);
          const texts = [...keyValues].map(decodeKeyValue).map(({ key, value }) => `${key} ${Buffer.from(value)}`);
          assert.deepEqual(
            texts,
            expected.map(({ key, value }) => `${key} ${isKeysOnly ? "" : Buffer.from(value)}`),
            name,
          );
          assert.deepEqual([hasMore, count], [limit > 0 && limit < found.length, found.length], name);
        }
      }
    }
  }
});

test("a sort stays within its step budget and keeps no object per key", () => {
  const bench = new StoreBench();
  const keys = 6000;
  for (let i = 0; i < keys; i++) bench.put(`k${String(i).padStart(5, "0")}`, `${(i * 7919) % keys}`);
  const read = bench.machine.readRange(all);
  const compareBuffers = Buffer.prototype.compare;
  let comparisons = 0;
  let comparisonsMax = 0;
  Buffer.prototype.compare = function (this: Buffer, ...args: Parameters<Buffer["compare"]>) {
    comparisons++;
    return compareBuffers.apply(this, args);
  };
  try {
    let result = read.step(500);
    for (; result === undefined; result = read.step(500)) {
      comparisonsMax = Math.max(comparisonsMax, comparisons);
      comparisons = 0;
    }
    assert(result.keyValues instanceof KeyValueBlocks);
    assert.equal(result.keyValues.length, keys);
  } finally {
    Buffer.prototype.compare = compareBuffers;
  }
  assert(comparisonsMax < 10_000, `${comparisonsMax} comparisons in a step`);
});

test("a sort yields for any input size, and does not merge runs that are already ordered", () => {
  for (const [name, comparisonsPerRow, keyOf] of [
    ["shuffled", 20, (row: number) => (row * 7919) % 100_003],
    ["in order", 3, () => 0],
  ] as const) {
    let comparisons = 0;
    let stepMax = 0;
    const budget = new WorkBudget();
    const steps = orderInSteps(
      100_000,
      (a, b) => {
        comparisons++;
        return keyOf(a) - keyOf(b) || a - b;
      },
      budget,
    );
    let total = 0;
    for (;;) {
      budget.begin(1000);
      const { done, value } = steps.next();
      total += comparisons;
      stepMax = Math.max(stepMax, comparisons);
      comparisons = 0;
      if (done !== true) continue;
      for (let i = 1; i < value.length; i++) assert(keyOf(value[i - 1] as number) <= keyOf(value[i] as number));
      break;
    }
    assert(stepMax <= 50_000, `${name}: ${stepMax} comparisons in a step`);
    assert(total <= comparisonsPerRow * 100_000, `${name}: ${total} comparisons`);
  }
  assert.deepEqual([...finish((budget) => orderInSteps(3, (a, b) => b - a, budget))], [2, 1, 0]);
});
