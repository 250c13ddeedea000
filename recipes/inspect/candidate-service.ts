// Finds the service of an election's candidate, whose value belongs to the application. A registration on its lease
// belongs to the same session, but may be on behalf of another service, so holders that can store a name never use this.

import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { ignoreDenial } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";
import { serviceOf } from "../registry/records/endpoint-record.ts";
import { identify } from "./identify.ts";
import { readLease } from "./key-leases.ts";

/** A lease with more keys in the registry belongs to a registrar, not to one service. */
const maxRegistryKeys = 16;
const maxConcurrentRequests = 16;

/** Returns the service that is registered on a lease; `undefined` if there is none, or more than one. */
async function readService(client: Client, id: bigint, signal: AbortSignal | undefined): Promise<string | undefined> {
  const keys = (await readLease(client, id, signal))?.keys ?? [];
  const registered = keys.filter((key) => serviceOf(client, key) !== undefined);
  if (registered.length > maxRegistryKeys) return undefined;
  const known = await Promise.all(registered.map((key) => identify(client, key, signal).catch(ignoreDenial)));
  const names = new Set(known.flatMap((one) => (one?.kind === "service" ? [one.name] : [])));
  return names.size === 1 ? [...names][0] : undefined;
}

/** Returns services by lease ID. A lease whose keys the user may not read has none. */
export async function readServices(
  client: Client,
  candidates: readonly { readonly leaseId: bigint }[],
  signal: AbortSignal | undefined,
): Promise<ReadonlyMap<bigint, string | undefined>> {
  const ids = new Set(candidates.map(({ leaseId }) => leaseId));
  const read = async (id: bigint) => [id, await readService(client, id, signal)] as const;
  return new Map(await mapConcurrently([...ids], maxConcurrentRequests, read));
}
