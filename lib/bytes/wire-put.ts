// Writes integers and protobuf wire format into a preallocated buffer, without bounds checks. Use it when the message
// size is known in advance, and wire-writer.ts otherwise.

/** Returns the varint size in bytes of an integer in [0, 2^53]. */
export function varintLength(value: number): number {
  let length = 1;
  for (let limit = 0x80; value >= limit; limit *= 0x80) length++;
  return length;
}

/** Maximum varint size of an integer in [0, 2^53]. */
export const maxVarintBytes = 8;

/** Returns the varint size in bytes of a signed 64-bit integer. */
export function varint64Length(value: bigint): number {
  if (value >= 0n && value <= 0x1f_ffff_ffff_ffffn) return varintLength(Number(value));
  let length = 1;
  let rest = BigInt.asUintN(64, value);
  while (rest >= 0x80n) {
    rest >>= 7n;
    length++;
  }
  return length;
}

/** Writes an integer in [0, 2^53] as a varint and returns the end offset. */
export function putVarint(target: Uint8Array, at: number, value: number): number {
  let end = at;
  let rest = value;
  // Bitwise shifts truncate to 32 bits, so use division for larger values.
  while (rest > 0x7fff_ffff) {
    target[end++] = (rest % 0x80) | 0x80;
    rest = Math.floor(rest / 0x80);
  }
  while (rest >= 0x80) {
    target[end++] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
  }
  target[end++] = rest;
  return end;
}

/** Maximum varint size of a signed 64-bit integer. */
export const maxVarint64Bytes = 10;

/** Writes a signed 64-bit integer as a varint and returns the end offset. */
export function putVarint64(target: Uint8Array, at: number, value: bigint): number {
  if (value >= 0n && value <= 0x1f_ffff_ffff_ffffn) return putVarint(target, at, Number(value));
  // Split into three numbers to avoid bigint arithmetic. 28 bits encode to four varint bytes.
  const low = Number(BigInt.asUintN(28, value));
  const middle = Number(BigInt.asUintN(28, value >> 28n));
  const high = Number(BigInt.asUintN(8, value >> 56n));
  let end = at;
  for (let shift = 0; shift < 28; shift += 7) target[end++] = ((low >>> shift) & 0x7f) | 0x80;
  // The value is negative or above 2^53, so the first seven bytes all have the continuation bit.
  for (let shift = 0; shift < 21; shift += 7) target[end++] = ((middle >>> shift) & 0x7f) | 0x80;
  return putVarint(target, end, (middle >>> 21) + high * 0x80);
}

/** Writes a big-endian 48-bit unsigned integer and returns the end offset. */
export function putUint48(target: Uint8Array, at: number, value: number): number {
  const high = Math.floor(value / 0x1_0000_0000);
  target[at] = high >>> 8;
  target[at + 1] = high;
  return putUint32(target, at + 2, value >>> 0);
}

/** Writes a big-endian 32-bit unsigned integer and returns the end offset. */
export function putUint32(target: Uint8Array, at: number, value: number): number {
  target[at] = value >>> 24;
  target[at + 1] = value >>> 16;
  target[at + 2] = value >>> 8;
  target[at + 3] = value;
  return at + 4;
}

/** Copies bytes in a loop, which is faster than a native call for short inputs. Returns the end offset. */
export function putShort(target: Uint8Array, at: number, bytes: Uint8Array): number {
  for (let i = 0; i < bytes.length; i++) target[at + i] = bytes[i] as number;
  return at + bytes.length;
}

/** Up to this size, a loop is faster than `TypedArray.set`. */
const maxShortBytes = 48;

/** Copies [start, end) of `source` and returns the end offset. */
export function putRange(target: Uint8Array, at: number, source: Uint8Array, start: number, end: number): number {
  const length = end - start;
  if (length > maxShortBytes) target.set(new Uint8Array(source.buffer, source.byteOffset + start, length), at);
  else for (let i = 0; i < length; i++) target[at + i] = source[start + i] as number;
  return at + length;
}

/** Copies bytes and returns the end offset. */
export function putBytes(target: Uint8Array, at: number, bytes: Uint8Array): number {
  if (bytes.length <= maxShortBytes) return putShort(target, at, bytes);
  target.set(bytes, at);
  return at + bytes.length;
}
