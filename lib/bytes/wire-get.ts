// Reads the fixed-size integers that wire-put.ts writes. There are no bounds checks.

/** Reads a big-endian 32-bit unsigned integer. */
export function readUint32(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] as number) << 24) | ((bytes[at + 1] as number) << 16);
  return (high | ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number)) >>> 0;
}

/** Reads a big-endian 48-bit unsigned integer. */
export function readUint48(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] as number) << 8) | (bytes[at + 1] as number);
  const low = readUint32(bytes, at + 2);
  // Return small values as int32, so that V8 does not allocate a heap number for them.
  return high === 0 && low <= 0x7fff_ffff ? low | 0 : high * 0x1_0000_0000 + low;
}
