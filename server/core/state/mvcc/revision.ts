// A position in the store's history. `main` counts write transactions, and `sub` counts the events within one, from 0.
// Clients see only `main`. An empty store is at revision 1, so the first write has revision 2.
import { type ByteString, uint32FromByteString, uint48FromByteString } from "../../../../lib/bytes/byte-string.ts";

export interface Revision {
  readonly main: number;
  readonly sub: number;
}

/** The main revision of an empty store. */
export const initialRevision = 1;

/** Upper bound for revisions, which take 48 bits in table keys. */
export const revisionEnd = 2 ** 48 - 1;

/** Returns the key of an event in the `events` table. These keys sort in revision order. */
export function eventKeyOf(main: number, sub: number): ByteString {
  const high = Math.floor(main / 0x1_0000_0000);
  // One call instead of two strings and their concatenation.
  return String.fromCharCode(
    high >>> 8,
    high & 0xff,
    main >>> 24,
    (main >>> 16) & 0xff,
    (main >>> 8) & 0xff,
    main & 0xff,
    sub >>> 24,
    (sub >>> 16) & 0xff,
    (sub >>> 8) & 0xff,
    sub & 0xff,
  );
}

export function revisionOfEventKey(key: ByteString): Revision {
  return { main: uint48FromByteString(key, 0), sub: uint32FromByteString(key, 6) };
}
