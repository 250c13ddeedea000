// Incremental deletes with concurrent and blocked commands.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command, DeleteRangeOperation, Operation, TxnOperation } from "../../../../server/core/state/command.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { WorkBudget } from "../../../../server/core/state/work-budget.ts";
import type { RowCursor } from "../../../../server/core/storage/backend.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { Memtable } from "../../../../server/core/storage/memtable.ts";
import { putOf, StoreBench } from "./store-bench.ts";

class CountingBackend extends BufferedBackend {
  scans = 0;

  override cursor(...range: Parameters<BufferedBackend["cursor"]>): RowCursor {
    this.scans++;
    return super.cursor(...range);
  }
}

test("a command blocked by an incremental delete is checked once, not on every retry", () => {
  const backend = new CountingBackend(new MemoryStore());
  const machine = new StateMachine(backend);
  for (let i = 1; i <= 1000; i++) machine.apply(i, 1, putOf(`key ${i}`, "value"));
  const deletion = {
    kind: "delete-range",
    range: { kind: "interval", from: "key", to: "kez" },
    wantsPrevious: false,
  } as const;
  assert.equal(machine.begin(1001, 1, deletion), "deleting");
  assert.equal(machine.begin(1002, 1, deletion), "blocked");
  backend.scans = 0;
  for (let turn = 0; turn < 100; turn++) assert.equal(machine.begin(1002, 1, deletion), "blocked");
  assert.equal(backend.scans, 0);
  while (machine.stepDeletion() === undefined);
  const again = machine.begin(1002, 1, deletion);
  assert(typeof again === "object" && again.result.kind === "delete-range" && again.result.deleted === 0);
});

/** Deletes keys while every third one is written again, starting at the end of the range. */
function deleteWhileWriting(deletion: Command, isInterleaved: boolean) {
  const keyCount = 600;
  const { machine, backend } = new StoreBench();
  const begin = (command: Command) => machine.begin(machine.appliedIndex + 1, 1, command);
  const keyOf = (i: number): string => `key ${String(i).padStart(4, "0")}`;
  begin({ kind: "lease-grant", id: 7n, ttlSeconds: 60 });
  for (let i = 0; i < keyCount; i++) begin(putOf(keyOf(i), "old", { lease: 7n }));
  const finish = (): void => {
    while (!machine.isAtCommandBoundary) machine.stepDeletion();
  };
  assert.equal(begin(deletion), "deleting");
  if (!isInterleaved) finish();
  let blocked = 0;
  for (let i = keyCount - 1; i >= 0; i -= 3) {
    const put = putOf(keyOf(i), "new");
    if (begin(put) === "blocked") {
      blocked++;
      finish();
      begin(put);
    }
    if (!machine.isAtCommandBoundary) machine.stepDeletion(1);
  }
  finish();
  const tables = ["current", "events", "history", "leaseKeys"] as const;
  return { blocked, rows: tables.map((table) => [...backend.scan(table, "", undefined)]) };
}

const deleteAll: DeleteRangeOperation = {
  kind: "delete-range",
  range: { kind: "interval", from: "key", to: "kez" },
  wantsPrevious: false,
};

for (const deletion of [deleteAll, { kind: "lease-revoke", id: 7n, expiry: undefined } as const]) {
  test(`writes to the keys of an incremental ${deletion.kind} do not wait, and leave the same rows`, () => {
    const { blocked, rows } = deleteWhileWriting(deletion, true);
    assert.equal(blocked, 0);
    assert.deepEqual(rows, deleteWhileWriting(deletion, false).rows);
  });
}

test("a write waits once the keys that were removed ahead of their turn reach their memory limit", () => {
  const bench = new StoreBench();
  const { machine } = bench;
  const keys = Array.from({ length: 4000 }, (_, i) => `key ${i}`.padEnd(900));
  for (const key of keys) bench.put(key);
  assert.equal(machine.begin(machine.appliedIndex + 1, 1, deleteAll), "deleting");
  const written = keys.findIndex((key) => machine.begin(machine.appliedIndex + 1, 1, putOf(key)) === "blocked");
  assert(written > 3000, `blocked after ${written} puts`);
  assert(machine.deletionBytes >= 4 * 2 ** 20);
  while (machine.stepDeletion() === undefined);
  assert.equal(machine.deletionBytes, 0);
  assert.equal(bench.backend.rowCount("current"), written);
});

