// The server represents keys as byte strings: JavaScript strings with one character (code 0 to 255) per byte. They are
// immutable, compare in byte order with `<`, work as Map keys and are much cheaper than Buffers, since V8 stores one
// byte per character. They are converted only at the boundaries: wire codecs, WAL and storage engine.
/** A Latin-1 string with one character per byte. `length` is the size in bytes, and `<` compares in byte order. */
export type ByteString = string;

// Node's native implementations of Latin-1 `toString` and `write`. They are missing from its type declarations.
const latin1 = Buffer.prototype as unknown as {
  latin1Slice(this: Uint8Array, start: number, end: number): string;
  latin1Write(this: Uint8Array, text: string, offset: number, length: number): number;
};

/** Converts the bytes in [start, end) to a byte string. */
export function byteStringFrom(bytes: Uint8Array, start = 0, end: number = bytes.length): ByteString {
  return latin1.latin1Slice.call(bytes, start, end);
}

/** Up to this length, a loop is faster than the native call. */
const maxInlineLength = 24;

/** Writes `text` at `offset` and returns the end offset. `target` must be large enough. */
export function writeByteString(target: Uint8Array, text: ByteString, offset: number): number {
  if (text.length > maxInlineLength) return offset + latin1.latin1Write.call(target, text, offset, text.length);
  for (let at = 0; at < text.length; at++) target[offset + at] = text.charCodeAt(at);
  return offset + text.length;
}

/** Copies `text` into a new buffer. */
export function bytesOf(text: ByteString): Uint8Array {
  return Buffer.from(text, "latin1");
}

/** Returns the exclusive range end for a key prefix, or undefined if there is none (all bytes are 0xff). */
export function endOfPrefix(prefix: ByteString): ByteString | undefined {
  let last = prefix.length - 1;
  while (last >= 0 && prefix.charCodeAt(last) === 0xff) last--;
  if (last < 0) return undefined;
  return prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}

/** Encodes `value` as 6 big-endian bytes, so that the strings sort in numeric order. */
export function uint48ToByteString(value: number): ByteString {
  const high = Math.floor(value / 0x1_0000_0000);
  const low = value >>> 0;
  return String.fromCharCode(
    (high >>> 8) & 0xff,
    high & 0xff,
    low >>> 24,
    (low >>> 16) & 0xff,
    (low >>> 8) & 0xff,
    low & 0xff,
  );
}

/** Decodes the big-endian 48-bit integer at `offset`. */
export function uint48FromByteString(text: ByteString, offset: number): number {
  const high = text.charCodeAt(offset) * 0x100 + text.charCodeAt(offset + 1);
  return high * 0x1_0000_0000 + uint32FromByteString(text, offset + 2);
}

/** Decodes the big-endian 32-bit integer at `offset`. */
export function uint32FromByteString(text: ByteString, offset: number): number {
  return (
    ((text.charCodeAt(offset) << 24) |
      (text.charCodeAt(offset + 1) << 16) |
      (text.charCodeAt(offset + 2) << 8) |
      text.charCodeAt(offset + 3)) >>>
    0
  );
}

export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Compares keys in byte order. */
export function compareKeys(a: ByteString, b: ByteString): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
