// Converts instances to Consul's JSON records. Go clients reject the whole response if one field has the wrong type.
import type { Instance } from "../../instance.ts";
import { textsOfMetadata } from "../metadata-strings.ts";
import type { Node } from "./catalog.ts";

export interface Texts {
  readonly [name: string]: string;
}

export interface NodeRecord {
  readonly ID: string;
  readonly Node: string;
  readonly Address: string;
  readonly Datacenter: string;
  readonly TaggedAddresses: Texts;
  readonly Meta: Texts;
}

export interface ServiceRecord {
  readonly ID: string;
  readonly Service: string;
  readonly Tags: readonly string[];
  readonly Address: string;
  readonly TaggedAddresses: { readonly [name: string]: { readonly Address: string; readonly Port: number } };
  readonly Meta: Texts;
  readonly Port: number;
  readonly Weights: { readonly Passing: number; readonly Warning: number };
}

export interface CheckRecord {
  readonly Node: string;
  readonly CheckID: string;
  readonly Name: string;
  readonly Status: "passing";
  readonly Notes: string;
  readonly Output: string;
  readonly ServiceID: string;
  readonly ServiceName: string;
  readonly ServiceTags: readonly string[];
  readonly Type: string;
  /**
   * Changes with every update of the instance. Traefik detects changes by comparing the list of checks, so without this
   * field it would miss a port change.
   */
  readonly ModifyIndex: number;
}

export interface HealthRecord {
  readonly Node: NodeRecord;
  readonly Service: ServiceRecord;
  readonly Checks: readonly CheckRecord[];
}

/** Consul weights are integers. */
const weightMax = 65_535;

export function nodeRecord({ name, zone }: Pick<Node, "name" | "zone">, datacenter: string): NodeRecord {
  return {
    ID: "",
    Node: name,
    Address: name,
    Datacenter: datacenter,
    TaggedAddresses: { lan: name, wan: name },
    Meta: zone === undefined ? {} : { zone },
  };
}

export function serviceRecord(instance: Instance): ServiceRecord {
  const { service, id, host, port, ports, tags, weight } = instance;
  return {
    ID: id,
    Service: service,
    Tags: tags,
    Address: host,
    TaggedAddresses: Object.fromEntries([...ports].map(([name, Port]) => [name, { Address: host, Port }])),
    Meta: Object.fromEntries(textsOfMetadata(instance)),
    Port: port ?? 0,
    Weights: { Passing: weight === 0 ? 0 : Math.min(weightMax, Math.max(1, Math.round(weight))), Warning: 1 },
  };
}

/** Builds an instance's check, which is always passing. `keptSince` is set during self-preservation. */
export function checkRecord({ service, id, host, tags, revision }: Instance, keptSince: Date | undefined): CheckRecord {
  return {
    Node: host,
    CheckID: `service:${id}`,
    Name: "Registry lease",
    Status: "passing",
    Notes: "",
    Output:
      keptSince === undefined
        ? "The instance is registered."
        : `The lease expired during a suspected outage; preserved since ${keptSince.toISOString()}.`,
    ServiceID: id,
    ServiceName: service,
    ServiceTags: tags,
    Type: "ttl",
    ModifyIndex: Number(revision),
  };
}

export function healthRecord(instance: Instance, keptSince: Date | undefined, datacenter: string): HealthRecord {
  return {
    Node: nodeRecord({ name: instance.host, zone: instance.zone }, datacenter),
    Service: serviceRecord(instance),
    Checks: [checkRecord(instance, keptSince)],
  };
}

/** Builds the flattened node and service record of `/v1/catalog/service/`. */
export function catalogRecord(instance: Instance, datacenter: string) {
  const { Meta, ...node } = nodeRecord({ name: instance.host, zone: instance.zone }, datacenter);
  const service = serviceRecord(instance);
  return {
    ...node,
    NodeMeta: Meta,
    ServiceID: service.ID,
    ServiceName: service.Service,
    ServiceTags: service.Tags,
    ServiceAddress: service.Address,
    ServiceTaggedAddresses: service.TaggedAddresses,
    ServiceMeta: service.Meta,
    ServicePort: service.Port,
    ServiceWeights: service.Weights,
  };
}
