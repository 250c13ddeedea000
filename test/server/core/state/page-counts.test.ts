// The count of a page is derived from that of the previous page, and must equal a full count.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import type { RangeOperation } from "../../../../server/core/state/command.ts";
import { PageCounts } from "../../../../server/core/state/mvcc/page-counts.ts";
import { keyOfKeyValue } from "../../../../server/core/state/mvcc/record.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { readAll } from "./finish.ts";
import { putOf, StoreBench } from "./store-bench.ts";

const keyOf = (number: number): string => `key ${String(number).padStart(4, "0")}`;

function pageOf(from: string, to: string | undefined, limit: number, revision = 0): RangeOperation {
  return {
    kind: "range",
    range: { kind: "interval", from, to },
    limit,
    revision,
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
}

function benchWith(keyCount: number): StoreBench {
  const bench = new StoreBench();
  for (let i = 0; i < keyCount; i++) bench.put(keyOf(i));
  return bench;
}

test("only the first page counts the rest of the range", (t) => {
  const bench = benchWith(1000);
  const revision = bench.machine.revision;
  const count = t.mock.method(bench.backend, "count");
  for (let sent = 0; sent < 1000; sent += 100) {
    // Clients continue either just after the last key or at the next one.
    const from = sent % 200 === 0 ? keyOf(sent) : `${keyOf(sent - 1)}\0`;
    count.mock.resetCalls();
    assert.equal(readAll(bench.machine.readRange(pageOf(from, "kez", 100, revision))).count, 1000 - sent);
    assert.equal(count.mock.callCount() > 0, sent === 0);
    bench.put(`${keyOf(900)} ${sent}`);
  }
});

test("interleaved paginated reads are exact during writes, incremental deletes and compaction", async () => {
  for (let seed = seedFromEnvironment(); seed < seedFromEnvironment() + 4; seed++) {
    const random = createRandom(seed);
    const bench = benchWith(900);
    const { machine } = bench;
    let live = new Set(Array.from({ length: 900 }, (_, i) => keyOf(i)));
    // Pairs of readers share a revision and page boundaries, and differ only in the end of their range.
    const startReaders = () =>
      [undefined, keyOf(850)].map((to) => ({
        to,
        from: keyOf(0),
        revision: machine.revision,
        keys: [...live].filter((key) => to === undefined || key < to).sort(),
      }));
    let readers = startReaders();
    const oldest = machine.revision;
    for (let round = 0; readers.length > 0; round++) {
      if (round === 2) {
        const range = { kind: "interval", from: keyOf(100), to: keyOf(800) } as const;
        const started = machine.begin(machine.appliedIndex + 1, 1, {
          kind: "delete-range",
          range,
          wantsPrevious: false,
        });
        assert.equal(started, "deleting");
        live = new Set([...live].filter((key) => key < range.from || key >= range.to));
      } else if (!machine.isAtCommandBoundary) machine.stepDeletion(300);
      else {
        const key = keyOf(random.below(1000));
        if (live.delete(key)) bench.delete(key);
        else {
          bench.put(key);
          live.add(key);
        }
        if (round === 1) bench.compact(oldest);
        if (random.below(4) === 0) await bench.flush();
      }
      if (round < 6) readers.push(...startReaders());
      for (const reader of readers) {
        const { keyValues, count } = readAll(machine.readRange(pageOf(reader.from, reader.to, 60, reader.revision)));
        assert.equal(count, reader.keys.length, `seed ${seed}`);
        const keys = Array.from(keyValues, (keyValue) => keyOfKeyValue(keyValue));
        assert.deepEqual(keys, reader.keys.splice(0, 60), `seed ${seed}`);
        reader.from = `${keys.at(-1)}\0`;
      }
      readers = readers.filter(({ keys }) => keys.length > 0);
    }
  }
});

test("a count within a txn is not reused after the txn has written again", () => {
  const bench = benchWith(10);
  const success = [putOf(keyOf(10)), pageOf(keyOf(0), "kez", 3), putOf(keyOf(11)), pageOf(keyOf(3), "kez", 3)];
  const { result } = bench.apply({ kind: "txn", compares: [], success, failure: [] });
  assert(result.kind === "txn");
  assert.deepEqual(
    result.results.flatMap((part) => (part.kind === "range" ? [part.count] : [])),
    [11, 9],
  );
  assert.equal(readAll(bench.machine.readRange(pageOf(keyOf(3), "kez", 3))).count, 9);
});

test("counts do not survive the installation of a snapshot", async () => {
  const bench = benchWith(10);
  assert.equal(readAll(bench.machine.readRange(pageOf(keyOf(0), "kez", 3))).count, 10);
  const other = benchWith(9);
  other.put(keyOf(0));
  const dump = await other.backend.dump(() => other.machine.recordPosition());
  await bench.backend.load(dump.chunks(), () => bench.machine.reload());
  assert.equal(readAll(bench.machine.readRange(pageOf(keyOf(3), "kez", 3))).count, 6);
});

test("the oldest counts are evicted, and long keys are not kept", () => {
  const counts = new PageCounts();
  for (let i = 0; i < 5000; i++) counts.keep(2, keyOf(i), undefined, i);
  counts.keep(2, "k".repeat(1_000_000), undefined, 1);
  assert(counts.bytes <= 128 * 1024);
  assert.equal(counts.find(2, keyOf(0), undefined), undefined);
  assert.equal(counts.find(2, keyOf(4999), undefined), 4999);
});
