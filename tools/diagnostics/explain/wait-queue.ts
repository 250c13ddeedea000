// Reads the wait queue of a lock or election, with bounded work even if many unrelated keys share its prefix.
import { type Contender, isContender, lenientText, toContender } from "../../../recipes/ownership/contenders.ts";
import type { KeyWithLease } from "../../../recipes/ownership/waiter-spec.ts";
import type { Key } from "../../../sdk/index.ts";
import { prefixEnd } from "../../../sdk/internal.ts";
import { type Finding, finding } from "../finding.ts";
import { listKeyLeases } from "../../../recipes/inspect/key-leases.ts";
import type { ExplainContext } from "./explanation.ts";

/** Maximum number of keys scanned under a name. */
const maxKeys = 100_000;
const pageKeys = 10_000;

export interface KeysBelow {
  readonly keys: readonly KeyWithLease[];
  /** Contains a warning if the listing was truncated. */
  readonly remarks: readonly Finding[];
}

/** Lists the keys under a prefix. Values are omitted, because the prefix may cover the whole store. */
export async function readKeysBelow({ client, signal }: ExplainContext, prefix: string): Promise<KeysBelow> {
  const keys: KeyWithLease[] = [];
  const to = prefixEnd(new TextEncoder().encode(prefix));
  for (let from: Key = prefix; ;) {
    const page = await listKeyLeases(client, { from, to }, { limit: pageKeys, signal });
    keys.push(...page.keys);
    if (page.next === undefined) return { keys, remarks: [] };
    if (keys.length >= maxKeys) {
      return { keys, remarks: [finding("warning", "name.truncated", { prefix, count: keys.length })] };
    }
    from = page.next;
  }
}

/** Values are read only for this many entries at the head of the queue. */
const maxValues = 100;

/** Returns the holder and waiters of a lock or election in FIFO order. */
export async function readWaitQueue(
  { client, name, signal }: ExplainContext,
  { keys }: KeysBelow,
): Promise<readonly Contender[]> {
  const line = keys
    .filter((info) => isContender(name, info))
    .sort((a, b) => (a.createRevision < b.createRevision ? -1 : 1));
  const contenders = await Promise.all(
    line.map(async (info, index) => {
      const codec = lenientText;
      const kv = index < maxValues ? await client.kv.get(info.keyBytes, { codec, signal }) : { ...info, value: "" };
      // Skip a key that was deleted or recreated after the listing.
      return kv === undefined || kv.createRevision !== info.createRevision ? [] : [toContender(kv)];
    }),
  );
  return contenders.flat();
}
