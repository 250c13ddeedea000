// An incremental merge sort, for inputs too large to sort without blocking the event loop. Short runs are sorted
// natively and then merged pairwise. It sorts indexes in typed arrays, which the garbage collector does not scan.
import type { Steps, WorkBudget } from "./work-budget.ts";

const runLength = 512;
/** Sorting this many items costs about as much as reading one row. */
const itemsPerRow = 4;

/**
 * Returns the indexes in [0, count), sorted by `compare`.
 * @param compare Must be a total order. For a stable sort, break ties by index.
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

/** Merges [from, middle) and [middle, to) of `source` into [from, to) of `target`. */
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
  // If the runs are already in order, as with equal values, copy them without merging.
  const isInOrder = middle === to || compare(source[middle - 1] as number, source[middle] as number) <= 0;
  while (!isInOrder && left < middle && right < to) {
    const isLeft = compare(source[left] as number, source[right] as number) <= 0;
    target[at++] = source[isLeft ? left++ : right++] as number;
    if (at % runLength === 0 && budget.spend(runLength / itemsPerRow)) yield;
  }
  target.set(source.subarray(left, middle), at);
  target.set(source.subarray(right, to), at + middle - left);
}

/** Returns a stably sorted copy of `items`. */
export function* sortInSteps<Item>(
  items: readonly Item[],
  compare: (a: Item, b: Item) => number,
  budget: WorkBudget,
): Steps<Item[]> {
  const compareRows = (a: number, b: number): number => compare(items[a] as Item, items[b] as Item) || a - b;
  return Array.from(yield* orderInSteps(items.length, compareRows, budget), (row) => items[row] as Item);
}
