// Order-preserving escaping for composite table keys, which must sort by user key first and then by a suffix. A zero
// byte is encoded as 00 FF, and 00 01 terminates the key.
//
//     "a" + 5  ->  61 00 01 05        sorts before        "a\0" + 2  ->  61 00 FF 00 01 02
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";

const terminator = "\0\x01";

/** Escapes and terminates a key. This adds 2 bytes, plus 1 for each zero byte. */
export function escapeKey(key: ByteString): ByteString {
  return (key.includes("\0") ? key.replaceAll("\0", "\0\xff") : key) + terminator;
}

/** Returns the end offset of the escaped key that begins at `start`. */
export function escapedKeyEnd(text: ByteString, start: number): number {
  for (let at = text.indexOf("\0", start); at !== -1; at = text.indexOf("\0", at + 2)) {
    if (text.charCodeAt(at + 1) === 1) return at + 2;
  }
  return text.length;
}

/** Decodes the escaped key that begins at `start`. */
export function unescapeKey(text: ByteString, start: number): ByteString {
  const escaped = text.slice(start, escapedKeyEnd(text, start) - terminator.length);
  return escaped.includes("\0") ? escaped.replaceAll("\0\xff", "\0") : escaped;
}
