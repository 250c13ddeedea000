// The line for a lock or an election, read so that it costs little though much else lies below its name.
import { type Contender, isContender, lenientText, toContender } from "../../../recipes/internal/ownership/contenders.ts";
import type { KeyWithLease } from "../../../recipes/internal/ownership/waiter-spec.ts";
import { type Key, prefixEnd } from "../../../sdk/index.ts";
import { type Finding, finding } from "../finding.ts";
import { listKeyLeases } from "../key-leases.ts";
import type { Look } from "./explanation.ts";

/** Keys that are looked at below a name, so many at a time. */
const keysMax = 100_000;
const pageKeys = 10_000;

export interface KeysBelow {
  readonly keys: readonly KeyWithLease[];
  /** Says so where there are more. */
  readonly remarks: readonly Finding[];
}

/** Which keys lie below a prefix, without their values: it may be somebody's whole store. */
export async function readKeysBelow({ client, signal }: Look, prefix: string): Promise<KeysBelow> {
  const keys: KeyWithLease[] = [];
  const to = prefixEnd(new TextEncoder().encode(prefix));
  for (let from: Key = prefix; ; ) {
    const page = await listKeyLeases(client, { from, to }, { limit: pageKeys, signal });
    keys.push(...page.keys);
    if (page.next === undefined) return { keys, remarks: [] };
    if (keys.length >= keysMax) {
      return { keys, remarks: [finding("warning", "name.crowded", { prefix, count: keys.length })] };
    }
    from = page.next;
  }
}

/** Values are read for those at the head of the line. */
const valuesMax = 100;

/** Who stands in line for a lock or an election, first come first. */
export async function readLine({ client, name, signal }: Look, { keys }: KeysBelow): Promise<readonly Contender[]> {
  const line = keys
    .filter((info) => isContender(name, info))
    .sort((a, b) => (a.createRevision < b.createRevision ? -1 : 1));
  const contenders = await Promise.all(
    line.map(async (info, index) => {
      const codec = lenientText;
      const kv = index < valuesMax ? await client.kv.get(info.keyBytes, { codec, signal }) : { ...info, value: "" };
      // Gone since: the next in line has moved up.
      return kv === undefined || kv.createRevision !== info.createRevision ? [] : [toContender(kv)];
    }),
  );
  return contenders.flat();
}
