// CRC-32 (ISO-HDLC, as in zlib). Every record on disk has one, because neither the file system nor LMDB detects bit
// flips. Short inputs are hashed in JavaScript, where the overhead of calling zlib would dominate.
import { crc32 as zlibCrc32 } from "node:zlib";

const nativeFromBytes = 128;

/** Returns the tables for slicing-by-8, in one array, so that a loop needs only one bounds limit and base address. */
export const crcTablesFor = (polynomial: number): Int32Array =>
  Int32Array.from({ length: 8 * 256 }, (_, index) => {
    let c = index & 0xff;
    for (let bit = 0; bit < 8 * ((index >>> 8) + 1); bit++) c = c & 1 ? (c >>> 1) ^ polynomial : c >>> 1;
    return c;
  });

const tables = crcTablesFor(0xedb88320);

/** Returns the checksum of the bytes in [start, end). Pass a previous checksum as `seed` to continue it. */
export function crc32(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  if (end - start < nativeFromBytes) return crcWith(tables, bytes, start, end, seed);
  return zlibCrc32(end - start === bytes.length ? bytes : bytes.subarray(start, end), seed);
}

/** Like {@link crc32}, for the polynomial of `tables`. */
export function crcWith(tables: Int32Array, bytes: Uint8Array, start: number, end: number, seed: number): number {
  let c = ~seed;
  let at = start;
  for (; at + 8 <= end; at += 8) {
    c =
      (tables[0x700 + ((c ^ (bytes[at] as number)) & 0xff)] as number) ^
      (tables[0x600 + (((c >>> 8) ^ (bytes[at + 1] as number)) & 0xff)] as number) ^
      (tables[0x500 + (((c >>> 16) ^ (bytes[at + 2] as number)) & 0xff)] as number) ^
      (tables[0x400 + ((c >>> 24) ^ (bytes[at + 3] as number))] as number) ^
      (tables[0x300 + (bytes[at + 4] as number)] as number) ^
      (tables[0x200 + (bytes[at + 5] as number)] as number) ^
      (tables[0x100 + (bytes[at + 6] as number)] as number) ^
      (tables[bytes[at + 7] as number] as number);
  }
  for (; at < end; at++) c = (tables[(c ^ (bytes[at] as number)) & 0xff] as number) ^ (c >>> 8);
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
  let at = 0;
  for (; at + 4 <= text.length; at += 4) {
    c =
      (tables[0x300 + ((c ^ text.charCodeAt(at)) & 0xff)] as number) ^
      (tables[0x200 + (((c >>> 8) ^ text.charCodeAt(at + 1)) & 0xff)] as number) ^
      (tables[0x100 + (((c >>> 16) ^ text.charCodeAt(at + 2)) & 0xff)] as number) ^
      (tables[((c >>> 24) ^ text.charCodeAt(at + 3)) & 0xff] as number);
  }
  for (; at < text.length; at++) c = (tables[(c ^ text.charCodeAt(at)) & 0xff] as number) ^ (c >>> 8);
  return ~c >>> 0;
}
