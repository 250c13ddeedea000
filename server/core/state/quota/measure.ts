// Measures stored keys. The size of a key is its length plus the length of its current value.
import { type ByteString, endOfPrefix } from "../../../../lib/bytes/byte-string.ts";
import { valueWithin } from "../mvcc/key-value.ts";
import type { MvccStore } from "../mvcc/mvcc-store.ts";
import type { KeyVersion } from "../mvcc/record.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";

/** A page ends once its keys reach this size. It determines the result of `quota-count` entries, so it must not change. */
const maxPageBytes = 4 * 1024 * 1024;
/** Number of keys loaded at a time. */
const chunkKeys = 128;

export function sizeOf(mvcc: MvccStore, version: KeyVersion): number {
  return version.key.length + valueWithin(mvcc.locateKeyValue(version)).length;
}

/**
 * Calls `visit` for the stored keys in [from, to), in order, until it returns false. Returns the key to resume from, or
 * undefined at the end of the range. The keys must not change between steps.
 */
export function* visitKeys(
  mvcc: MvccStore,
  { from, to }: { readonly from: ByteString; readonly to: ByteString | undefined },
  budget: WorkBudget,
  visit: (key: ByteString, bytes: number) => boolean,
): Steps<ByteString | undefined> {
  for (let next = from; ;) {
    const versions = yield* mvcc.storedIn({ kind: "interval", from: next, to }, chunkKeys, budget);
    for (const version of versions) {
      const bytes = sizeOf(mvcc, version);
      if (!visit(version.key, bytes)) return `${version.key}\0`;
      if (budget.spend(2, bytes)) yield;
    }
    const last = versions[chunkKeys - 1];
    if (last === undefined) return undefined;
    next = `${last.key}\0`;
  }
}

/** Like {@link visitKeys}, for at most `maxKeys` keys or about 4 MiB under `prefix`, starting at `from`. */
export function visitPage(
  mvcc: MvccStore,
  { prefix, from, maxKeys }: { readonly prefix: ByteString; readonly from: ByteString; readonly maxKeys: number },
  budget: WorkBudget,
  visit: (key: ByteString, bytes: number) => void,
): Steps<ByteString | undefined> {
  let pageKeys = 0;
  let pageBytes = 0;
  return visitKeys(mvcc, { from: from > prefix ? from : prefix, to: endOfPrefix(prefix) }, budget, (key, bytes) => {
    visit(key, bytes);
    pageBytes += bytes;
    return ++pageKeys < maxKeys && pageBytes < maxPageBytes;
  });
}
