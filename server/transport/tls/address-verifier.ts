// Checks that a peer's remote address matches its certificate's SANs, as etcd does, so that a stolen peer certificate
// cannot be used from another host. DNS names are checked with both reverse and forward lookups.
import { lookup, reverse } from "node:dns/promises";
import type { TLSSocket } from "node:tls";
import type { ClientCertificate } from "../call-context.ts";
import { normalizeAddress } from "./certificate.ts";
import { certificateRejection, type Rejection } from "./rejection.ts";

/** DNS lookups, injectable for tests. */
export interface Resolver {
  /** Returns the host names of an IP address. */
  readonly reverse: (address: string) => Promise<readonly string[]>;
  /** Returns the IP addresses of a host name. */
  readonly addresses: (name: string) => Promise<readonly string[]>;
}

export const systemResolver: Resolver = {
  reverse,
  addresses: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
};

/** Returns a rejection unless the certificate matches the remote address or has no DNS or IP SANs. */
export async function verifyAddress(
  { remoteAddress = "" }: Pick<TLSSocket, "remoteAddress">,
  { dnsNames, ipAddresses }: Pick<ClientCertificate, "dnsNames" | "ipAddresses">,
  names: Resolver = systemResolver,
): Promise<Rejection | undefined> {
  if (dnsNames.length === 0 && ipAddresses.length === 0) return undefined;
  // Unix sockets have no remote address.
  if (remoteAddress === "") return undefined;
  const address = normalizeAddress(remoteAddress);
  if (ipAddresses.some((candidate) => normalizeAddress(candidate) === address)) return undefined;
  if (dnsNames.length > 0 && (await isNamed(address, dnsNames, names))) return undefined;
  return certificateRejection({ kind: "address", address, names: [...ipAddresses, ...dnsNames] });
}

async function isNamed(address: string, dnsNames: readonly string[], names: Resolver): Promise<boolean> {
  const none = (): readonly string[] => [];
  const found = (await names.reverse(address).catch(none)).map((name) => name.replace(/\.$/, "").toLowerCase());
  for (const name of dnsNames.map((each) => each.toLowerCase())) {
    if (name.startsWith("*.")) {
      if (found.some((each) => each.endsWith(name.slice(1)))) return true;
    } else if (found.includes(name) || (await names.addresses(name).catch(none)).includes(address)) return true;
  }
  return false;
}
