// Warns of a registration that is stored, but that callers cannot use.

import { splitHostPort } from "../../../lib/net/host-port.ts";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import { listInterfaces } from "../../../lib/net/own-address.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import type { Warn } from "../../../sdk/internal/warn.ts";

const addressCheckMs = 10_000;

/** A URL silently changes uppercase and non-ASCII letters of its host. A dot gets a clear error from `fetch` instead. */
export function warnOfName(service: string, warn: Warn): void {
  const host = service.split("/").at(-1)!;
  if (host.includes(".") || !/[A-Z\P{ASCII}]/u.test(host)) return;
  const remedy = "rename it, or set `serviceHosts` in its callers";
  warn(`${service} cannot be called as http://${host}/, because the host of a URL is lowercase ASCII; ${remedy}`);
}

/** Warns whenever this host loses `address`. One that it does not have now, as behind NAT, cannot be checked. */
export function monitorAddress(clock: Clock, service: string, address: string, warn: Warn): Timer | undefined {
  const { host } = splitHostPort(address);
  const isAssigned = () => Object.values(listInterfaces() ?? {}).some((all) => all?.some((ip) => ip.address === host));
  if (isLoopbackHost(host) || !isAssigned()) return undefined;
  let wasAssigned = true;
  return repeat(clock, addressCheckMs, () => {
    if (isAssigned() === wasAssigned) return;
    wasAssigned = !wasAssigned;
    if (wasAssigned) return;
    warn(`${service} is registered at ${address}, but this host no longer has that address; restart the instance`);
  });
}
