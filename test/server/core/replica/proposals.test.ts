// The outcomes that waiters of pending proposals receive.
import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics } from "../../../../lib/metrics.ts";
import { ReplicaError } from "../../../../server/core/replica/errors.ts";
import { outcomeOf, ProposalTable } from "../../../../server/core/replica/proposals/table.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

const compaction = { kind: "compact", revision: 5, isPhysical: false } as const;

test("shutdown reports an unknown outcome for pending proposals", async () => {
  const table = new ProposalTable({ proposer: 1, clock: new VirtualClock(), timeoutMs: 1000, metrics: noMetrics });
  const waiting = outcomeOf((waiter) => table.wait(table.nextId(), compaction, waiter));
  table.close();
  await assert.rejects(waiting, (error) => error instanceof ReplicaError && error.code === "stopped-waiting");
});

test("each waiter gets exactly one outcome or timeout, in any order", async () => {
  const clock = new VirtualClock();
  const table = new ProposalTable({ proposer: 1, clock, timeoutMs: 1000, metrics: noMetrics });
  const answers: string[] = [];
  const waiterOf = (name: string) => ({
    onOutcome: () => answers.push(`${name} done`),
    onFailure: (error: ReplicaError) => answers.push(`${name} ${error.code}`),
  });
  const outcome = { result: { kind: "lease-checkpoint", checkpoints: [] }, events: undefined } as const;
  const late = table.nextId();
  const ids = Array.from({ length: 3000 }, () => table.nextId());
  for (const [at, id] of ids.entries()) table.wait(id, compaction, waiterOf(String(at)));
  for (const at of ids.keys()) if (at % 2 === 0) table.resolve(ids[2998 - at]!, outcome);
  for (const id of ids) if (table.isWaiting(id)) table.reject(id, new ReplicaError("leader-changed"));
  for (const id of ids) table.resolve(id, outcome);
  assert.equal(answers.length, 3000);
  assert.equal(new Set(answers).size, 3000);
  assert.equal(answers.filter((answer) => answer.endsWith("done")).length, 1500);
  assert.equal(table.size, 0);
  // An ID that was assigned before the others but is registered after they have finished.
  await clock.advance(100);
  table.wait(late, compaction, waiterOf("late"));
  await clock.advance(1500);
  assert.equal(answers.at(-1), "late timed-out");
  assert.equal(table.size, 0);
});

test("a proposal that is being applied does not time out, but later ones do", async () => {
  const clock = new VirtualClock();
  const table = new ProposalTable({ proposer: 1, clock, timeoutMs: 1000, metrics: noMetrics });
  const answers: string[] = [];
  const ids = ["before", "wide", "behind"].map((name) => {
    const id = table.nextId();
    table.wait(id, compaction, {
      onOutcome: () => answers.push(`${name} done`),
      onFailure: ({ code }) => answers.push(`${name} ${code}`),
    });
    return id;
  });
  const wide = ids[1]!;
  table.begin(wide);
  await clock.advance(20_000);
  assert.deepEqual(answers, ["before timed-out", "behind timed-out"]);
  table.resolve(wide, { result: { kind: "lease-checkpoint", checkpoints: [] }, events: undefined });
  assert.equal(answers.at(-1), "wide done");
  assert.equal(table.size, 0);
});
