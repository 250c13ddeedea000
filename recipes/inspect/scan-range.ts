// The ranges of a scan that skips keys. Positions have one character for each byte, because a key need not be UTF-8.

import { keyIdentity, prefixEnd } from "../../sdk/for-recipes.ts";
import type { KeyRange } from "../../sdk/index.ts";

/** Returns the part of a prefix that starts at `position`, or `undefined` if that is beyond it. */
export function restOf(prefix: string, position: string): KeyRange | undefined {
  const start = Buffer.from(prefix);
  if (position === "") return { prefix };
  if (!position.startsWith(keyIdentity(start))) return undefined;
  const from = Buffer.from(position, "latin1");
  return prefix === "" ? { from } : { from, to: prefixEnd(start) };
}

/** Returns the position after all keys of a prefix that ends in a slash. "0" is the byte after "/". */
export const afterDirectory = (directory: string): string => `${directory.slice(0, -1)}0`;
