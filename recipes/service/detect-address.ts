// Chooses the address that a listening server advertises.

import { type AddressInfo, isIPv6 } from "node:net";
import { networkInterfaces } from "node:os";
import { splitHostPort } from "../../lib/net/host-port.ts";
import { isLoopbackHost } from "../../lib/net/loopback.ts";
import {
  defaultRouteProbe,
  isContainerBridge,
  isIpv6Only,
  isLinkLocal,
  isWildcard,
  sourceAddress,
} from "../../lib/net/own-address.ts";
import { variableText } from "../../lib/text/value-syntax.ts";
import { InvalidArgumentError } from "../../sdk/index.ts";

/**
 * Returns the user's choice of address: the option, or else the environment variable.
 *
 * @throws InvalidArgumentError if the variable has a member's prefix. Detection would advertise another address.
 */
export function configuredAddress(option: string | undefined, env = process.env): string | undefined {
  const address = option ?? variableText(env["QUORATECTL_ADVERTISE_ADDRESS"]);
  if (address === undefined && env["QUORATE_ADVERTISE_ADDRESS"]) {
    throw new InvalidArgumentError(
      "invalid QUORATE_ADVERTISE_ADDRESS: only a member reads QUORATE_ variables; set QUORATECTL_ADVERTISE_ADDRESS",
    );
  }
  return address;
}

/** Whether an address needs no port from a server. */
export const isComplete = (address: string): boolean =>
  address.startsWith("unix:") || splitHostPort(address).port !== undefined;

/** Returns the hosts of the cluster's endpoint URLs that are on other machines. */
export const remoteHosts = (urls: readonly string[]): readonly string[] =>
  urls
    .filter((url) => url.startsWith("http"))
    .map((url) => splitHostPort(url.replace(/^https?:\/\//, "")).host)
    .filter((host) => !isLoopbackHost(host));

/**
 * Returns the `address` and `port` to register for a server.
 *
 * @param bound The result of `server.address()`. An empty address stands for a server of which only the port is known.
 * @param configured The user's choice: `host`, `host:port` or `unix:PATH`.
 * @param clusterHosts See {@link remoteHosts}. Callers most likely share the network that leads to the cluster.
 */
export async function detectAddress(
  bound: AddressInfo | string,
  configured: string | undefined,
  clusterHosts: readonly string[],
): Promise<{ readonly address: string; readonly port?: number }> {
  if (typeof bound === "string") return { address: configured ?? `unix:${bound}` };
  const { port } = bound;
  // An unknown server may accept only IPv4, unless that would be of no use.
  const address = bound.address || (isIpv6Only() ? "::" : "0.0.0.0");
  if (configured !== undefined) {
    return isComplete(configured) ? { address: configured } : { address: configured, port };
  }
  if (!isWildcard(address)) return { address, port };
  // A server on `::` also accepts IPv4 connections.
  const isDualStack = isIPv6(address) && !address.includes("ffff");
  const types = isDualStack ? (["udp4", "udp6"] as const) : (["udp4"] as const);
  const isUsable = (host: string): boolean =>
    !isLoopbackHost(host) && !isLinkLocal(host) && (isDualStack || !isIPv6(host));
  // A loopback address would be wrong even if the cluster is local, since that may be a proxy or one of many members.
  for (const destination of [...clusterHosts, defaultRouteProbe()]) {
    for (const type of types) {
      const source = await sourceAddress(type, destination);
      if (source !== undefined && isUsable(source)) return { address: source, port };
    }
  }
  const own = Object.entries(networkInterfaces())
    .sort(([a], [b]) => Number(isContainerBridge(a)) - Number(isContainerBridge(b)))
    .flatMap(([, entries = []]) => entries.map((entry) => entry.address));
  return { address: own.find(isUsable) ?? "127.0.0.1", port };
}
