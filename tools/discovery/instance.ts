// A service instance as exposed through DNS, HTTP and xDS. These fields of its registration metadata have special meaning:
//   { "tags": ["v2", "canary"], "ports": { "grpc": 8443, "metrics": 9100 }, "zone": "eu-1" }

import { fieldsOf, parseFields } from "../../lib/text/json-fields.ts";
import {
  type CheckState,
  type MergedInstance,
  type ServiceInstance,
  warningWeightAnnotation,
  warningWeightOf,
} from "../../recipes/for-tools.ts";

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
  readonly createRevision: bigint;
  readonly isPersistent: boolean;
  /** Only `listed` instances receive traffic. */
  readonly state: MergedInstance["state"];
  /** Why the instance is unhealthy or drained. */
  readonly reason: string | undefined;
  readonly checks: readonly CheckState[];
  /** Whether the instance has probes that no checker runs. */
  readonly isCheckerMissing: boolean;
  /** Set if the instance was registered through the Consul API. */
  readonly consul: ConsulIdentity | undefined;
}

export interface ConsulIdentity {
  /** The ID that the client chose, which is unique only within `scope`. */
  readonly id: string;
  readonly scope: string;
  /** A hash of the service definition. */
  readonly version: string | undefined;
  readonly taggedAddresses: TaggedAddresses;
  /** The weight while a check is a warning. `undefined` if the definition has no weights. */
  readonly warningWeight: number | undefined;
  /** Has no effect, but tools such as Ansible compare it with their definition. */
  readonly enableTagOverride: boolean;
}

export interface TaggedAddresses {
  readonly [tag: string]: { readonly Address: string; readonly Port: number };
}

/** Returns the instance ID of a Consul registration. */
export const instanceIdOf = (consulId: string, scope: string): string => `${encodeURIComponent(consulId)}@${scope}`;

/** Returns the stored form of a Consul identity. */
export const annotationsOf = ({
  id,
  scope,
  version,
  taggedAddresses,
  warningWeight,
  enableTagOverride,
}: ConsulIdentity) => ({
  consulId: id,
  consulScope: scope,
  ...(version === undefined ? {} : { consulVersion: version }),
  ...(Object.keys(taggedAddresses).length === 0 ? {} : { consulTaggedAddresses: JSON.stringify(taggedAddresses) }),
  ...(warningWeight === undefined ? {} : { [warningWeightAnnotation]: String(warningWeight) }),
  ...(enableTagOverride ? { consulEnableTagOverride: "true" } : {}),
});

/** Any client may have written the annotations, and one field of the wrong type makes Go clients reject a response. */
function consulIdentityOf(instanceId: string, annotations: MergedInstance["annotations"]): ConsulIdentity | undefined {
  const { consulId: id, consulScope: scope, consulVersion: version } = annotations;
  if (id === undefined || scope === undefined) return undefined;
  // Otherwise an older instance could be edited to claim an ID. A lone surrogate cannot be encoded.
  if (/\p{Surrogate}/u.test(id) || instanceId !== instanceIdOf(id, scope)) return undefined;
  const tagged = Object.entries(parseFields(annotations["consulTaggedAddresses"] ?? "{}")).flatMap(([tag, value]) => {
    const { Address, Port } = fieldsOf(value);
    return typeof Address === "string" ? [[tag, { Address, Port: isPort(Port) ? Port : 0 }] as const] : [];
  });
  const warningWeight = warningWeightOf(annotations);
  const enableTagOverride = annotations["consulEnableTagOverride"] === "true";
  return { id, scope, version, taggedAddresses: Object.fromEntries(tagged), warningWeight, enableTagOverride };
}

const maxPort = 65_535;

/**
 * Returns `undefined` for an instance on a Unix socket, which remote clients cannot reach, and for a process that is
 * draining: clients that ignore health must also stop using it before it exits.
 */
export function toInstance(source: MergedInstance | ServiceInstance): Instance | undefined {
  const { service, id, address, host, port, zone, weight, metadata, revision } = source;
  const { kind, state, reason, checks, isCheckerMissing, annotations } = source;
  if (address.startsWith("unix:") || host === "") return undefined;
  const isPersistent = kind === "persistent";
  if (!isPersistent && (state === "leaving" || state === "drained")) return undefined;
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
    createRevision: "createRevision" in source ? source.createRevision : revision,
    isPersistent,
    state,
    reason,
    checks,
    isCheckerMissing,
    consul: consulIdentityOf(id, annotations),
  };
}

/** Converts `shop/billing` to `billing.shop`, because DNS names start with the most specific label. */
export const dnsNameOf = (service: string): string => service.toLowerCase().split("/").reverse().join(".");

/** Applies Consul's `Weights.Warning`, unless an operator has set the weight to 0. */
export function withCurrentWeight(instance: Instance): Instance {
  const weight = instance.consul?.warningWeight;
  const isWarning = instance.weight > 0 && instance.checks.some(({ status }) => status === "warning");
  return weight !== undefined && isWarning ? { ...instance, weight } : instance;
}

export const isPort = (value: unknown): value is number =>
  typeof value === "number" && Number.isInteger(value) && value > 0 && value <= maxPort;

const isTag = (value: unknown): value is string => typeof value === "string" && value !== "";
