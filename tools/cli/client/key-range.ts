// Converts command arguments to a key range: a single key, an interval, a prefix, or all keys from a start key.
import { prefixEnd } from "../../../sdk/for-recipes.ts";
import { badArguments } from "./command-error.ts";
import type { FlagValues } from "./flag-values.ts";
import { toBytes } from "./raw-text.ts";

export interface WireRange {
  readonly key: Uint8Array;
  /** Empty for a single key; a single zero byte for no upper bound. */
  readonly rangeEnd: Uint8Array;
}

const zero = new Uint8Array(1);
const none = new Uint8Array(0);

interface RangeFlags {
  readonly isPrefix: boolean;
  readonly isFromKey: boolean;
}

/** Validates the arguments of `get` or `del` and returns their range. @throws CommandError */
export function readRange(args: readonly string[], flags: FlagValues, command: string): WireRange {
  const [isPrefix, isFromKey] = [flags.boolean("prefix"), flags.boolean("from-key")];
  if (isPrefix && isFromKey) {
    throw badArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one");
  }
  const [first, end] = args;
  if (first === undefined || args.length > 2) {
    throw badArguments(`${command} command needs one argument as key and an optional argument as range_end`);
  }
  if (end !== undefined && (isPrefix || isFromKey)) {
    throw badArguments("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  }
  return toRange(first, end, { isPrefix, isFromKey });
}

/** Builds a range without validation. An empty key with --prefix or --from-key selects all keys. */
export function toRange(first: string, end: string | undefined, { isPrefix, isFromKey }: RangeFlags): WireRange {
  const key = toBytes(first);
  if (end !== undefined) return { key, rangeEnd: toBytes(end) };
  if (isPrefix && key.length > 0) return { key, rangeEnd: prefixEnd(key) };
  if (isPrefix || isFromKey) return { key: key.length === 0 ? zero : key, rangeEnd: zero };
  return { key, rangeEnd: none };
}
