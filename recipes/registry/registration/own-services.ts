// The services of this process, by port. An entry outlives its registration, because callers notice a drain late.

import { splitHostPort } from "../../../lib/net/host-port.ts";
import { sharedState } from "../../../sdk/internal/copies.ts";
import type { ServiceIdentity } from "../records/endpoint-record.ts";

const maxEntries = 30_000;
const entries = (): Set<string> => sharedState(globalThis, "ownServices", () => new Set<string>());

/** A caller names the key and the cluster only if it knows them. */
export type PartialIdentity = Pick<ServiceIdentity, "service"> & {
  readonly [Name in "key" | "cluster"]?: string | undefined;
};

const entryOf = ({ service, key, cluster }: PartialIdentity, address: string): string =>
  `${splitHostPort(address).port ?? address} ${key === undefined ? service : JSON.stringify([key, cluster])}`;

export function addOwnService({ service, key, cluster }: ServiceIdentity, address: string): void {
  const own = entries();
  for (const identity of [{ service }, { service, key }, { service, key, cluster }]) {
    if (own.add(entryOf(identity, address)).size > maxEntries) own.delete(own.values().next().value!);
  }
}

export const isOwnService = (identity: PartialIdentity, address: string): boolean =>
  entries().has(entryOf(identity, address));
