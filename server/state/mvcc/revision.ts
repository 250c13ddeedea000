// A position in the store's history. `main` counts write transactions, and `sub` counts the events within one, from 0.
// Clients see only `main`. An empty store is at revision 1, so the first write has revision 2.
import {
  type ByteString,
  uint32FromByteString,
  uint32ToByteString,
  uint48FromByteString,
  uint48ToByteString,
} from "../../lib/byte-string.ts";

export interface Revision {
  readonly main: number;
  readonly sub: number;
}

/** The main revision of an empty store. */
export const initialRevision = 1;

/** Returns the key of an event in the `events` table. These keys sort in revision order. */
export function eventKeyOf(main: number, sub: number): ByteString {
  return uint48ToByteString(main) + uint32ToByteString(sub);
}

export function revisionOfEventKey(key: ByteString): Revision {
  return { main: uint48FromByteString(key, 0), sub: uint32FromByteString(key, 6) };
}
