// Steps of a size that takes the time it should.
import assert from "node:assert/strict";
import { test } from "node:test";
import { StepSize } from "../../../server/state/work-budget.ts";

/** Sizes of steps that take as long as `msPerRow` says. */
function sizesAt(size: StepSize, msPerRow: number, steps: number): readonly number[] {
  return Array.from({ length: steps }, () => {
    const { rows } = size;
    size.note(rows * msPerRow);
    return rows;
  });
}

test("steps begin small, and take about the time they should whatever a row takes", () => {
  const size = new StepSize(32, 500, 1);
  assert.deepEqual(sizesAt(size, 0.001, 6), [32, 64, 128, 256, 500, 500], "quick ones grow to the most");
  assert.deepEqual(sizesAt(size, 0.01, 5), [500, 250, 125, 62, 62], "slow ones shrink until they fit");
  assert.deepEqual(sizesAt(size, 1, 3), [62, 32, 32], "but never below the least");
});

test("a most that is below the least counts for both", () => {
  assert.deepEqual(sizesAt(new StepSize(32, 4, 1), 0, 2), [4, 4]);
});
