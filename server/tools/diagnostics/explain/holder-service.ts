// Finds the service of a holder whose value does not name one: an election's candidate, an older SDK or another client
// library. A registration on the holder's lease belongs to the same session. A host and PID would prove nothing,
// because containers share them.

import type { HolderInfo } from "../../../../recipes/internal.ts";
import type { Client } from "../../../../sdk/index.ts";
import { mapConcurrently } from "../../../lib/map-concurrently.ts";
import { ignoreCodes } from "../client-errors.ts";
import { readLease } from "../key-leases.ts";
import { identify, serviceOf } from "./names.ts";

/** A lease with more keys in the registry belongs to a registrar, not to one service. */
const maxRegistryKeys = 16;
const maxConcurrentRequests = 16;

/** Returns the service that the keys of one lease register; `undefined` if there is none, or more than one. */
export async function serviceAmong(
  client: Client,
  keys: readonly string[],
  signal: AbortSignal | undefined,
): Promise<string | undefined> {
  const candidates = keys.filter((key) => serviceOf(client, key) !== undefined);
  if (candidates.length > maxRegistryKeys) return undefined;
  const known = await Promise.all(
    candidates.map((key) => identify(client, key, signal).catch(ignoreCodes("PERMISSION_DENIED"))),
  );
  const names = new Set(known.flatMap((one) => (one?.kind === "service" ? [one.name] : [])));
  return names.size === 1 ? [...names][0] : undefined;
}

/** Returns services by lease ID, for the holders that name none. A lease whose keys the user may not read has none. */
export async function readServices(
  client: Client,
  holders: readonly { readonly leaseId: bigint; readonly info: HolderInfo | undefined }[],
  signal: AbortSignal | undefined,
): Promise<ReadonlyMap<bigint, string | undefined>> {
  const ids = new Set(holders.filter(({ info }) => info?.service === undefined).map(({ leaseId }) => leaseId));
  const read = async (id: bigint) =>
    [id, await serviceAmong(client, (await readLease(client, id, signal))?.keys ?? [], signal)] as const;
  return new Map(await mapConcurrently([...ids], maxConcurrentRequests, read));
}
