// Sorts more than one turn of the event loop has time for: runs are sorted natively, then merged pair by pair. What is
// sorted are numbers of rows, in memory that the garbage collector does not look into.
import type { Steps, WorkBudget } from "./work-budget.ts";

const runLength = 512;
/** Comparing and moving an item costs a fraction of reading a row. */
const itemsPerRow = 4;

/**
 * The numbers from 0 to before `count` in the order of what they stand for.
 * @param compare Must tell any two numbers apart: whoever wants equals in the order of their numbers says so.
 */
export function* orderInSteps(
  count: number,
  compare: (a: number, b: number) => number,
  budget: WorkBudget,
): Steps<Uint32Array> {
  let order = new Uint32Array(count);
  for (let from = 0; from < count; from += runLength) {
    const run = Array.from({ length: Math.min(runLength, count - from) }, (_, i) => from + i);
    order.set(run.sort(compare), from);
    if (budget.spend(run.length / itemsPerRow)) yield;
  }
  let merged = new Uint32Array(count > runLength ? count : 0);
  for (let width = runLength; width < count; width *= 2) {
    for (let from = 0; from < count; from += width * 2) {
      const middle = Math.min(from + width, count);
      yield* merge(order, merged, from, middle, Math.min(middle + width, count), compare, budget);
    }
    [order, merged] = [merged, order];
  }
  return order;
}

/** Merges [from, middle) and [middle, to) of `source` into the same place of `target`. */
function* merge(
  source: Uint32Array,
  target: Uint32Array,
  from: number,
  middle: number,
  to: number,
  compare: (a: number, b: number) => number,
  budget: WorkBudget,
): Steps<void> {
  let left = from;
  let right = middle;
  let at = from;
  // What is in order already, as equal values are, is copied in one go.
  const isInOrder = middle === to || compare(source[middle - 1] as number, source[middle] as number) <= 0;
  while (!isInOrder && left < middle && right < to) {
    const isLeft = compare(source[left] as number, source[right] as number) <= 0;
    target[at++] = source[isLeft ? left++ : right++] as number;
    if (at % runLength === 0 && budget.spend(runLength / itemsPerRow)) yield;
  }
  target.set(source.subarray(left, middle), at);
  target.set(source.subarray(right, to), at + middle - left);
}

/** The items in order; equal ones stay as they are. */
export function* sortInSteps<Item>(
  items: readonly Item[],
  compare: (a: Item, b: Item) => number,
  budget: WorkBudget,
): Steps<Item[]> {
  const compareRows = (a: number, b: number): number => compare(items[a] as Item, items[b] as Item) || a - b;
  return Array.from(yield* orderInSteps(items.length, compareRows, budget), (row) => items[row] as Item);
}
