// Paginates a range at a fixed revision. Uses plain Range requests, which every server supports.
import type { KeyValue as WireKeyValue } from "../../proto/gen/mvccpb/kv.ts";
import { kvMethods } from "../call/methods.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { CallOptions } from "../options.ts";
import { type KeyOrRange, keyAfter, toWireRange, type WireRange } from "./keys.ts";
import { type OpContext, rangeRequest } from "./op.ts";
import { nextPageLimit, readFittingPage } from "./page-limit.ts";

export interface PageOptions extends CallOptions {
  /** The revision to read at. Default: the revision of the first page. */
  readonly revision?: bigint | undefined;
  readonly keysOnly?: boolean;
  readonly serializable?: boolean;
  /** The most keys of all pages together. Default: no limit. */
  readonly limit?: number | undefined;
}

export interface Page {
  /** The same for all pages. */
  readonly revision: bigint;
  readonly kvs: readonly WireKeyValue[];
}

const firstPageKeys = 128;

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
  let keysLeft = options.limit ?? Number.POSITIVE_INFINITY;
  let pageKeys = firstPageKeys;
  let revision = options.revision ?? 0n;
  const { generation } = invoker.guard;
  for (;;) {
    const { keysOnly = false, serializable = false } = options;
    const flags = { keysOnly, serializable };
    const { page: response, limit } = await readFittingPage(Math.min(pageKeys, keysLeft), (limit) => {
      const request = { ...rangeRequest(keys, { limit }, flags, context), ...rest, revision };
      return invoker.unary(kvMethods.range, request, call, { isLinearizable: !serializable });
    });
    // All pages must come from the same store.
    invoker.guard.checkGeneration(generation, "notApplied");
    if (revision === 0n) revision = response.header?.revision ?? 0n;
    yield { revision, kvs: response.kvs };
    const last = response.kvs.at(-1);
    keysLeft -= response.kvs.length;
    if (!response.more || last === undefined || keysLeft <= 0) return;
    rest = { key: keyAfter(last.key), rangeEnd: whole.rangeEnd };
    const pageBytes = response.kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    pageKeys = nextPageLimit(limit, pageBytes);
  }
}
