// What the strategies have in common. A pool is told of each candidate that comes or goes, so a pick needs no list.

/** The properties of an endpoint that a built-in strategy can use. */
export interface PickCandidate {
  /** The endpoint's key, stable across updates of the same instance. */
  readonly key: string;
  /** Relative load-balancing weight: positive, and small enough for sums. It is constant while in a pool. */
  readonly weight: number;
  /** Number of calls in flight, and of those that failed within the last second. */
  readonly pending: number;
}

/** The membership of a candidate in one pool, which extends it with its own state. */
export interface Seat<C> {
  readonly candidate: C;
}

export interface Pool<C> {
  add(candidate: C): Seat<C>;
  remove(seat: Seat<C>): void;
  /** Returns a seat that is not in `excluded`. There must be one, and `excluded` must be distinct seats of this pool. */
  pick(affinity: string | undefined, excluded: readonly Seat<C>[]): Seat<C>;
}

/** Removes an item in constant time, by moving the last one to its index. */
export function removeUnordered<T extends { index: number }>(items: T[], item: T): void {
  const last = items.pop()!;
  if (last === item) return;
  last.index = item.index;
  items[item.index] = last;
}

/** Weights of the same magnitude differ by less than a factor of two. */
export const magnitudeOf = (weight: number): number => Math.floor(Math.log2(weight));
