// A key range, normalized once when a request is decoded. Validation, authorization and reads all use the same object,
// because interpreting a range differently in two places could bypass permissions.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";

export type KeyRange =
  | { readonly kind: "key"; readonly key: ByteString }
  /** Keys in [from, to). An undefined `to` is unbounded. Empty if `to` <= `from`. */
  | { readonly kind: "interval"; readonly from: ByteString; readonly to: ByteString | undefined };

export type KeyInterval = Extract<KeyRange, { kind: "interval" }>;

/** Interprets etcd's `key` and `range_end`: an empty end means a single key, and "\0" means all keys >= `key`. */
export function keyRangeOf(key: ByteString, rangeEnd: ByteString): KeyRange {
  if (rangeEnd === "") return { kind: "key", key };
  return { kind: "interval", from: key, to: rangeEnd === "\0" ? undefined : rangeEnd };
}

/** Returns the `range_end` for a range; the inverse of {@link keyRangeOf}. */
export function rangeEndOf(range: KeyRange): ByteString {
  return range.kind === "key" ? "" : (range.to ?? "\0");
}

export function rangeIncludes(range: KeyRange, key: ByteString): boolean {
  if (range.kind === "key") return range.key === key;
  return key >= range.from && (range.to === undefined || key < range.to);
}

export function isEmptyRange(range: KeyRange): boolean {
  return range.kind === "interval" && range.to !== undefined && range.to <= range.from;
}

export function startOf(range: KeyRange): ByteString {
  return range.kind === "key" ? range.key : range.from;
}
