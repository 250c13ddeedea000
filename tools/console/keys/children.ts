// Lists the direct children of a prefix without reading the keys below them: after each child, the scan seeks past its
// subtree. The server counts keys up to the end of the range on every Range request, which is slow with a million keys
// remaining. A large remainder is therefore split into subranges, and only the non-empty ones are read.

import { type ByteString, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { after, type KeySpan, rangeOf, readKeys, spanOf } from "./key-span.ts";

export interface Children {
  /** Sorted. Child prefixes end with a slash. */
  readonly children: readonly ByteString[];
  /** Start of the next page, or `undefined` on the last page. */
  readonly next: ByteString | undefined;
}

export interface ChildrenOptions {
  readonly from?: ByteString | undefined;
  /** Default: the end of the prefix. */
  readonly to?: ByteString | undefined;
  readonly limit: number;
  readonly signal: AbortSignal;
  /** A remainder with more keys than this is split. Default: 20,000, which a member counts in about a millisecond. */
  readonly splitThreshold?: number;
}

const minPageSize = 16;
const maxPageSize = 500;
/** Stays below the default limit of 128 operations per transaction. */
const countsPerTxn = 120;

interface Subrange extends KeySpan {
  /** Upper bound on the number of keys in the range. */
  readonly count: number;
}

export async function readChildren(client: Client, prefix: ByteString, options: ChildrenOptions): Promise<Children> {
  const { limit, signal, splitThreshold = 20_000 } = options;
  const { from, to } = spanOf(prefix);
  const children: ByteString[] = [];
  /** Stack of ranges that have not been scanned yet. */
  const pending: Subrange[] = [{ from: options.from ?? from, to: options.to ?? to, count: Number.POSITIVE_INFINITY }];
  let page = Math.min(maxPageSize, Math.max(minPageSize, limit));
  for (let subrange = pending.pop(); subrange !== undefined; subrange = pending.pop()) {
    const { keys, count } = await readKeys(client, subrange, { limit: page, signal });
    let next = subrange.from;
    const found = children.length;
    for (const key of keys) {
      if (key < next) continue;
      if (children.length === limit) return { children, next };
      const slash = key.indexOf("/", prefix.length);
      const child = slash === -1 ? key : key.slice(0, slash + 1);
      children.push(child);
      // A child prefix ends with a slash, so its range end is always defined.
      next = slash === -1 ? after(key) : endOfPrefix(child)!;
    }
    if (keys.length === count) continue;
    // Grow the page size while pages yield several children; shrink it when one child holds most of the keys.
    page = children.length - found > 2 ? Math.min(maxPageSize, page * 2) : Math.max(minPageSize, page >> 1);
    const rest = { from: next, to: subrange.to, count: count - keys.length };
    if (rest.count <= splitThreshold) pending.push(rest);
    else pending.push(...(await splitNonEmpty(client, prefix, rest, signal)).reverse());
  }
  return { children, next: undefined };
}

/** Splits a range and returns the non-empty subranges in order. */
async function splitNonEmpty(
  client: Client,
  prefix: ByteString,
  span: KeySpan,
  signal: AbortSignal,
): Promise<Subrange[]> {
  const subranges: Subrange[] = [];
  const spans = splitRange(prefix, span);
  for (let start = 0; start < spans.length; start += countsPerTxn) {
    const some = spans.slice(start, start + countsPerTxn);
    const counting = client.txn().then(...some.map((one) => op.count(rangeOf(one))));
    const { responses } = await counting.commit({ signal });
    for (const [index, count] of responses.entries()) if (count > 0) subranges.push({ ...some[index]!, count });
  }
  return subranges;
}

const longestShared = 64;

/**
 * Splits a range by the length of the prefix shared with its start key, longest first. At each byte position the
 * subranges double in width, so those nearest to the start are the smallest.
 */
export function splitRange(prefix: ByteString, { from, to }: KeySpan): readonly KeySpan[] {
  const bounds: (ByteString | undefined)[] = [];
  for (let length = Math.min(from.length, prefix.length + longestShared); length > prefix.length; length--) {
    const shared = from.slice(0, length - 1);
    const byte = from.charCodeAt(length - 1);
    for (let distance = 1; byte + distance < 0x100; distance = distance * 2 + 1) {
      bounds.push(shared + String.fromCharCode(byte + distance));
    }
  }
  bounds.push(to);
  const spans: KeySpan[] = [];
  let start = from;
  for (const bound of bounds) {
    const end = bound === undefined || (to !== undefined && bound > to) ? to : bound;
    if (end !== undefined && end <= start) continue;
    spans.push({ from: start, to: end });
    if (end === undefined) break;
    start = end;
  }
  return spans;
}
