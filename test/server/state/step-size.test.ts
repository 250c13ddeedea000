// Tests for adaptive step sizes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { StepSize } from "../../../server/state/work-budget.ts";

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
