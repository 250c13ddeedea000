// Drives the pool of a built-in strategy with whole lists, which is how tests state their cases.

import type { Random } from "../../../../lib/random.ts";
import { builtInPools } from "../../../../recipes/registry/resolver/pick.ts";
import type { PickCandidate, Pool, Seat } from "../../../../recipes/registry/resolver/pool.ts";

export type ListStrategy = <C extends PickCandidate>(
  candidates: readonly C[],
  affinity: string | undefined,
  random: Random,
) => C;

/** The pool keeps the source of random numbers of the first pick. */
export function listStrategy(name: keyof typeof builtInPools): ListStrategy {
  let pool: Pool<PickCandidate> | undefined;
  let previous: readonly PickCandidate[] = [];
  const seats = new Map<PickCandidate, Seat<PickCandidate>>();
  return (candidates, affinity, random) => {
    pool ??= new builtInPools[name](random);
    if (candidates !== previous) {
      for (const [candidate, seat] of seats) {
        if (candidates.some((each) => each === candidate)) continue;
        pool.remove(seat);
        seats.delete(candidate);
      }
      for (const candidate of candidates) if (!seats.has(candidate)) seats.set(candidate, pool.add(candidate));
      previous = candidates;
    }
    return pool.pick(affinity, []).candidate as (typeof candidates)[number];
  };
}
