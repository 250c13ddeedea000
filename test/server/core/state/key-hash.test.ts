// HashKV must match etcd's, regardless of logical and physical compaction.
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c, joinCrc32c } from "../../../../lib/bytes/crc32c.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import type { Command } from "../../../../server/core/state/command.ts";
import { type HashPoint, hashKeys } from "../../../../server/core/state/mvcc/key-hash.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { WorkBudget } from "../../../../server/core/state/work-budget.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { EtcdBucket, plainCrc32c } from "./etcd-bucket.ts";
import { NaiveStore } from "./naive-store.ts";
import { RandomCommands } from "./random-commands.ts";
import { putOf } from "./store-bench.ts";

test("CRC-32C matches the standard for any length and when computed in chunks", () => {
  assert.equal(crc32c(Buffer.from("123456789")), 0xe3069283);
  const bytes = Buffer.from(Array.from({ length: 403 }, (_, index) => (index * 37) % 251)).subarray(3);
  for (let start = 0; start < 9; start++) {
    for (let end = start; end <= bytes.length; end++) {
      assert.equal(crc32c(bytes, start, end), plainCrc32c(bytes.subarray(start, end)));
    }
  }
  assert.equal(crc32c(bytes, 41, 400, crc32c(bytes, 0, 41)), crc32c(bytes));
  for (const cut of [0, 1, 41, 400]) {
    assert.equal(joinCrc32c(crc32c(bytes, 0, cut), crc32c(bytes, cut), bytes.length - cut), crc32c(bytes));
  }
});

function machineOn(store = new MemoryStore()): { readonly machine: StateMachine; apply(command: Command): void } {
  const machine = new StateMachine(new BufferedBackend(store));
  let index = 0;
  return { machine, apply: (command) => void machine.apply(++index, 1, command) };
}

/** Hashes a few rows per step, calling `between` after each step. */
function hashIn(machine: StateMachine, point: HashPoint, between: () => void = () => undefined, rows = 3): number {
  const budget = new WorkBudget();
  const steps = hashKeys(machine.mvcc, point, budget);
  const release = machine.mvcc.pin(point.compactRevision, () => undefined);
  try {
    for (;;) {
      budget.begin(rows);
      const { done, value } = steps.next();
      if (done === true) return value;
      between();
    }
  } finally {
    release();
  }
}

test("a known history has the hashes that etcd reported for it", () => {
  const { machine, apply } = machineOn();
  const at = (revision: number, compactRevision: number, isOfCompaction = false): number =>
    hashIn(machine, { revision, compactRevision, isOfCompaction });
  assert.equal(at(1, -1), 1084519789);
  for (const key of ["sa", "sb", "sc", "sa", "sb"]) {
    apply({
      kind: "put",
      key,
      value: Buffer.from("v"),
      lease: 0n,
      ignoresValue: false,
      ignoresLease: false,
      wantsPrevious: false,
    });
  }
  assert.deepEqual(
    [2, 3, 4, 5, 6].map((revision) => at(revision, 0)),
    [3247022858, 154823142, 1614282056, 1328092673, 593544266],
  );
  apply({ kind: "compact", revision: 4, isPhysical: false });
  assert.deepEqual([at(4, -1, true), at(5, 4), at(6, 4)], [1614282056, 4107350533, 1777580251]);
  while (!machine.mvcc.sweep(10));
  assert.deepEqual([at(5, 4), at(6, 4)], [4107350533, 1777580251]);
});

test("hashes of large values match the etcd model, also if compaction has superseded them", () => {
  const { machine, apply } = machineOn();
  const naive = new NaiveStore();
  const sizes = [10, 200_000, 70_000, 70_000, 131_000, 5, 140_000, 9000, 140_000, 20];
  for (const [index, size] of sizes.entries()) {
    const put = putOf(`key ${index % 4}`, String(index).repeat(size));
    naive.apply(put);
    apply(put);
  }
  const bucket = new EtcdBucket();
  bucket.add(naive.events);
  const { revision } = naive;
  for (const compactRevision of [5, 9]) {
    apply({ kind: "compact", revision: compactRevision, isPhysical: false });
    bucket.compact(compactRevision);
    for (const rows of [1, 10_000]) {
      const point = { revision, compactRevision, isOfCompaction: false };
      assert.equal(hashIn(machine, point, undefined, rows), bucket.hash(revision).hash);
    }
  }
});

test("hashes of random histories match the etcd model during writes and physical compaction", () => {
  const seed = seedFromEnvironment();
  const random = createRandom(seed).fork("key-hash");
  for (let history = 0; history < 15; history++) {
    const { machine, apply } = machineOn();
    const naive = new NaiveStore();
    const bucket = new EtcdBucket();
    // Use few keys, so that the store is often empty.
    const keys = ["a", "b", "b/1", "\xff".repeat(901)].slice(0, 1 + random.below(4));
    const commands = new RandomCommands(random.fork(`commands ${history}`), keys);
    let told = 0;
    const applyOne = (command: Command): void => {
      naive.apply(command);
      apply(command);
      bucket.add(naive.events.slice(told));
      told = naive.events.length;
    };
    const goOn = (): void => {
      if (random.below(3) > 0) machine.mvcc.sweep(1 + random.below(3));
      else applyOne({ kind: "delete-range", range: { kind: "key", key: "a" }, wantsPrevious: false });
    };
    for (let step = 0; step < 150; step++) {
      const command = commands.command(naive.revision, naive.compactRevision);
      const { compactRevision } = naive;
      if (command.kind !== "compact") applyOne(command);
      else if (command.revision > compactRevision && command.revision <= naive.revision) {
        const { revision } = command;
        applyOne(command);
        bucket.compact(revision);
        const found = hashIn(machine, { revision, compactRevision, isOfCompaction: true }, goOn);
        assert.deepEqual({ hash: found, revision, compactRevision }, bucket.compactions.at(-1), `seed ${seed}`);
      }
      if (random.below(4) > 0) continue;
      const oldest = Math.max(1, naive.compactRevision);
      const revision = oldest + random.below(naive.revision - oldest + 1);
      const expected = bucket.hash(revision);
      const point = { revision, compactRevision: naive.compactRevision, isOfCompaction: false };
      assert.equal(hashIn(machine, point, goOn), expected.hash, `seed ${seed}, revision ${revision}`);
    }
  }
});
