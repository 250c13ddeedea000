// Converts between named ports and tagged addresses. Kratos keeps the URL of each server in a tagged address. It selects
// one by its scheme, and ignores an instance if another is not a valid URL.

import { joinHostPort } from "../../../../lib/net/host-port.ts";
import type { Instance, TaggedAddresses } from "../../instance.ts";

const schemes = ["http", "https", "grpc", "grpcs"];

const urlOf = (name: string, host: string, port: number): string =>
  `${schemes.includes(name) ? name : "tcp"}://${joinHostPort(host, port)}`;

/** As in the SDK's calls by name, `http` and `grpc` default to the registered port. */
export function taggedAddressesOf({ host, port, ports }: Instance): TaggedAddresses {
  const all = { ...(port === undefined ? {} : { http: port, grpc: port }), ...Object.fromEntries(ports) };
  return Object.fromEntries(
    Object.entries(all).map(([name, Port]) => [name, { Address: urlOf(name, host, Port), Port }]),
  );
}

/** Returns the `ports` field of a registration's metadata, if any. A named port cannot be on another host. */
export function portsMetadataOf(host: string, addresses: TaggedAddresses): { readonly ports?: object } {
  const ports = Object.entries(addresses)
    .filter(([tag, { Address, Port }]) => schemes.includes(tag) && Address.split("?")[0] === urlOf(tag, host, Port))
    .map(([tag, { Port }]) => [tag, Port]);
  return ports.length === 0 ? {} : { ports: Object.fromEntries(ports) };
}
