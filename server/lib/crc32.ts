// CRC-32 (ISO-HDLC, as in zlib). Every record on disk has one, because neither the file system nor LMDB detects bit
// flips. Short inputs are hashed in JavaScript, where the overhead of calling zlib would dominate.
import { crc32 as zlibCrc32 } from "node:zlib";

const nativeFromBytes = 128;

/** Returns a function that builds the lookup table for a byte that is followed by `slice` more bytes. */
export const crcTableFor =
  (polynomial: number) =>
  (slice: number): Uint32Array =>
    Uint32Array.from({ length: 256 }, (_, byte) => {
      let c = byte;
      for (let bit = 0; bit < 8 * (slice + 1); bit++) c = c & 1 ? (c >>> 1) ^ polynomial : c >>> 1;
      return c;
    });

const table = crcTableFor(0xedb88320);
const [table0, table1, table2, table3] = [table(0), table(1), table(2), table(3)];

/** Returns the checksum of the bytes in [start, end). Pass a previous checksum as `seed` to continue it. */
export function crc32(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  if (end - start >= nativeFromBytes) {
    return zlibCrc32(end - start === bytes.length ? bytes : bytes.subarray(start, end), seed);
  }
  let c = ~seed;
  let at = start;
  for (; at + 4 <= end; at += 4) {
    c ^=
      (bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24);
    c =
      (table3[c & 0xff] as number) ^
      (table2[(c >>> 8) & 0xff] as number) ^
      (table1[(c >>> 16) & 0xff] as number) ^
      (table0[c >>> 24] as number);
  }
  for (; at < end; at++) c = (table0[(c ^ (bytes[at] as number)) & 0xff] as number) ^ (c >>> 8);
  return ~c >>> 0;
}

/**
 * The {@link crc32} of any data followed by its own checksum in little-endian order (RFC 1952, section 8). Comparing
 * against it verifies a record without parsing it.
 */
export const crc32Residue = 0x2144df1c;

/** Returns the checksum of a byte string, continuing from `seed`. */
export function crc32OfByteString(text: string, seed = 0): number {
  let c = ~seed;
  for (let at = 0; at < text.length; at++) {
    c = (table0[(c ^ text.charCodeAt(at)) & 0xff] as number) ^ (c >>> 8);
  }
  return ~c >>> 0;
}
