// CRC-32C (Castagnoli), which etcd uses for its hashes. Node has no native implementation, so this uses slicing-by-8.
import { crcTablesFor, crcWith } from "./crc32.ts";

const polynomial = 0x82f63b78;

const tables = crcTablesFor(polynomial);

/** For shorter inputs, creating a `DataView` costs more than it saves. */
const viewFromBytes = 256;

/** Returns the checksum of the bytes in [start, end). Pass a previous checksum as `seed` to continue it. */
export function crc32c(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  if (end - start < viewFromBytes) return crcWith(tables, bytes, start, end, seed);
  // In a process that has transferred a buffer, V8 checks at every read whether the buffer is detached. Words need fewer reads.
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let c = ~seed;
  let at = start;
  for (; at + 8 <= end; at += 8) {
    const low = c ^ view.getInt32(at, true);
    const high = view.getInt32(at + 4, true);
    c =
      (tables[0x700 + (low & 0xff)] as number) ^
      (tables[0x600 + ((low >>> 8) & 0xff)] as number) ^
      (tables[0x500 + ((low >>> 16) & 0xff)] as number) ^
      (tables[0x400 + (low >>> 24)] as number) ^
      (tables[0x300 + (high & 0xff)] as number) ^
      (tables[0x200 + ((high >>> 8) & 0xff)] as number) ^
      (tables[0x100 + ((high >>> 16) & 0xff)] as number) ^
      (tables[high >>> 24] as number);
  }
  return crcWith(tables, bytes, at, end, ~c);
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
