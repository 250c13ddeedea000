// The services of this process, by port. An entry outlives its registration, because callers notice a drain late.

import { splitHostPort } from "../../../lib/net/host-port.ts";
import { sharedState } from "../../../sdk/internal/copies.ts";
import type { ServiceIdentity } from "../records/endpoint-record.ts";

const maxEntries = 20_000;
const entries = (): Set<string> => sharedState(globalThis, "ownServices", () => new Set<string>());

/** A caller names the cluster only if it knows it. */
export type CalledService = Pick<ServiceIdentity, "key" | "cluster">;

const entryOf = ({ key, cluster }: CalledService, address: string): string =>
  `${splitHostPort(address).port ?? address} ${JSON.stringify([key, cluster])}`;

export function addOwnService(identity: CalledService, address: string): void {
  const own = entries();
  for (const cluster of [undefined, identity.cluster]) {
    if (own.add(entryOf({ key: identity.key, cluster }, address)).size > maxEntries)
      own.delete(own.values().next().value!);
  }
}

export const isOwnService = (identity: CalledService, address: string): boolean =>
  entries().has(entryOf(identity, address));
