// Tests for the step sizes of incremental work.
import assert from "node:assert/strict";
import { test } from "node:test";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { StepSize } from "../../../../server/core/state/work-budget.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { putOf } from "./store-bench.ts";

/** Returns successive step sizes when each row takes `msPerRow`. */
function sizesAt(size: StepSize, msPerRow: number, steps: number): readonly number[] {
  return Array.from({ length: steps }, () => {
    const { rows } = size;
    size.note(rows * msPerRow);
    return rows;
  });
}

test("step sizes start small and converge on the target duration", () => {
  const size = new StepSize(32, 500, 1);
  assert.deepEqual(sizesAt(size, 0.001, 6), [32, 64, 128, 256, 500, 500], "quick ones grow to the most");
  assert.deepEqual(sizesAt(size, 0.01, 5), [500, 250, 125, 62, 62], "slow ones shrink until they fit");
  assert.deepEqual(sizesAt(size, 1, 3), [62, 32, 32], "but never below the least");
});

test("a maximum below the minimum takes precedence", () => {
  assert.deepEqual(sizesAt(new StepSize(32, 4, 1), 0, 2), [4, 4]);
});

test("a step of physical compaction is limited by the size of the values that it copies", () => {
  const machine = new StateMachine(new BufferedBackend(new MemoryStore()));
  const { mvcc } = machine;
  for (let index = 1; index <= 12; index++) machine.apply(index, 1, putOf("key", "v".repeat(600_000)));
  machine.apply(13, 1, { kind: "compact", revision: mvcc.currentRevision, isPhysical: false });
  let steps = 1;
  while (!mvcc.sweep(250)) steps++;
  assert.deepEqual([steps, mvcc.backend.rowCount("events")], [6, 1]);
});
