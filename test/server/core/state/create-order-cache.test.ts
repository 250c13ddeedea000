// Reads of a wait queue must return the same with and without the cache, whatever is applied between their steps.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import type { Command, Operation, RangeOperation } from "../../../../server/core/state/command.ts";
import { keyRangeOf } from "../../../../server/core/state/key-range.ts";
import type { RangeResult } from "../../../../server/core/state/range-read.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { readAll } from "./finish.ts";
import { putOf, StoreBench } from "./store-bench.ts";

const newest: RangeOperation = {
  kind: "range",
  range: keyRangeOf("k", "l"),
  limit: 8,
  revision: 0,
  sortOrder: "descend",
  sortTarget: "create",
  isSerializable: false,
  isKeysOnly: false,
  isCountOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

/** This filter passes every key, but requires a scan. */
const scanned = (read: RangeOperation): RangeOperation => ({ ...read, minModRevision: 1 });
const txnOf = (success: readonly Operation[]): Command => ({ kind: "txn", compares: [], success, failure: [] });
const describe = (result: RangeResult) => ({
  ...result,
  keyValues: [...result.keyValues].map((bytes) => Buffer.from(bytes).toString("hex")),
});

test("reads of a wait queue match a scan", (t) => {
  const random = createRandom(seedFromEnvironment()).fork("create order");
  const pick = <T>(...choices: T[]): T => choices[random.below(choices.length)]!;
  const bench = new StoreBench();
  const { machine } = bench;
  const { mock } = t.mock.method(machine.mvcc.createOrder, "find");
  const recentRevision = () => Math.max(1, machine.mvcc.currentRevision - random.below(20));
  const anyWrite = (): Operation => {
    const key = `k${random.below(400)}`;
    if (random.below(3) > 0) return putOf(key, `${random.below(100)}`);
    return { kind: "delete-range", range: keyRangeOf(key, ""), wantsPrevious: false };
  };
  const anyRead = (): RangeOperation => ({
    ...newest,
    range: pick(newest.range, keyRangeOf("k", "k3"), keyRangeOf("k2", "k3"), keyRangeOf("k2", "\0")),
    limit: pick(1, 2, 8, 30, 1000),
    revision: pick(0, 0, 0, recentRevision()),
    sortOrder: pick("ascend", "descend"),
    isKeysOnly: pick(false, true),
    maxCreateRevision: pick(0, 0, -1, 2 ** 60, recentRevision(), recentRevision()),
  });
  const checkRead = (betweenSteps: () => unknown): void => {
    const operation = anyRead();
    const expected = describe(readAll(machine.readRange(scanned(operation))));
    const read = machine.readRange(operation);
    let result = read.step(pick(5, 10_000));
    for (; result === undefined; result = read.step(200)) betweenSteps();
    assert.deepEqual(describe(result), expected, JSON.stringify(operation));
  };
  for (let round = 0; round < 6; round++) {
    for (let step = 0; step < 40; step++) {
      const read = anyRead();
      const writes = Array.from({ length: pick(1, 3, 30) }, anyWrite);
      const { result } = bench.apply(txnOf([...writes, read, scanned(read), anyWrite()]));
      assert(result.kind === "txn");
      const [actual, expected] = result.results.filter((one) => one.kind === "range").map(describe);
      assert.deepEqual(actual, expected, JSON.stringify(read));
      checkRead(() => bench.apply(txnOf([anyWrite()])));
    }
    bench.apply(txnOf(Array.from({ length: 600 }, (_, index) => putOf(`k20-${index}`))));
    const deletion: Command = {
      kind: "delete-range",
      range: keyRangeOf(pick("k", "k2"), pick("k21", "l")),
      wantsPrevious: false,
    };
    assert.equal(machine.begin(machine.appliedIndex + 1, 1, deletion), "deleting");
    for (let step = 0; step < 5; step++) checkRead(() => undefined);
    while (!machine.isAtCommandBoundary) machine.stepDeletion();
  }
  assert(mock.calls.filter(({ result }) => result !== undefined).length > 50, "too few reads used the cache");
});

function cachedQueue(): StoreBench {
  const bench = new StoreBench();
  for (let index = 0; index < 20; index++) bench.put(`k${index}`);
  readAll(bench.machine.readRange(newest));
  assert(bench.machine.mvcc.createOrder.bytes > 0);
  return bench;
}

test("a reload empties the cache", () => {
  const { mvcc } = cachedQueue().machine;
  mvcc.reload(mvcc.position);
  assert.equal(mvcc.createOrder.find({ kind: "interval", from: "k", to: "l" }), undefined);
});

test("a queue leaves the cache when it drains or outgrows it", () => {
  const [drained, grown] = [cachedQueue(), cachedQueue()];
  for (let index = 0; index < 20; index++) drained.delete(`k${index}`);
  for (let index = 0; index < 2100; index++) grown.put(`k${index}`.padEnd(900));
  for (const { machine } of [drained, grown]) {
    const [actual, expected] = [newest, scanned(newest)].map((read) => describe(readAll(machine.readRange(read))));
    assert.deepEqual(actual, expected);
    assert.equal(machine.mvcc.createOrder.bytes, 0);
  }
});

test("the cache keeps the 64 ranges that were read last", () => {
  const { machine } = cachedQueue();
  const ranges = Array.from({ length: 100 }, (_, index) => ({ kind: "interval", from: "k", to: `l${index}` }) as const);
  for (const range of ranges) readAll(machine.readRange({ ...newest, range }));
  assert.deepEqual(
    ranges.filter((range) => machine.mvcc.createOrder.find(range)),
    ranges.slice(-64),
  );
});
