// Paginates a range at a fixed revision. Uses plain Range requests, which every server supports.
import type { RangeResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { KeyValue as WireKeyValue } from "../../proto/gen/mvccpb/kv.ts";
import { kvMethods } from "../call/methods.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { CallOptions } from "../options.ts";
import { type KeyOrRange, keyAfter, toWireRange, type WireRange } from "./keys.ts";
import { type OpContext, rangeRequest } from "./op.ts";

export interface PageOptions extends CallOptions {
  /** The revision to read at. Default: the revision of the first page. */
  readonly revision?: bigint | undefined;
  readonly keysOnly?: boolean;
  readonly serializable?: boolean;
}

export interface Page {
  /** The same for all pages. */
  readonly revision: bigint;
  readonly kvs: readonly WireKeyValue[];
}

// Page size targets: large enough to amortize round trips, small enough not to delay other responses.
const pageKeysFirst = 128;
const maxPageKeys = 4096;
const pageBytesLow = 512 * 1024;
const pageBytesHigh = 2 * 1024 * 1024;

/**
 * Yields the pages of a range in key order. There is always at least one page, because it carries the revision. Throws
 * `CompactedError` if the revision is compacted before the last page.
 */
export async function* pagesOf(
  invoker: UnaryInvoker,
  keys: KeyOrRange,
  context: OpContext,
  options: PageOptions,
): AsyncGenerator<Page, void, undefined> {
  const whole = toWireRange(keys, context.namespace);
  let rest: WireRange = whole;
  const call = { signal: options.signal, timeout: options.timeout };
  let limit = pageKeysFirst;
  let revision = options.revision ?? 0n;
  const { generation } = invoker.guard;
  for (;;) {
    const { keysOnly = false, serializable = false } = options;
    const flags = { keysOnly, serializable };
    const request = { ...rangeRequest(keys, { limit }, flags, context), ...rest, revision };
    const response: RangeResponse = await invoker.unary(kvMethods.range, request, call, {
      isLinearizable: !serializable,
    });
    // All pages must come from the same store.
    invoker.guard.checkGeneration(generation, "notApplied");
    if (revision === 0n) revision = response.header?.revision ?? 0n;
    yield { revision, kvs: response.kvs };
    const last = response.kvs.at(-1);
    if (!response.more || last === undefined) return;
    rest = { key: keyAfter(last.key), rangeEnd: whole.rangeEnd };
    limit = nextLimit(limit, response.kvs);
  }
}

function nextLimit(limit: number, kvs: readonly WireKeyValue[]): number {
  const bytes = kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length, 0);
  if (bytes > pageBytesHigh) return Math.max(1, Math.floor(limit / 2));
  return bytes < pageBytesLow ? Math.min(maxPageKeys, limit * 2) : limit;
}
