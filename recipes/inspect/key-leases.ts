// Lists keys with their lease IDs. etcd 3.7 omits leases from keys-only reads, and a full read of an arbitrary prefix can
// transfer gigabytes. A range comparison finds the parts that contain leased keys, and only those are read in full.

import type { KeyWithLease } from "../../recipes/ownership/waiter-spec.ts";
import { isDenied, keyIdentity, type LeaseInfo } from "../../sdk/for-recipes.ts";
import { bytesCodec, type Client, compare, type KeyInfo, type KeyOrRange, QuorateError } from "../../sdk/index.ts";
import { shardsPrefix } from "../internal/required-keys.ts";
import { classifyKey } from "./key-classifier.ts";
import { afterDirectory, restOf } from "./scan-range.ts";

const maxKeysPerRead = 64;

export interface KeyLeasePage {
  /** In key order. The page is assembled from several reads, so it is not a snapshot of one revision. */
  readonly keys: readonly KeyWithLease[];
  /** First key of the next page, or `undefined` if the range has no more keys. */
  readonly next: Uint8Array | undefined;
}

/** Lists the first `limit` keys of a range. Rejects with the client's error if a read fails. */
export async function listKeyLeases(
  client: Client,
  range: KeyOrRange,
  { limit, signal }: { readonly limit: number; readonly signal: AbortSignal | undefined },
): Promise<KeyLeasePage> {
  async function withLeases(keys: readonly KeyInfo[]): Promise<readonly KeyWithLease[]> {
    if (keys.length === 0) return [];
    const span = { from: keys[0]!.keyBytes, to: Uint8Array.from([...keys.at(-1)!.keyBytes, 0]) };
    const { succeeded } = await client.txn().if(compare(span).leaseId("==", 0n)).commit({ signal });
    if (succeeded) return keys.map((info) => ({ ...info, leaseId: 0n }));
    if (keys.length <= maxKeysPerRead) {
      const infos: KeyWithLease[] = [];
      for await (const { value: _, ...info } of client.kv.scan(span, { codec: bytesCodec, signal })) infos.push(info);
      return infos;
    }
    const half = keys.length >> 1;
    return [...(await withLeases(keys.slice(0, half))), ...(await withLeases(keys.slice(half)))];
  }

  const listed = await client.kv.keys(range, { limit: limit + 1, signal });
  return { keys: await withLeases(listed.slice(0, limit)), next: listed[limit]?.keyBytes };
}

const firstPageKeys = 500;
const maxPageKeys = 10_000;

/** Lists the keys under a prefix, but at most a page of each set of shards, which can have thousands of leased keys. */
export async function listBelow(
  client: Client,
  prefix: string,
  { maxKeys, signal }: { readonly maxKeys: number; readonly signal: AbortSignal | undefined },
): Promise<{ readonly keys: readonly KeyWithLease[]; readonly isTruncated: boolean }> {
  const keys: KeyWithLease[] = [];
  for (let range = restOf(prefix, ""); range !== undefined;) {
    if (keys.length >= maxKeys) return { keys, isTruncated: true };
    // Pages grow, because etcd counts the rest of the range for each one.
    const limit = Math.min(Math.max(firstPageKeys, keys.length), maxPageKeys, maxKeys - keys.length);
    const page = await listKeyLeases(client, range, { limit, signal });
    keys.push(...page.keys);
    if (page.next === undefined) break;
    const next = keyIdentity(page.next);
    const found = classifyKey(next, 0n);
    range = restOf(prefix, found?.kind === "shards" ? afterDirectory(shardsPrefix(found.name)) : next);
  }
  return { keys, isTruncated: false };
}

/** Listing the attached keys requires read permission on all of them, so fall back to the TTL alone. */
export async function readLease(client: Client, id: bigint, signal?: AbortSignal): Promise<VisibleLease | undefined> {
  try {
    return await client.lease.timeToLive(id, { keys: true, signal });
  } catch (error) {
    if (!isDenied(error)) throw error;
    const lease = await client.lease.timeToLive(id, { signal });
    return lease === undefined ? undefined : { ...lease, areKeysHidden: true };
  }
}

/**
 * Leases belong to the whole cluster, so a tool must check a lease ID from its user before it acts on that lease.
 *
 * @throws QuorateError `FAILED_PRECONDITION` if the lease has keys outside the client's namespace.
 */
export async function checkLeaseNamespace(client: Client, id: bigint, signal?: AbortSignal): Promise<void> {
  if (client.namespace === "") return;
  if (!(await client.lease.timeToLive(id, { keys: true, signal }))?.outsideKeyCount) return;
  throw new QuorateError("FAILED_PRECONDITION", `the lease has keys outside the namespace ${client.namespace}`);
}

export type VisibleLease = LeaseInfo & { readonly areKeysHidden?: true };
