// Groups keys by their leading path segments and sums their sizes, like `du` for a key space.
import type { ByteString } from "../bytes/byte-string.ts";

export interface PrefixGroup {
  readonly prefix: ByteString;
  keys: number;
  bytes: number;
}

/** Slashes further than this from the start of the search are ignored, which limits the size of a group's name. */
const maxPathBytes = 256;

/**
 * Returns the group of a key under `prefix`: the key up to its `depth`th slash after the prefix, or up to its last one
 * if it has fewer. A leading slash does not count.
 */
export function groupOf(key: ByteString, prefix: ByteString, depth: number): ByteString {
  let end = prefix.length;
  for (let segments = 0; segments < depth; segments++) {
    const slash = key.indexOf("/", end + 1);
    if (slash < 0 || slash >= prefix.length + maxPathBytes) break;
    end = slash + 1;
  }
  return key.slice(0, end);
}

/** Sums the groups of a scan in key order. */
export class PrefixGroups {
  readonly #groups = new Map<ByteString, PrefixGroup>();

  add(prefix: ByteString, keys: number, bytes: number): void {
    const group = this.#groups.getOrInsertComputed(prefix, () => ({ prefix, keys: 0, bytes: 0 }));
    group.keys += keys;
    group.bytes += bytes;
  }

  /**
   * Bounds memory use without changing the result of `largest(count, by)`, by dropping all other finished groups.
   * @param nextKey The key at which the scan continues. Only groups that are prefixes of it can still grow.
   */
  prune(count: number, by: "keys" | "bytes", nextKey: ByteString): void {
    for (const { prefix } of this.largest(Number.POSITIVE_INFINITY, by).slice(count))
      if (!nextKey.startsWith(prefix)) this.#groups.delete(prefix);
  }

  largest(count: number, by: "keys" | "bytes"): PrefixGroup[] {
    return [...this.#groups.values()].sort((a, b) => b[by] - a[by]).slice(0, count);
  }
}
