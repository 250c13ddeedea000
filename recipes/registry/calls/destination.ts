// Where a client connects to reach an endpoint with a given protocol.

import { joinHostPort } from "../../../lib/net/host-port.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";

export type Destination = { readonly host: string; readonly port: number | undefined } | { readonly path: string };

/** The fields of an endpoint that an HTTP request needs. The owner of a shard has them too. */
export type Target = Pick<ServiceEndpoint, "address" | "host" | "port" | "ports" | "registrant">;

/** Uses the port named `portName` if the endpoint has one, and otherwise its registered port. */
export function destinationOf({ address, host, port, ports }: Target, portName: string): Destination {
  if (address.startsWith("unix:")) return { path: address.replace(/^unix:(\/\/)?/, "") };
  return { host, port: ports.get(portName) ?? port };
}

/** Returns `host:port`, `host` or `unix:PATH`. */
export function formatDestination(destination: Destination): string {
  if ("path" in destination) return `unix:${destination.path}`;
  return joinHostPort(destination.host, destination.port);
}
