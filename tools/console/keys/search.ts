// Substring search over key names. Streams matches and progress while it scans.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { Client } from "../../../sdk/index.ts";
import type { NamedKey, SearchUpdate } from "../shared/keys.ts";
import { named } from "./key-id.ts";
import { after, type KeySpan, readKeys } from "./key-span.ts";

const maxFound = 1_000;
const pageFirst = 500;
/** The server counts the remaining keys for every page, so large pages are cheaper than many small ones. */
const maxPageSize = 20_000;

export interface SearchRange {
  readonly span: KeySpan;
  readonly count: number;
}

export async function measure(client: Client, span: KeySpan, signal: AbortSignal): Promise<SearchRange> {
  const { count } = await readKeys(client, span, { limit: 0, signal });
  return { span, count };
}

/**
 * Searches non-overlapping ranges, ignoring ASCII case. Each page is read at the latest revision: that is faster than
 * reading at a fixed revision, and the result need not be a consistent snapshot.
 */
export async function* searchNames(
  client: Client,
  text: ByteString,
  ranges: readonly SearchRange[],
  signal: AbortSignal,
): AsyncGenerator<SearchUpdate> {
  const needle = lowerCase(text);
  const total = ranges.reduce((sum, { count }) => sum + count, 0);
  const pending = ranges.map(({ span }) => span).reverse();
  let searched = 0;
  let foundCount = 0;
  let limit = pageFirst;
  for (let span = pending.pop(); span !== undefined; span = pending.pop()) {
    const page = await readKeys(client, span, { limit, signal });
    limit = Math.min(maxPageSize, limit * 2);
    const found: NamedKey[] = [];
    for (const key of page.keys) {
      searched += 1;
      if (!lowerCase(key).includes(needle)) continue;
      found.push(named(key));
      if (foundCount + found.length === maxFound) return yield { found, searched, total, end: "full" };
    }
    foundCount += found.length;
    yield { found, searched, total };
    const last = page.keys.at(-1);
    if (last !== undefined && page.keys.length < page.count) pending.push({ from: after(last), to: span.to });
  }
  yield { found: [], searched, total, end: "all" };
}

/** Lowercases ASCII only. The input is a byte string, so `toLowerCase` would corrupt multi-byte characters. */
const lowerCase = (bytes: ByteString): ByteString =>
  /[A-Z]/.test(bytes) ? bytes.replace(/[A-Z]+/g, (letters) => letters.toLowerCase()) : bytes;
