// Describes a waiter: its key, the keys that can block it, and the number of concurrent holders. Mutexes, elections,
// semaphores and read-write locks differ only in these.
import type { Key, KeyRange, KeyValue } from "../../sdk/index.ts";

/** Key metadata from a full read. The result of a keys-only read does not satisfy this type. */
export type KeyWithLease = Omit<KeyValue, "value">;

export interface WaiterSpec {
  /** Name of the lock or election. */
  readonly name: string;
  /** The waiter's own key. */
  readonly key: string;
  readonly queue: WaitQueue;
  /** The queues of other kinds of lock, if `queue` does not include them. The waiter must pass each of them too. */
  readonly otherKinds?: readonly WaitQueue[];
}

export interface WaitQueue {
  /** The range that contains the keys that can block this waiter. */
  readonly waiters: KeyRange;
  /** Returns whether a key in that range belongs to a holder or waiter, as opposed to unrelated data. */
  readonly isWaiter: (info: KeyWithLease) => boolean;
  /** Maximum number of concurrent holders, including this one. */
  readonly capacity: number;
  /** Receives the oldest keys in `waiters` and those just before the own. Throws to fail the acquisition. */
  readonly checkWaiters?: (keys: readonly KeyValue<Uint8Array>[]) => void;
}

/** The deletions to wait for before reading the queue again. */
export interface Blockers extends Deletions {
  readonly queue: WaitQueue;
  /** The key to wait for, if there is only one. */
  readonly predecessor?: KeyWithLease;
}

export interface Deletions {
  /** The range to watch. */
  readonly range: Key | KeyRange;
  /** The keys ahead of the waiter. */
  readonly ahead: ReadonlySet<string>;
  /** How many of those keys must be deleted. */
  readonly count: number;
}

/** Returns the part of `earlier` that a later read still found, or `undefined` if enough of those keys are gone. */
export function remainingBlockers(earlier: Blockers, later: Blockers | undefined): Deletions | undefined {
  const ahead = new Set([...earlier.ahead].filter((key) => later?.ahead.has(key)));
  const count = earlier.count - (earlier.ahead.size - ahead.size);
  return count > 0 ? { range: earlier.range, ahead, count } : undefined;
}

/** Number of keys that a join reads. More are read only if these and the count leave its position open. */
export const minLookBack = 8;

/** Returns how many preceding keys a waiter reads. With twice the capacity, releases wake it at most once in vain. */
export const lookBack = ({ capacity }: WaitQueue): number => Math.max(minLookBack, Math.min(2 * capacity, 2 ** 31));

/**
 * Returns what a waiter must wait for, given at least `capacity` of the contenders just before it, newest first.
 *
 * With capacity 1, only the immediate predecessor is watched, so that a release wakes a single waiter. Otherwise the
 * watch covers the smallest range that contains the keys.
 */
export function toBlockers(queue: WaitQueue, ahead: readonly KeyWithLease[]): Blockers {
  const { capacity } = queue;
  const nearest = ahead[0]!;
  if (capacity === 1)
    return { queue, range: nearest.keyBytes, ahead: new Set([nearest.key]), count: 1, predecessor: nearest };
  const sorted = ahead.map(({ keyBytes }) => keyBytes).sort(Buffer.compare);
  return {
    queue,
    range: { from: sorted[0]!, to: Uint8Array.from([...sorted.at(-1)!, 0]) },
    ahead: new Set(ahead.map(({ key }) => key)),
    count: ahead.length - capacity + 1,
  };
}
