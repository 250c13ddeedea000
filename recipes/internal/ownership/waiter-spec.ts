// What a contender needs to know of the queue that it stands in: where its own key lies, whose keys may come before it,
// and how many may be in at the same time. Locks, elections, semaphores and read-write locks differ in nothing else.
import type { Key, KeyRange, KeyValue } from "../../../sdk/index.ts";

/** Key metadata from a full read. The result of a keys-only read does not satisfy this type. */
export type KeyWithLease = Omit<KeyValue, "value">;

/** A contender's place, described before it is taken. */
export interface Place {
  /** The name that is contended for, as people know it. */
  readonly name: string;
  /** The key that stands for this contender. */
  readonly key: string;
  /** Where the keys of those lie that may have to be waited for. */
  readonly rivals: KeyRange;
  /** Whether a key that lies there belongs to a rival, or is somebody's data that only looks like one. */
  readonly isRival: (info: KeyWithLease) => boolean;
  /** How many may be in at a time, this contender among them. */
  readonly capacity: number;
}

/** What has to happen before it is worth looking at the queue again. */
export interface Obstacle {
  /** What to watch. */
  readonly range: Key | KeyRange;
  /** The keys that come before. */
  readonly ahead: ReadonlySet<string>;
  /** How many of them have to go. */
  readonly departures: number;
}

/** Keys looked at to find the one rival that matters. More are read only where other keys crowd the range. */
export const lookBackMax = 8;

/** How many keys before one's own have to be read to decide. Where several may be in, all count. */
export const lookBack = ({ capacity }: Place): number => (capacity === 1 ? lookBackMax : 0);

/**
 * Who has to leave before the contender whose key was created at `token` is in, judged by keys sorted by descending
 * create revision; `undefined` if nobody among them.
 *
 * Where one is in at a time only the nearest is waited for, so that a release wakes one waiter and not all of them.
 */
export function obstacleAmong(place: Place, keys: readonly KeyWithLease[], token: bigint): Obstacle | undefined {
  const ahead = keys.filter((info) => info.createRevision < token && place.isRival(info));
  const [nearest] = ahead;
  if (nearest === undefined || ahead.length < place.capacity) return undefined;
  if (place.capacity === 1) return { range: nearest.keyBytes, ahead: new Set([nearest.key]), departures: 1 };
  return {
    range: place.rivals,
    ahead: new Set(ahead.map(({ key }) => key)),
    departures: ahead.length - place.capacity + 1,
  };
}
