// Whether somebody calls from where its certificate says it lives. etcd asks it of members: a certificate that was taken
// from one is then of no use elsewhere. Names are looked up both ways.
import { lookup, reverse } from "node:dns/promises";
import type { TLSSocket } from "node:tls";
import type { ClientCertificate } from "../call-context.ts";
import { certificateRejection, type Rejection } from "./rejection.ts";

/** The name service as it is asked here. */
export interface Resolver {
  /** Names of an address. */
  readonly reverse: (address: string) => Promise<readonly string[]>;
  /** Addresses of a name. */
  readonly addresses: (name: string) => Promise<readonly string[]>;
}

export const systemResolver: Resolver = {
  reverse,
  addresses: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
};

/** Undefined for a certificate that is for this address, or says nothing of hosts. */
export async function verifyAddress(
  { remoteAddress = "" }: Pick<TLSSocket, "remoteAddress">,
  { dnsNames, ipAddresses }: Pick<ClientCertificate, "dnsNames" | "ipAddresses">,
  names: Resolver = systemResolver,
): Promise<Rejection | undefined> {
  if (dnsNames.length === 0 && ipAddresses.length === 0) return undefined;
  // On a unix socket there is no address.
  if (remoteAddress === "") return undefined;
  const address = remoteAddress.replace(/^::ffff:(?=\d+\.)/, "");
  if (ipAddresses.some((candidate) => isSameAddress(candidate, address))) return undefined;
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

/** IPv6 addresses have many spellings, and URLs one. */
function isSameAddress(a: string, b: string): boolean {
  const canonical = (address: string): string => {
    if (!address.includes(":")) return address;
    return URL.canParse(`http://[${address}]`) ? new URL(`http://[${address}]`).hostname : address;
  };
  return canonical(a) === canonical(b);
}
