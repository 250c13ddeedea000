// CRC-32C (Castagnoli), which etcd uses for its hashes. Node has no native implementation, so this uses slicing-by-8.
import { crcTableFor } from "./crc32.ts";

const polynomial = 0x82f63b78;

const table = crcTableFor(polynomial);
const [table0, table1, table2, table3] = [table(0), table(1), table(2), table(3)];
const [table4, table5, table6, table7] = [table(4), table(5), table(6), table(7)];

/** Returns the checksum of the bytes in [start, end). Pass a previous checksum as `seed` to continue it. */
export function crc32c(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  let c = ~seed;
  let at = start;
  for (; at + 8 <= end; at += 8) {
    c ^=
      (bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24);
    c =
      (table7[c & 0xff] as number) ^
      (table6[(c >>> 8) & 0xff] as number) ^
      (table5[(c >>> 16) & 0xff] as number) ^
      (table4[c >>> 24] as number) ^
      (table3[bytes[at + 4] as number] as number) ^
      (table2[bytes[at + 5] as number] as number) ^
      (table1[bytes[at + 6] as number] as number) ^
      (table0[bytes[at + 7] as number] as number);
  }
  for (; at < end; at++) c = (table0[(c ^ (bytes[at] as number)) & 0xff] as number) ^ (c >>> 8);
  return ~c >>> 0;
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
