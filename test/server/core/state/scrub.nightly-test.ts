// The scrub must detect every corrupt row, and report nothing for a healthy store under writes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { CorruptRecordError } from "../../../../server/core/state/errors.ts";
import { putVersionRow, versionRowBytes } from "../../../../server/core/state/mvcc/record.ts";
import { scrub } from "../../../../server/core/state/scrub.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { WorkBudget } from "../../../../server/core/state/work-budget.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { createMemoryImage, type MemoryImage, MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { type TableName, tableNames } from "../../../../server/core/storage/tables.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { finish } from "./finish.ts";
import { StoreChecker } from "./store-checker.ts";

test("an incremental scrub reports no corruption during random histories", async () => {
  const checker = new StoreChecker(createRandom(seedFromEnvironment()).fork("scrub"));
  let budget = new WorkBudget();
  let steps = scrub(checker.machine.mvcc, budget);
  let { machine } = checker;
  let rounds = 0;
  for (let step = 0; step < 3000; step++) {
    await checker.step();
    if (machine !== checker.machine) {
      // A simulated crash replaced the state machine.
      ({ machine } = checker);
      budget = new WorkBudget();
      steps = scrub(machine.mvcc, budget);
    }
    budget.begin(20);
    if (steps.next().done !== true) continue;
    rounds++;
    steps = scrub(machine.mvcc, budget);
  }
  assert(rounds > 3, `${rounds} rounds`);
});

/** A store with rows of nearly every kind. */
async function filledImage(): Promise<MemoryImage> {
  const image = createMemoryImage();
  const backend = new BufferedBackend(new MemoryStore({ image }));
  const machine = new StateMachine(backend);
  let index = 0;
  const longKey = "long".repeat(300);
  const apply = (command: Parameters<StateMachine["apply"]>[2]) => machine.apply(++index, 1, command);
  const put = (key: string, value: string, lease = 0n) =>
    apply({
      kind: "put",
      key,
      value: Buffer.from(value),
      lease,
      ignoresValue: false,
      ignoresLease: false,
      wantsPrevious: false,
    });
  apply({ kind: "lease-grant", id: 7n, ttlSeconds: 100 });
  for (const round of ["1", "2", "3"]) for (const key of ["a", "b", longKey]) put(key, round, key === "b" ? 0n : 7n);
  apply({ kind: "delete-range", range: { kind: "key", key: "b" }, wantsPrevious: false });
  apply({ kind: "alarm", alarm: { memberId: 5n, type: "no-space" }, isRaised: true });
  apply({ kind: "compact", revision: 4, isPhysical: false });
  while (!machine.mvcc.sweep(100));
  machine.historyId = 9n;
  machine.recordPosition();
  await backend.flush(() => undefined);
  return image;
}

const lookThrough = (machine: StateMachine): void => finish((budget) => scrub(machine.mvcc, budget));

test("a bit flip in any row's key or value is detected", async () => {
  const image = await filledImage();
  const random = createRandom(seedFromEnvironment()).fork("flips");
  const machine = new StateMachine(new BufferedBackend(new MemoryStore({ image })));
  lookThrough(machine);
  const seen = new Set<TableName>();
  for (const table of tableNames) {
    for (const [key, value] of [...image[table].entries()]) {
      seen.add(table);
      const flipped = Buffer.from(value);
      const bit = random.below(flipped.length * 8);
      flipped[bit >>> 3] = (flipped[bit >>> 3] as number) ^ (1 << (bit & 7));
      image[table].set(key, flipped);
      assert.throws(() => lookThrough(machine), CorruptRecordError, `${table}: bit ${bit} of a value`);
      image[table].set(key, value);
      if (table === "meta") continue;
      const keyBytes = Buffer.from(key, "latin1");
      const keyBit = random.below(keyBytes.length * 8);
      keyBytes[keyBit >>> 3] = (keyBytes[keyBit >>> 3] as number) ^ (1 << (keyBit & 7));
      image[table].delete(key);
      image[table].set(keyBytes.toString("latin1"), value);
      assert.throws(() => lookThrough(machine), CorruptRecordError, `${table}: bit ${keyBit} of a key`);
      image[table].delete(keyBytes.toString("latin1"));
      image[table].set(key, value);
    }
  }
  lookThrough(machine);
  for (const table of ["current", "events", "history", "longCurrent", "longHistory", "prefixes", "leases"] as const)
    assert(seen.has(table), table);
});

test("stale and missing rows are detected", async () => {
  const image = await filledImage();
  const machine = new StateMachine(new BufferedBackend(new MemoryStore({ image })));
  // Simulate a stale page of `current`: an older version of the key with a valid checksum.
  const [key, value] = [...image.current.entries()].find(([name]) => name === "a") as [string, Uint8Array];
  const { mvcc } = machine;
  const before = mvcc.versionAt("a", mvcc.currentRevision - 4);
  assert(before !== undefined && before.modRevision < (mvcc.current("a")?.modRevision ?? 0));
  const stale = Buffer.alloc(versionRowBytes);
  putVersionRow({ bytes: stale, at: 0 }, before);
  image.current.set(key, stale);
  assert.throws(() => lookThrough(machine), CorruptRecordError);
  image.current.set(key, value);
  for (const [eventKey, event] of [...image.events.entries()]) {
    image.events.delete(eventKey);
    assert.throws(() => lookThrough(machine), CorruptRecordError);
    image.events.set(eventKey, event);
  }
  lookThrough(machine);
});
