// Emulates weights for the round_robin policy of grpc-js by repeating list entries. Entries with the same address share
// one connection.

/** Maximum list length after repetition. If there are more instances than this, each appears once. */
const maxEntries = 1250;
/**
 * Maximum repetitions of the lightest instance. Enough to round every count within `maxError`, and shares within 10%.
 */
const maxSteps = 12;
const maxError = 0.045;

/**
 * Repeats entries in proportion to their weights, evenly interleaved. Entries of weight 0 are omitted unless all have
 * weight 0. Shares are accurate to 10% if the lightest instance has at least 1% of the total weight; below that it
 * receives more than its share.
 */
export function repeatByWeight<E>(weighted: readonly { readonly entry: E; readonly weight: number }[]): readonly E[] {
  const wanted = weighted.filter(({ weight }) => weight > 0);
  if (wanted.length === 0) return weighted.map(({ entry }) => entry);
  const counts = countsFor(wanted.map(({ weight }) => weight));
  return wanted
    .flatMap(({ entry }, index) => {
      const count = counts[index]!;
      return Array.from({ length: count }, (_, turn) => ({ entry, at: (turn + 0.5) / count }));
    })
    .sort((a, b) => a.at - b.at)
    .map(({ entry }) => entry);
}

function countsFor(weights: readonly number[]): readonly number[] {
  const lightest = Math.min(...weights);
  let best: { readonly counts: readonly number[]; readonly error: number } | undefined;
  for (let steps = 1; steps <= maxSteps && (best?.error ?? 1) > maxError; steps++) {
    const exact = weights.map((weight) => (weight / lightest) * steps);
    const counts = exact.map(Math.round);
    if (counts.reduce((sum, count) => sum + count, 0) > Math.max(maxEntries, weights.length)) break;
    const error = Math.max(...exact.map((count, index) => Math.abs(counts[index]! / count - 1)));
    if (best === undefined || error < best.error) best = { counts, error };
  }
  if (best !== undefined) return best.counts;
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  // Reserve one entry per instance for those whose share rounds down to zero.
  const shared = maxEntries - weights.length;
  return weights.map((weight) => Math.max(1, Math.floor((weight / total) * shared)));
}
