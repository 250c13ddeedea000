// The two questions about whether a host is on this machine. They differ for the wildcard addresses: a connection to
// 0.0.0.0 stays on the machine, but a listener on it is reachable from everywhere. Hosts have no port or brackets.
import { BlockList, isIP, isIPv6 } from "node:net";

/**
 * Whether only this machine can reach a listener on `host`, or be the source of a connection from it. Callers grant
 * trust on `true`, so only the usual spellings count.
 */
export const isLoopbackHost = (host: string): boolean => /^(localhost|(::ffff:)?127(\.\d+){3}|::1)$/.test(host);

/** Returns the family of an IP address, as `BlockList` names it. */
export const familyOf = (address: string): "ipv4" | "ipv6" => (isIPv6(address) ? "ipv6" : "ipv4");

const ownAddresses = new BlockList();
ownAddresses.addSubnet("127.0.0.0", 8);
ownAddresses.addAddress("0.0.0.0");
// `::` and `::1`.
ownAddresses.addSubnet("::", 127, "ipv6");

/**
 * Whether a connection to `host` stays on the machine that opens it, so that other machines cannot use the address.
 * Callers refuse or warn on `true`, so every known spelling counts.
 */
export const dialsOwnMachine = (host: string): boolean =>
  isIP(host) === 0
    ? /(^|\.)(localhost(\.localdomain)?|ip6-localhost|ip6-loopback)\.?$/i.test(host)
    : ownAddresses.check(host, familyOf(host));