test("a nested txn with many writes waits, instead of removing all of its keys in one step", () => {
  const bench = new StoreBench();
  const { machine, backend } = bench;
  const txnOf = (success: readonly Operation[]): TxnOperation => ({ kind: "txn", compares: [], success, failure: [] });
  const inner = Array.from({ length: 20 }, (_, i) =>
    txnOf(Array.from({ length: 64 }, (_, j) => putOf(`key ${i} ${j}`))),
  );
  bench.apply(txnOf(inner));
  const begin = (command: Command) => machine.begin(machine.appliedIndex + 1, 1, command, undefined, 10_000);
  assert.equal(begin(deleteAll), "deleting");
  assert.equal(typeof begin(txnOf(inner.slice(0, 2))), "object");
  assert.equal(begin(txnOf(inner)), "blocked");
  assert.equal(backend.rowCount("current"), 20 * 64);
});

for (const prefix of ["key", "key".padEnd(950)]) {
  test(`a range skips the tombstones of interleaved deletes in steps (${prefix.length}-byte prefix)`, async (t) => {
    const keyOf = (i: number): string => prefix + String(i).padStart(4, "0");
    const rewritten = [700, 701, 1499].map(keyOf);
    for (const isMoved of [false, true]) {
      const bench = new StoreBench();
      for (let i = 0; i < 1500; i++) bench.put(keyOf(i));
      await bench.flush();
      const revisionBefore = bench.machine.mvcc.currentRevision;
      // Deletes that are out of order leave no record of an empty range.
      for (let i = 0; i < 1500; i++) bench.delete(keyOf((i * 749) % 1500));
      for (const key of rewritten) bench.put(key);
      const { mvcc } = bench.machine;
      const everything = { kind: "interval", from: "", to: undefined } as const;
      const scan = mvcc.scan(everything, mvcc.currentRevision, { limit: 0, isCounted: true });
      if (isMoved) bench.delete(keyOf(700));
      const locate = t.mock.method(Memtable.prototype, "locate");
      for (let isDone = false; !isDone; locate.mock.resetCalls()) {
        isDone = scan.step(100);
        assert(locate.mock.callCount() < 600, `one step read ${locate.mock.callCount()} buffered rows`);
      }
      locate.mock.restore();
      assert.deepEqual(
        scan.take().map(({ key }) => key),
        rewritten,
      );
      const earlier = mvcc.scan(everything, revisionBefore, { limit: 0, isCounted: true });
      while (!earlier.step(100));
      assert.equal(earlier.count, 1500);
      const steps = mvcc.storedIn(everything, 10, new WorkBudget());
      let step = steps.next();
      while (step.done !== true) step = steps.next();
      const stored = step.value.map(({ key }) => key);
      assert.deepEqual(stored, rewritten.slice(Number(isMoved)));
    }
  });
}

const numberedKey = (i: number): string => `key ${String(i).padStart(4, "0")}`;

/** Returns a store with `before` keys, then 3,000 unflushed tombstones, then `after` keys. */
async function storeWithTombstones(before: number, after: number): Promise<StoreBench> {
  const bench = new StoreBench();
  for (let i = 0; i < before + 3000 + after; i++) bench.put(numberedKey(i));
  await bench.flush();
  // Deletes that are out of order leave no record of an empty range.
  for (let i = 0; i < 3000; i++) bench.delete(numberedKey(before + ((i * 1499) % 3000)));
  return bench;
}

for (const [before, after] of [
  [0, 0],
  [3, 3],
  [0, 400],
  [400, 3],
] as const) {
  test(`a delete skips tombstones in steps, with ${before} keys before and ${after} after them`, async (t) => {
    const { machine, backend } = await storeWithTombstones(before, after);
    const revision = machine.mvcc.currentRevision + Math.sign(before + after);
    const index = machine.appliedIndex + 1;
    const locate = t.mock.method(Memtable.prototype, "locate");
    let outcome = machine.begin(index, 1, { ...deleteAll, wantsPrevious: true }, undefined, 100);
    for (;;) {
      assert(locate.mock.callCount() < 1500, `one step read ${locate.mock.callCount()} buffered rows`);
      locate.mock.resetCalls();
      if (typeof outcome !== "string") break;
      outcome = (outcome === "deleting" ? machine.stepDeletion(100) : machine.step(100)) ?? outcome;
    }
    assert(outcome.result.kind === "delete-range");
    const { deleted, previous } = outcome.result;
    assert.deepEqual([deleted, previous.length, backend.rowCount("current")], [before + after, before + after, 0]);
    assert.deepEqual([outcome.result.revision, machine.mvcc.currentRevision], [revision, revision]);
    assert.equal(machine.appliedIndex, index);
  });
}

test("a delete over many tombstones waits for an incremental delete, because it may become one too", async () => {
  const bench = await storeWithTombstones(0, 400);
  const { machine } = bench;
  for (let i = 0; i < 400; i++) bench.put(`other ${i}`);
  const range = { kind: "interval", from: "other", to: undefined } as const;
  assert.equal(machine.begin(machine.appliedIndex + 1, 1, { ...deleteAll, range }), "deleting");
  assert.equal(machine.begin(machine.appliedIndex + 1, 1, deleteAll), "blocked");
});
