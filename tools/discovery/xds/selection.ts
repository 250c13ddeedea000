// Which instances xDS clients get, and at which port. `quorate explain service` uses the same rules.

import { canonical } from "../dns/address-names.ts";
import { dnsNameOf, type Instance, withCurrentWeight } from "../instance.ts";

/** What a cluster leads to. */
export interface Target {
  readonly service: string;
  /** The named port to use. An instance without it is used at its registered port, unless `isPortRequired`. */
  readonly portName: string;
  readonly isPortRequired: boolean;
}

export interface Backend {
  readonly host: string;
  readonly port: number;
  readonly zone: string | undefined;
  readonly weight: number;
}

export type Protocol = "grpc" | "http";

/** @param name `SERVICE` or `SERVICE~PORT_NAME`. grpc-js cannot call a target with a colon before a name. */
export const clusterNameOf = (protocol: Protocol, name: string): string => `${protocol}/${name}`;

/** Returns the name of a service in a gRPC target. A final tilde shows that the other tildes belong to the name. */
export const targetNameOf = (service: string): string => (service.includes("~") ? `${service}~` : service);

/** Parses a cluster name. One without a protocol, as in a cluster that a user declares to Envoy, is for HTTP. */
export function targetOf(clusterName: string): Target {
  const [, protocol = "http", service = "", portName = ""] = /^(?:(grpc|http)\/)?(.*?)(?:~([^~]*))?$/s.exec(
    clusterName,
  )!;
  return { service, portName: portName || protocol, isPortRequired: portName !== "" };
}

/**
 * Returns the canonical form of an IP address, because clients reject a list in which two spellings denote the same one.
 * Returns `undefined` for an address with an IPv6 zone, which has a meaning only on one host.
 */
export const canonicalAddress = (address: string): string | undefined =>
  address.includes("%") ? undefined : canonical(address);

/** Returns the port at which a target reaches an instance, or `undefined` if there is none. */
const portOf = ({ port, ports }: Instance, { portName, isPortRequired }: Target): number | undefined =>
  ports.get(portName) ?? (isPortRequired ? undefined : port);

/** Returns the instances that receive calls. As in the SDK, weight 0 excludes an instance unless all have it. */
export function backendsOf(listed: readonly Instance[], target: Target): readonly Backend[] {
  const all = listed.map(withCurrentWeight).flatMap((instance) => {
    const port = portOf(instance, target);
    return port === undefined ? [] : [{ host: instance.host, port, zone: instance.zone, weight: instance.weight }];
  });
  const weighted = all.filter(({ weight }) => weight > 0);
  return weighted.length > 0 ? weighted : all;
}

/** Returns the `Host` by which Envoy routes to a service, or `undefined` if its name cannot be a host name. */
export const hostOf = (service: string): string | undefined =>
  /^[\w./-]{1,253}$/.test(service) ? dnsNameOf(service) : undefined;

/** Whether other services can take this one's host, as `shop/billing` takes that of `billing.shop` and `Shop/billing`. */
export const hasAmbiguousHost = (service: string): boolean => /[A-Z.]/.test(service);

/**
 * Returns the service of each host. Envoy rejects all routes if two have the same host. Unless the host denotes one of
 * them exactly, neither gets it, because a user who may write only one could otherwise take the other's requests.
 */
export function servicesByHost(services: Iterable<string>): readonly (readonly [host: string, service: string])[] {
  return [...Map.groupBy([...services], hostOf)].flatMap(([host, names]) => {
    if (host === undefined) return [];
    const service = names.length === 1 ? names[0] : names.find((name) => !hasAmbiguousHost(name));
    return service === undefined ? [] : [[host, service] as const];
  });
}
