// A service instance as exposed through DNS and HTTP. These fields of its registration metadata have special meaning:
//   { "tags": ["v2", "canary"], "ports": { "grpc": 8443, "metrics": 9100 }, "zone": "eu-1" }
import type { Endpoint } from "../../recipes/index.ts";

export interface Instance {
  readonly service: string;
  /** Unique within the service. */
  readonly id: string;
  /** An IPv4 address, IPv6 address or hostname. */
  readonly host: string;
  /** The registered port, or `undefined` if it is missing or invalid. */
  readonly port: number | undefined;
  /** Named ports from `metadata.ports`. */
  readonly ports: ReadonlyMap<string, number>;
  /** From `metadata.tags`. */
  readonly tags: readonly string[];
  readonly zone: string | undefined;
  readonly weight: number;
  readonly metadata: unknown;
  /** Mod revision of the registration. */
  readonly revision: bigint;
}

const portMax = 65_535;

/** Returns `undefined` for an instance on a Unix socket, which remote clients cannot reach. */
export function toInstance(service: string, endpoint: Endpoint): Instance | undefined {
  const { id, address, host, port, zone, weight, metadata, revision } = endpoint;
  if (address.startsWith("unix:") || host === "") return undefined;
  const { tags, ports } = fieldsOf(metadata);
  return {
    service,
    id,
    host,
    port: isPort(port) ? port : undefined,
    ports: new Map(Object.entries(fieldsOf(ports)).filter((entry): entry is [string, number] => isPort(entry[1]))),
    tags: Array.isArray(tags) ? [...new Set(tags.filter(isTag))] : [],
    zone,
    weight,
    metadata,
    revision,
  };
}

export function fieldsOf(value: unknown): { readonly [name: string]: unknown } {
  return typeof value === "object" && value !== null && !Array.isArray(value)
    ? (value as { readonly [name: string]: unknown })
    : {};
}

export const isPort = (value: unknown): value is number =>
  typeof value === "number" && Number.isInteger(value) && value > 0 && value <= portMax;

const isTag = (value: unknown): value is string => typeof value === "string" && value !== "";
