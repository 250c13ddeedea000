// A listener on 0.0.0.0 accepts IPv4 and IPv6, as it does in etcd and other Go programs. In Node.js that takes a socket
// on `::`, which reports IPv4 connections with IPv4-mapped addresses.
import { createSocket } from "node:dgram";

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
