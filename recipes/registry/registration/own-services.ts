// The services of this process, by port. An entry outlives its registration, because callers notice a drain late.

import { sharedState } from "../../../sdk/internal/copies.ts";
import { splitAddress } from "../records/address.ts";

const maxEntries = 10_000;
const entries = (): Set<string> => sharedState(globalThis, "ownServices", () => new Set<string>());
const entryOf = (service: string, address: string): string => `${splitAddress(address).port ?? address} ${service}`;

export function addOwnService(service: string, address: string): void {
  const own = entries().add(entryOf(service, address));
  if (own.size > maxEntries) own.delete(own.values().next().value!);
}

export const isOwnService = (service: string, address: string): boolean => entries().has(entryOf(service, address));
