// Preserves non-UTF-8 bytes in arguments. Node.js decodes the command line as UTF-8 and replaces invalid bytes, but
// Linux keeps the original in /proc. An invalid byte is represented as a lone low surrogate (U+DC80 to U+DCFF), which
// cannot occur in a well-formed string, and is converted back when the request is built.

import { readFileSync } from "node:fs";
import { fromBytes } from "../../../lib/text/lossless-utf8.ts";

const replacement = "\uFFFD";
const escapedBytes = /[\uDC80-\uDCFF]/;

/** Returns the process arguments, re-read from /proc if any of them contains a replacement character. */
export function exactArguments(args: readonly string[]): readonly string[] {
  if (!args.some((arg) => arg.includes(replacement))) return args;
  let line: Buffer;
  try {
    line = readFileSync("/proc/self/cmdline");
  } catch {
    // /proc is unavailable (not Linux), so the original bytes cannot be recovered.
    return args;
  }
  const parts = fromBytes(line).replace(/\0$/, "").split("\0");
  return parts.slice(-args.length);
}

/** Encodes a key or value from the command line, restoring non-UTF-8 bytes. */
export function toBytes(text: string): Buffer {
  if (!escapedBytes.test(text)) return Buffer.from(text);
  const parts: Buffer[] = [];
  // Iterate by code point: a surrogate pair is a character, and only a lone surrogate represents a raw byte.
  for (const character of text) {
    const code = character.codePointAt(0)!;
    parts.push(code >= 0xdc80 && code <= 0xdcff ? Buffer.from([code - 0xdc00]) : Buffer.from(character));
  }
  return Buffer.concat(parts);
}
