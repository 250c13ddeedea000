// Keeps the keys of long wait queues in the order of their creation. Every waiter reads the few keys that were created just
// before its own, so scanning the queue each time would make a contended lock quadratic.
//
// An entry mirrors its range of the `current` table, because every `WriteTxn` reports here. Which ranges are cached
// differs between members, so the cache may serve responses only, and never a comparison or a write.
import { type KeyInterval, rangeIncludes } from "../key-range.ts";
import type { KeyVersion } from "./record.ts";

/** A shorter range is scanned about as fast. */
const minKeys = 16;
/** Every write is compared with each cached range. */
const maxRanges = 64;
const maxBytes = 2 * 1024 * 1024;

/** Estimated memory of a cached version. */
export const cachedBytesOf = ({ key }: KeyVersion): number => key.length + 128;

interface Entry {
  readonly range: KeyInterval;
  /** Sorted by {@link compareCreation}. */
  readonly versions: KeyVersion[];
  /** From this revision on, keys were only created, so the entry also gives the range as it was at any of those. */
  sinceRevision: number;
  bytes: number;
}

export class CreateOrderCache {
  /** Least recently read first. */
  readonly #entries = new Set<Entry>();
  #bytes = 0;

  /** Approximate memory usage in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Returns the stored versions of a range, oldest first, if those that were created up to `revision` are the range at
   * that revision. The result is valid until the next write.
   */
  find({ from, to }: KeyInterval, revision = Number.POSITIVE_INFINITY): readonly KeyVersion[] | undefined {
    for (const entry of this.#entries) {
      if (entry.range.from !== from || entry.range.to !== to) continue;
      this.#entries.delete(entry);
      this.#entries.add(entry);
      return revision >= entry.sinceRevision ? entry.versions : undefined;
    }
    return undefined;
  }

  /** Caches a range, given all of its stored versions and the revision that they reflect. */
  keep(range: KeyInterval, versions: readonly KeyVersion[], sinceRevision: number): void {
    if (versions.length < minKeys || this.find(range) !== undefined) return;
    const entry = { range, versions: [...versions].sort(compareCreation), sinceRevision, bytes: 0 };
    const rangeBytes = range.from.length + (range.to?.length ?? 0);
    this.#entries.add(entry);
    this.#resize(
      entry,
      versions.reduce((sum, version) => sum + cachedBytesOf(version), rangeBytes),
    );
  }

  /** Reports a write of the `current` table. */
  onPut({ key, modRevision, sub, createRevision, version, lease }: KeyVersion): void {
    for (const entry of this.#entries) {
      if (!rangeIncludes(entry.range, key)) continue;
      // The caller's object also refers to the value.
      const copy = { key, modRevision, sub, createRevision, version, lease };
      const at = indexOf(entry.versions, copy);
      if (entry.versions[at]?.key === key) {
        entry.versions[at] = copy;
        entry.sinceRevision = modRevision;
      } else {
        entry.versions.splice(at, 0, copy);
        this.#resize(entry, cachedBytesOf(copy));
      }
    }
  }

  /** Reports a removal from the `current` table. */
  onRemove(version: KeyVersion, revision: number): void {
    for (const entry of this.#entries) {
      if (!rangeIncludes(entry.range, version.key)) continue;
      entry.versions.splice(indexOf(entry.versions, version), 1);
      // The rows of an incremental delete are removed after later revisions.
      entry.sinceRevision = Math.max(entry.sinceRevision, revision);
      this.#resize(entry, -cachedBytesOf(version));
    }
  }

  clear(): void {
    this.#entries.clear();
    this.#bytes = 0;
  }

  #resize(entry: Entry, addedBytes: number): void {
    entry.bytes += addedBytes;
    this.#bytes += addedBytes;
    if (entry.versions.length < minKeys) this.#evict(entry);
    for (const oldest of this.#entries) {
      if (this.#bytes <= maxBytes && this.#entries.size <= maxRanges) break;
      this.#evict(oldest);
    }
  }

  #evict(entry: Entry): void {
    this.#entries.delete(entry);
    this.#bytes -= entry.bytes;
  }
}

type Creation = Pick<KeyVersion, "createRevision" | "key">;

const compareCreation = (a: Creation, b: Creation): number =>
  a.createRevision - b.createRevision || Number(a.key > b.key) - Number(a.key < b.key);

/** Returns the index of the first version that does not sort before `wanted`. */
function indexOf(versions: readonly KeyVersion[], wanted: Creation): number {
  let low = 0;
  let high = versions.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareCreation(versions[middle]!, wanted) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns how many of the cached `versions` were created up to `maxRevision`. */
export const countCreated = (versions: readonly KeyVersion[], maxRevision: number): number =>
  indexOf(versions, { createRevision: maxRevision + 1, key: "" });

/** Returns a part of the cached `versions` that includes the oldest or newest `count` of those created up to `maxRevision`. */
export function sliceByCreation(
  versions: readonly KeyVersion[],
  maxRevision: number,
  count: number,
  isNewest: boolean,
): KeyVersion[] {
  const end = countCreated(versions, maxRevision);
  if (!isNewest || end <= count) return versions.slice(0, Math.min(end, count));
  // Keys of one revision are returned in key order in both directions, so all of the oldest revision are candidates.
  return versions.slice(countCreated(versions, versions[end - count]!.createRevision - 1), end);
}
