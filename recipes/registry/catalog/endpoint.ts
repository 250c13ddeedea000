// The client's view of a service's instances. Processes that share an address are merged into one endpoint.

import { splitHostPort } from "../../../lib/net/host-port.ts";
import type { KeyValue } from "../../../sdk/index.ts";
import {
  type EndpointRecord,
  identityOf,
  instancePrefix,
  type LocatedScope,
  type ServiceIdentity,
  serviceOf,
} from "../records/endpoint-record.ts";

export type StoredInstance<M> = Pick<
  KeyValue<EndpointRecord<M>>,
  "key" | "value" | "createRevision" | "modRevision" | "leaseId"
>;

/** A destination of calls: one instance of a service, or several processes that share an address. */
export interface ServiceEndpoint<M = unknown> {
  /** @internal `services/<service>/<id>` by default. The stored keys of processes that share an address have an additional `#` suffix. */
  readonly key: string;
  /** The registered ID, or the address if no ID was given. */
  readonly id: string;
  /** The registered address: `host:port`, `host` or `unix:PATH`. */
  readonly address: string;
  /** The host part of `address`, without IPv6 brackets. */
  readonly host: string;
  /** The port of `address`; `undefined` if it has none. */
  readonly port: number | undefined;
  /** Named ports, from `metadata.ports`: `{ grpc: 50051 }`. Entries that are not port numbers are omitted. */
  readonly ports: ReadonlyMap<string, number>;
  /** The registered metadata. For a shared address, that of the oldest process. */
  readonly metadata: M;
  /** The value of `metadata.zone`. */
  readonly zone: string | undefined;
  /** Relative load-balancing weight. For a shared address, the sum over all processes. */
  readonly weight: number;
  /** @internal An opaque string that changes whenever the instance registers again. */
  readonly incarnation: string;
  /** @internal The newest process's service, which may be nested, registration time and lease. Unset for a permanent entry. */
  readonly registrant?: (ServiceIdentity & { readonly sinceMs: number; readonly leaseId: bigint }) | undefined;
  /** Registration time according to the instance's clock; `undefined` if another client library registered it. */
  readonly registeredAt: Date | undefined;
  /** Revision of the last change. */
  readonly revision: bigint;
}

/** Returns an opaque string for each port of an endpoint. Two endpoints that share one reach the same listener. */
export const addressesOf = ({
  host,
  port,
  ports,
}: Pick<ServiceEndpoint, "host" | "port" | "ports">): readonly string[] =>
  [port, ...ports.values()].map((each) => `${host.toLowerCase()} ${each}`);

/** Merges the instances, of which there is at least one, whose `placeKeyOf` is `key`. */
export function toEndpoint<M>(
  scope: LocatedScope,
  service: string,
  key: string,
  members: readonly StoredInstance<M>[],
): ServiceEndpoint<M> {
  let oldest = members[0]!;
  let newest = oldest;
  let weight = 0;
  let revision = 0n;
  let isPermanent = false;
  for (const member of members) {
    const { instance } = member.value;
    if (member.createRevision < oldest.createRevision) oldest = member;
    if (member.createRevision >= newest.createRevision) newest = member;
    if (member.modRevision > revision) revision = member.modRevision;
    weight += instance?.weight ?? 1;
    isPermanent ||= instance ? instance.isPersistent === true : member.leaseId === 0n;
  }
  // Use the oldest process, so that starting another one does not change the endpoint's identity or metadata.
  const { address, metadata, zone, ports, instance } = oldest.value;
  const { host, port } = splitHostPort(address);
  const id = key.slice(instancePrefix(scope, service).length);
  const owner = id.includes("/") ? (serviceOf(scope, key) ?? service) : service;
  const sinceMs = newest.value.instance?.since?.getTime() ?? 0;
  return {
    key,
    id,
    address,
    host,
    port,
    ports,
    metadata,
    zone,
    weight,
    incarnation: instance === undefined ? `${key}@${oldest.createRevision}` : `${instance.id}/${instance.epoch}`,
    registrant: isPermanent ? undefined : Object.assign(identityOf(scope, owner), { sinceMs, leaseId: newest.leaseId }),
    registeredAt: instance?.since,
    revision,
  };
}
