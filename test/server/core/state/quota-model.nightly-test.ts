// Prefix quotas in the state machine: the model-based test, its mutants, and the reserve for moves.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import type { Command, Operation } from "../../../../server/core/state/command.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { mutateEach } from "../../../robustness/mutation/mutate.ts";
import { iterations } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { QuotaChecker } from "./quota-checker.ts";

test("quota usage and rejections agree with the model on all members", async (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const checker = new QuotaChecker(createRandom(seed).fork("quota"));
  for (let step = 0; step < iterations(2000, 100_000); step++) await checker.step();
  t.diagnostic(JSON.stringify(checker.seen));
  for (const [name, count] of Object.entries(checker.seen)) assert(count > 0, `the test never reached ${name}`);
});

const names = [
  "state/quota-ignores-deletes",
  "state/quota-races-deletion",
  "state/quota-counts-twice",
  "state/quotas-not-reloaded",
];

for (const [name, build] of mutateEach(names)) {
  test(`mutant ${name} is killed`, async (t) => {
    const mutated: typeof import("./quota-checker.ts") = await import(
      new URL("test/server/core/state/quota-checker.ts", build).href
    );
    const checker = new mutated.QuotaChecker(createRandom(1).fork("quota"));
    let steps = 0;
    await assert.rejects(async () => {
      for (; steps < 20_000; steps++) await checker.step();
    }, assert.AssertionError);
    t.diagnostic(`after ${steps} steps`);
  });
}

const plain = { lease: 0n, wantsPrevious: false, ignoresValue: false, ignoresLease: false };
const put = (key: string, value = "item") => ({ kind: "put", key, value: Buffer.from(value), ...plain }) as const;

test("moves use a bounded reserve, which starts at the usage if the quota was set below it", () => {
  const machine = new StateMachine(new BufferedBackend(new MemoryStore({})));
  const passes = (command: Command): boolean =>
    machine.apply(machine.appliedIndex + 1, 1, command).result.kind !== "rejected";
  const remove = (key: string) =>
    ({ kind: "delete-range", range: { kind: "key", key }, wantsPrevious: false }) as const;
  const txn = (...success: Operation[]): Command => ({ kind: "txn", compares: [], success, failure: [] });
  /** Moves one value around, adding a key each time, until that is rejected. Returns the number of keys. */
  const fillReserve = (): number => {
    for (let n = 0; passes(txn(remove(`q/${n}`), put(`q/${n + 1}`), put(`q/extra${n}`, "x"))); n++) assert(n < 100);
    return machine.quotas.get("q/")!.keys;
  };
  assert(passes(txn(put("q/0"), ...Array.from({ length: 49 }, (_, n) => put(`q/old${n}`)))));
  assert(passes({ kind: "quota-set", prefix: "q/", maxKeys: 10, maxBytes: 0 }));
  assert(passes({ kind: "quota-count", prefix: "q/", maxKeys: 100 }));
  assert(!passes(txn(remove("q/0"), put("q/1", "other"), put("q/2", "x"))), "a different value is no move");
  assert.equal(fillReserve(), 50 + 16);
  assert(passes({ kind: "quota-set", prefix: "q/", maxKeys: 10, maxBytes: 0 }));
  assert(!passes(txn(remove("q/16"), put("q/17"), put("q/more", "x"))), "setting the same limits adds no reserve");
  assert(passes({ kind: "delete-range", range: { kind: "interval", from: "q/", to: "q0" }, wantsPrevious: false }));
  assert(passes(put("q/0")));
  assert.equal(fillReserve(), 10 + 16);
});

test("a write to a full prefix waits only until an incremental delete frees quota or leaves the prefix", () => {
  const options = { incrementalDeleteThreshold: 2, stepRows: 3, turnSteps: 1, maxEventsKept: 3 };
  const machine = new StateMachine(new BufferedBackend(new MemoryStore({})), options);
  const apply = (command: Command) => machine.apply(machine.appliedIndex + 1, 1, command);
  const begin = (command: Command): string => {
    const outcome = machine.begin(machine.appliedIndex + 1, 1, command);
    return typeof outcome === "string" ? outcome : outcome.result.kind;
  };
  apply({ kind: "lease-grant", id: 1n, ttlSeconds: 10 });
  for (const prefix of ["a/", "b/", "c/"]) {
    for (let n = 0; n < 5; n++) apply({ ...put(`${prefix}${n}`), lease: prefix === "c/" ? 1n : 0n });
    apply({ kind: "quota-set", prefix, maxKeys: 5, maxBytes: 0 });
    apply({ kind: "quota-count", prefix, maxKeys: 100 });
  }
  const range = { kind: "interval", from: "a/", to: "a/4" } as const;
  const deletes = [
    ["a/new", { kind: "delete-range", range, wantsPrevious: false }],
    ["c/new", { kind: "lease-revoke", id: 1n, expiry: undefined }],
  ] as const;
  for (const [key, command] of deletes) {
    assert.equal(begin(command), "deleting");
    assert.equal(begin(put("b/new")), "rejected");
    assert.equal(begin(put(key)), "blocked");
    while (machine.quotas.covering(key)[0]!.keys === 5) machine.stepDeletion();
    assert.equal(begin(put(key)), "put");
    assert(!machine.isAtCommandBoundary);
    while (machine.stepDeletion() === undefined);
  }
});
