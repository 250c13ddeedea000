// Binary search over sorted byte strings.
import type { ByteString } from "../bytes/byte-string.ts";

/** Returns the index of the first element >= `key`, or `sorted.length` if there is none. */
export function lowerBound(sorted: readonly ByteString[], key: ByteString): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] as ByteString) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
