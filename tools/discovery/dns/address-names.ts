// Converts between IP addresses and DNS labels.
import { isIPv4, isIPv6 } from "node:net";
import ipaddr from "ipaddr.js";

/** Encodes an address as hexadecimal: `0a000007` for 10.0.0.7, or 32 digits for IPv6. */
export function addressToHex(address: string): string {
  return Buffer.from(ipaddr.parse(canonical(address)).toByteArray()).toString("hex");
}

/** Inverse of {@link addressToHex}. Returns `undefined` for any other string. */
export function hexToAddress(hex: string): string | undefined {
  if (/^[0-9a-f]{8}$/.test(hex)) return [...Buffer.from(hex, "hex")].join(".");
  return /^[0-9a-f]{32}$/.test(hex) ? canonical(hex.match(/.{4}/g)!.join(":")) : undefined;
}

/** Returns the address of a reverse lookup name, such as 10.0.0.7 for `7.0.0.10.in-addr.arpa`. */
export function reversedAddress(labels: readonly string[]): string | undefined {
  const parts = labels.slice(0, -2).reverse();
  const zone = labels.slice(-2).join(".");
  if (zone === "in-addr.arpa" && parts.length === 4) {
    const address = parts.join(".");
    return isIPv4(address) ? address : undefined;
  }
  if (zone !== "ip6.arpa" || parts.length !== 32 || !parts.every((digit) => /^[0-9a-f]$/.test(digit))) return undefined;
  return canonical(parts.join("").match(/.{4}/g)!.join(":"));
}

/**
 * Normalizes an IPv6 address to its RFC 5952 form without the zone ID, and an IPv4-mapped address to IPv4. Other
 * strings are returned unchanged.
 */
export function canonical(address: string): string {
  return isIPv6(address) ? ipaddr.process(address.replace(/%.*/, "")).toString() : address;
}
