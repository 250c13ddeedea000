// Decodes UTF-8 without losing invalid bytes. Each becomes a lone low surrogate (U+DC80 to U+DCFF), which cannot occur
// in a well-formed string, so callers can escape it or convert it back.
import { isUtf8 } from "node:buffer";

/** Decodes UTF-8, representing each invalid byte as a lone low surrogate. */
export function fromBytes(bytes: Buffer): string {
  const text = bytes.toString("utf8");
  if (!text.includes("\uFFFD")) return text;
  let result = "";
  for (let at = 0; at < bytes.length;) {
    const length = [1, 2, 3, 4].find((size) => isUtf8(bytes.subarray(at, at + size)));
    if (length === undefined) {
      result += String.fromCharCode(0xdc00 + bytes[at]!);
      at += 1;
    } else {
      result += bytes.toString("utf8", at, at + length);
      at += length;
    }
  }
  return result;
}
