// A listener on 0.0.0.0 accepts IPv4 and IPv6, as it does in etcd and other Go programs. In Node.js that takes a socket
// on `::`, which reports IPv4 connections with IPv4-mapped addresses.
import { createSocket } from "node:dgram";
import type { LookupAddress, LookupOptions } from "node:dns";
import { lookup } from "node:dns/promises";
import type { LookupFunction } from "node:net";

/** Whether `host` stands for all addresses of both families. */
export const isWildcardHost = (host: string): boolean => ["", "0.0.0.0", "::"].includes(host);

/** Returns the host to bind. For a wildcard it is `::`, or `0.0.0.0` if the kernel has no IPv6. */
export async function bindHostOf(host: string): Promise<string> {
  if (!isWildcardHost(host)) return host;
  return (await hasIpv6()) ? "::" : "0.0.0.0";
}

function hasIpv6(): Promise<boolean> {
  const socket = createSocket("udp6");
  return new Promise<boolean>((resolve) => {
    socket.once("error", () => resolve(false));
    socket.bind({ address: "::", port: 0, exclusive: true }, () => resolve(true));
  }).finally(() => socket.close());
}

/** Turns `::ffff:10.0.0.1` into `10.0.0.1`, also before a port, so that a host has one address on every listener. */
export const unmapped = (address: string): string => address.replace(/^::ffff:(?=\d+\.)/, "");

/** Outlasts one lost SYN and a slow link, which the default of 250 ms does not. Three addresses still fit in a dial. */
const attemptTimeoutMs = 1200;

/**
 * Returns options for a connection to a peer, which compares the source address with the hosts that the caller advertises.
 * For a name with both families, IPv4 goes first, unless those hosts have only IPv6 addresses. IPv4 is the safer choice,
 * because an interface often has several IPv6 addresses, and connects from a temporary one. The other family is the
 * fallback, because the peer may be reachable over only one.
 */
export function preferFamilyOf(ownHosts: readonly string[]): {
  readonly lookup: LookupFunction;
  readonly autoSelectFamilyAttemptTimeout: number;
} {
  const select = async (name: string, options: LookupOptions): Promise<LookupAddress[]> => {
    const found = await lookup(name, { ...options, all: true });
    if (new Set(found.map(({ family }) => family)).size < 2) return found;
    const own = (await Promise.all(ownHosts.map((host) => lookup(host, { all: true }).catch(() => [])))).flat();
    if (own.length === 0) return found;
    const ownFamily = own.some(({ family }) => family === 4) ? 4 : 6;
    const preferred = found.filter(({ family }) => family === ownFamily);
    // Node.js alternates between the families, so it would fall back before it has tried a second preferred address.
    return preferred.length > 1 ? preferred : [...preferred, ...found.filter(({ family }) => family !== ownFamily)];
  };
  return {
    lookup: (name, options, done) =>
      void select(name, options).then(
        (found) => (options.all ? done(null, found) : done(null, found[0]!.address, found[0]!.family)),
        (error: Error) => done(error, []),
      ),
    autoSelectFamilyAttemptTimeout: attemptTimeoutMs,
  };
}
