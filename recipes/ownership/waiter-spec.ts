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
  /** The range that contains the keys that can block this waiter. */
  readonly waiters: KeyRange;
  /** Returns whether a key in that range belongs to a holder or waiter, as opposed to unrelated data. */
  readonly isWaiter: (info: KeyWithLease) => boolean;
  /** Maximum number of concurrent holders, including this one. */
  readonly capacity: number;
  /** Receives each list of the keys in `waiters`, before it decides ownership. Throws to fail the acquisition. */
  readonly checkWaiters?: (keys: readonly KeyValue<Uint8Array>[]) => void;
}

/** The deletions to wait for before reading the queue again. */
export interface Blockers {
  /** The range to watch. */
  readonly range: Key | KeyRange;
  /** The keys ahead of the waiter. */
  readonly ahead: ReadonlySet<string>;
  /** How many of those keys must be deleted. */
  readonly count: number;
  /** The key to wait for, if there is only one. */
  readonly predecessor?: KeyWithLease;
}

/** Number of keys read to find the predecessor. More are read only if the range contains unrelated keys. */
export const maxLookBack = 8;

/** Returns how many preceding keys to read; 0 means all, which a semaphore needs to count its holders. */
export const lookBack = ({ capacity }: WaiterSpec): number => (capacity === 1 ? maxLookBack : 0);

/**
 * Returns the keys that block the waiter created at revision `token`, or `undefined` if there are none. `keys` must be
 * sorted by descending create revision.
 *
 * With capacity 1, only the immediate predecessor is watched, so that a release wakes a single waiter.
 */
export function findBlockers(place: WaiterSpec, keys: readonly KeyWithLease[], token: bigint): Blockers | undefined {
  const ahead = keys.filter((info) => info.createRevision < token && place.isWaiter(info));
  const [nearest] = ahead;
  if (nearest === undefined || ahead.length < place.capacity) return undefined;
  if (place.capacity === 1)
    return { range: nearest.keyBytes, ahead: new Set([nearest.key]), count: 1, predecessor: nearest };
  return {
    range: place.waiters,
    ahead: new Set(ahead.map(({ key }) => key)),
    count: ahead.length - place.capacity + 1,
  };
}
