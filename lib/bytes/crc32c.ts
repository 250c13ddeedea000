// CRC-32C (Castagnoli), which etcd uses for its hashes.
import { crc32c as zlibCrc32c } from "node:zlib";
import { crcTablesFor, crcWith } from "./crc32.ts";

// @types/node does not declare it yet.
declare module "node:zlib" {
  function crc32c(data: Uint8Array, value?: number): number;
}

const polynomial = 0x82f63b78;

const tables = crcTablesFor(polynomial);

/** For shorter inputs, the call of zlib costs more than it saves. */
const nativeFromBytes = 256;

/** Returns the checksum of the bytes in [start, end). Pass a previous checksum as `seed` to continue it. */
export function crc32c(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  if (end - start < nativeFromBytes) return crcWith(tables, bytes, start, end, seed);
  return zlibCrc32c(bytes.subarray(start, end), seed);
}

/** Returns the checksum of two concatenated byte sequences, given their checksums and the length of the second. */
export function joinCrc32c(first: number, second: number, secondBytes: number): number {
  // Advance the first checksum by one zero bit for each bit of the second sequence. That step is linear over GF(2), so
  // it can be expressed as a matrix and applied by repeated squaring.
  let shift = Uint32Array.from({ length: 32 }, (_, bit) => (bit === 0 ? polynomial : 2 ** (bit - 1)));
  let shifted = first;
  for (let bits = secondBytes * 8; bits > 0; bits = Math.floor(bits / 2)) {
    if (bits % 2 === 1) shifted = multiply(shift, shifted);
    const once = shift;
    shift = once.map((column) => multiply(once, column));
  }
  return (shifted ^ second) >>> 0;
}

function multiply(columns: Uint32Array, vector: number): number {
  let sum = 0;
  for (let bit = 0; bit < 32; bit++) if (((vector >>> bit) & 1) === 1) sum ^= columns[bit] as number;
  return sum >>> 0;
}
