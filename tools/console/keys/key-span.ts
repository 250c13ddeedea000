// Key ranges, and a raw Range call that returns the total key count, which the SDK's list methods omit.

import { type ByteString, byteStringFrom, bytesOf, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { RangeRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Client, KeyRange } from "../../../sdk/index.ts";

export interface KeySpan {
  readonly from: ByteString;
  /** Exclusive end of the range; `undefined` if unbounded. */
  readonly to: ByteString | undefined;
}

export const spanOf = (prefix: ByteString): KeySpan => ({ from: prefix, to: endOfPrefix(prefix) });

/** Returns the smallest key greater than `key`. */
export const after = (key: ByteString): ByteString => `${key}\0`;

/** Returns `undefined` if the spans have no key in common. */
export function intersect(a: KeySpan, b: KeySpan): KeySpan | undefined {
  const from = a.from > b.from ? a.from : b.from;
  const to = a.to === undefined || (b.to !== undefined && b.to < a.to) ? b.to : a.to;
  return to !== undefined && to <= from ? undefined : { from, to };
}

const zero = new Uint8Array(1);

export const toWire = ({ from, to }: KeySpan): { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } => ({
  key: from === "" ? zero : bytesOf(from),
  rangeEnd: to === undefined ? zero : bytesOf(to),
});

/** Converts a span to the SDK's range type. */
export const rangeOf = ({ from, to }: KeySpan): KeyRange =>
  to === undefined ? { from: bytesOf(from) } : { from: bytesOf(from), to: bytesOf(to) };

export interface SpanKeys {
  readonly keys: readonly ByteString[];
  /** Number of keys in the whole range, regardless of the limit. */
  readonly count: number;
  readonly revision: number;
}

export interface SpanOptions {
  /** Maximum number of keys to return; 0 returns only the count. */
  readonly limit: number;
  readonly signal: AbortSignal;
}

/**
 * Reads the first keys of a range, without values. The server counts the whole range, so the cost grows with its size.
 */
export async function readKeys(client: Client, span: KeySpan, options: SpanOptions): Promise<SpanKeys> {
  const { limit, signal } = options;
  if (span.to !== undefined && span.to <= span.from) return { keys: [], count: 0, revision: 0 };
  const request = RangeRequest.create({
    ...toWire(span),
    limit: BigInt(limit),
    keysOnly: true,
    countOnly: limit === 0,
  });
  const { kvs, count, header } = await client.raw.call(rpcMethods.kv.range, request, { signal });
  return {
    keys: kvs.map(({ key }) => byteStringFrom(key)),
    count: Number(count),
    revision: Number(header?.revision ?? 0n),
  };
}
