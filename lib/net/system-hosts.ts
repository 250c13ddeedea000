// Tells addresses of this machine from those of others.
import { lookup } from "node:dns/promises";
import { networkInterfaces } from "node:os";
import { systemClock } from "../time/system-clock.ts";
import { waitAtMost } from "../time/time-limit.ts";

const lookupTimeoutMs = 2000;

/** Whether a host name or address refers to this machine. A name that does not resolve in time counts as remote. */
export async function isLocalHost(host: string): Promise<boolean> {
  const addresses = lookup(host, { all: true }).catch(() => []);
  const found = (await waitAtMost(systemClock, addresses, lookupTimeoutMs))?.value ?? [];
  const own = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return found.some(({ address }) => address.startsWith("127.") || own.some((each) => each.address === address));
}
