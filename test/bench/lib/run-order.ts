/**
 * Alternates the order between runs (A B, B A, ...). The second server inherits the first one's dirty pages, so a fixed
 * order would bias the results.
 */
export function inOrderOfRun<BenchTarget>(contenders: readonly BenchTarget[], run: number): readonly BenchTarget[] {
  return run % 2 === 1 ? contenders : [...contenders].reverse();
}
