// Converts instances to Consul's JSON records. Go clients reject the whole response if one field has the wrong type,
// and others fail if a field is missing that Consul always sends.
import type { CheckStatus } from "../../../../recipes/for-tools.ts";
import type { Instance } from "../../instance.ts";
import { integerWeights } from "../../integer-weights.ts";
import type { RegistryView } from "../../registry-view.ts";
import { textsOfMetadata } from "../metadata-strings.ts";
import type { Node } from "./catalog.ts";
import { fieldOfRevision, lowestIndex } from "./indexes.ts";
import { taggedAddressesOf } from "./tagged-ports.ts";

interface Indexes {
  readonly CreateIndex: number;
  /** Changes with every update of the instance. Clients compare it to detect changes, and block on it. */
  readonly ModifyIndex: number;
}

export interface CheckRecord extends Indexes {
  readonly Node: string;
  readonly CheckID: string;
  readonly Name: string;
  readonly Status: CheckStatus;
  readonly Notes: string;
  readonly Output: string;
  readonly ServiceID: string;
  readonly ServiceName: string;
  readonly ServiceTags: readonly string[];
  readonly Type: string;
  /** Empty, as in Consul for the checks that an agent runs. */
  readonly Definition: object;
}

/** The conversion of weights for each list of instances. A service gets a new list with every change. */
const weightConversions = new WeakMap<readonly Instance[], (instance: Instance) => number>();

/** Returns the integer weight, which is the only field of a record that depends on the other instances. */
export function weightOf(instance: Instance, view: RegistryView): number {
  const instances = view.allInstances(instance.service);
  const convert = weightConversions.getOrInsertComputed(instances, () => integerWeights(instances, 1));
  return convert(instance);
}

export const consulIdOf = ({ id, consul }: Instance): string => consul?.id ?? id;

const indexesOf = ({ createRevision, revision }: Instance): Indexes => {
  const ModifyIndex = fieldOfRevision(revision);
  // The indexes may have wrapped around since the registration.
  return { CreateIndex: Math.min(fieldOfRevision(createRevision), ModifyIndex), ModifyIndex };
};

export function nodeRecord({ name, zone }: Pick<Node, "name" | "zone">, datacenter: string) {
  return {
    ID: "",
    Node: name,
    Address: name,
    Datacenter: datacenter,
    TaggedAddresses: { lan: name, wan: name },
    Meta: zone === undefined ? {} : { zone },
    // A node is not stored, so it has no revision.
    CreateIndex: lowestIndex,
    ModifyIndex: lowestIndex,
  };
}

/** Builds a service as the agent endpoints show it. */
export function agentServiceRecord(instance: Instance, view: RegistryView) {
  const { service, host, port, tags, consul } = instance;
  return {
    ID: consulIdOf(instance),
    Service: service,
    Tags: tags,
    Address: host,
    TaggedAddresses: consul?.taggedAddresses ?? taggedAddressesOf(instance),
    Meta: Object.fromEntries(textsOfMetadata(instance)),
    Port: port ?? 0,
    Weights: { Passing: weightOf(instance, view), Warning: consul?.warningWeight ?? 1 },
    EnableTagOverride: consul?.enableTagOverride ?? false,
  };
}

export function serviceRecord(instance: Instance, view: RegistryView) {
  // The settings of the service mesh are empty.
  const mesh = { Proxy: { MeshGateway: {}, Expose: {} }, Connect: {} };
  return { ...agentServiceRecord(instance, view), ...mesh, ...indexesOf(instance) };
}

/**
 * Builds an instance's checks, of which at least one is critical unless the instance receives traffic. `preservedSince` is
 * set during self-preservation.
 */
