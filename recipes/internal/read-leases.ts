import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import type { LeaseInfo } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";

const maxConcurrentRequests = 32;

/** Looks up the lease of each key that has one. A lease that has expired is left out. */
export async function readLeases(
  client: Client,
  keys: readonly { readonly leaseId: bigint }[],
  signal: AbortSignal | undefined,
): Promise<ReadonlyMap<bigint, LeaseInfo>> {
  const ids = [...new Set(keys.map(({ leaseId }) => leaseId))].filter((id) => id !== 0n);
  const leases = await mapConcurrently(ids, maxConcurrentRequests, (id) => client.lease.timeToLive(id, { signal }));
  return new Map(leases.flatMap((lease, index) => (lease === undefined ? [] : [[ids[index]!, lease]])));
}