export function checkRecords(instance: Instance, preservedSince: Date | undefined): readonly CheckRecord[] {
  const { service, host, tags, state, reason, checks, isCheckerMissing } = instance;
  const id = consulIdOf(instance);
  const lease: CheckRecord = {
    Node: host,
    CheckID: `service:${id}`,
    Name: "Registration",
    Status: state === "unhealthy" ? "critical" : "passing",
    Notes: "",
    Output: (state === "unhealthy" ? reason : undefined) ?? "The instance is registered.",
    ServiceID: id,
    ServiceName: service,
    ServiceTags: tags,
    Type: "ttl",
    Definition: {},
    // Traefik detects changes by comparing the list of checks, so without these it would miss a port change.
    ...indexesOf(instance),
  };
  const records = checks.map(
    (check): CheckRecord => ({
      ...lease,
      // Consul's check IDs are unique per node, whereas the registry's are unique per instance.
      CheckID: instance.consul === undefined ? `service:${id}:${check.id}` : check.id,
      Name: check.name ?? `Service '${service}' check`,
      Status: check.status,
      Notes: isCheckerMissing && check.type !== "ttl" ? "No checker is running; see --check-allow." : "",
      Output: check.output,
      Type: check.type === "self" ? "ttl" : check.type,
    }),
  );
  const isExplained = state !== "unhealthy" || records.some(({ Status }) => Status === "critical");
  if (records.length === 0) records.push(lease);
  else if (!isExplained) records.push({ ...lease, CheckID: `_registration:${id}` });
  if (state === "drained" || state === "leaving") {
    const Notes = reason ?? "The instance is drained.";
    const maintenance = {
      CheckID: `_service_maintenance:${id}`,
      Name: "Service Maintenance Mode",
      Type: "maintenance",
    };
    records.push({ ...lease, ...maintenance, Status: "critical", Notes, Output: Notes });
  }
  if (preservedSince === undefined) return records;
  const Output = `The lease expired during a suspected outage; preserved since ${preservedSince.toISOString()}.`;
  return records.map((record) => ({ ...record, Output }));
}

export function healthRecord(
  instance: Instance,
  preservedSince: Date | undefined,
  view: RegistryView,
  datacenter: string,
) {
  return {
    Node: nodeRecord({ name: instance.host, zone: instance.zone }, datacenter),
    Service: serviceRecord(instance, view),
    Checks: checkRecords(instance, preservedSince),
  };
}

/** Builds the flattened node and service record of `/v1/catalog/service/`. */
export function catalogRecord(instance: Instance, view: RegistryView, datacenter: string) {
  const { Meta, ...node } = nodeRecord({ name: instance.host, zone: instance.zone }, datacenter);
  const service = serviceRecord(instance, view);
  return {
    ...node,
    NodeMeta: Meta,
    ServiceKind: "",
    ServiceID: service.ID,
    ServiceName: service.Service,
    ServiceTags: service.Tags,
    ServiceAddress: service.Address,
    ServiceTaggedAddresses: service.TaggedAddresses,
    ServiceMeta: service.Meta,
    ServicePort: service.Port,
    ServiceWeights: service.Weights,
    ServiceEnableTagOverride: service.EnableTagOverride,
    ServiceProxy: service.Proxy,
    ServiceConnect: service.Connect,
    ...indexesOf(instance),
  };
}

/** The version of Consul whose responses these records match. */
const consulVersion = "1.7.3";

/** Builds the response of `/v1/agent/self`. The fields that describe Raft and gossip are empty. */
export function selfRecord(nodeName: string, datacenter: string) {
  const protocols = { ProtocolMin: 0, ProtocolMax: 0, ProtocolCur: 0, DelegateMin: 0, DelegateMax: 0, DelegateCur: 0 };
  const alive = 1;
  return {
    Config: {
      Datacenter: datacenter,
      NodeName: nodeName,
      NodeID: "",
      Revision: "",
      Server: false,
      Version: consulVersion,
    },
    DebugConfig: {},
    Coord: { Vec: [0, 0, 0, 0, 0, 0, 0, 0], Error: 0, Adjustment: 0, Height: 0 },
    Member: { Name: nodeName, Addr: nodeName, Port: 0, Tags: { dc: datacenter }, Status: alive, ...protocols },
    Stats: {},
    Meta: {},
  };
}
