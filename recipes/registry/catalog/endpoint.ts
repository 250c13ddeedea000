// The client's view of a service's instances. Processes that share an address are merged into one endpoint.
import { splitAddress } from "../records/address.ts";
import {
  identityOf,
  instancePrefix,
  type LocatedScope,
  placeKeyOf,
  type ServiceIdentity,
  serviceOf,
} from "../records/endpoint-record.ts";
import type { StoredInstance } from "./instance-list.ts";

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

/** Groups instances into endpoints, sorted by key. */
export function toEndpoints<M>(
  scope: LocatedScope,
  service: string,
  instances: readonly StoredInstance<M>[],
): readonly ServiceEndpoint<M>[] {
  const places = new Map<string, StoredInstance<M>[]>();
  for (const kv of instances) {
    const key = placeKeyOf(kv.key, kv.value);
    const place = places.get(key);
    if (place === undefined) places.set(key, [kv]);
    else place.push(kv);
  }
  const endpoints = [...places].map(([key, members]) => toEndpoint(scope, service, key, members));
  return endpoints.sort((a, b) => (a.key < b.key ? -1 : 1));
}

/** Caches single-process endpoints by record, because most entries of a long list are unchanged between updates. */
const known = new WeakMap<StoredInstance<unknown>, ServiceEndpoint<unknown>>();

function toEndpoint<M>(
  scope: LocatedScope,
  service: string,
  key: string,
  members: readonly StoredInstance<M>[],
): ServiceEndpoint<M> {
  const [only] = members.length === 1 ? members : [];
  const cached = only && known.get(only);
  if (cached !== undefined) return cached as ServiceEndpoint<M>;
  // Use the oldest process, so that starting another one does not change the endpoint's identity or metadata.
  const oldest = members.reduce((a, b) => (a.createRevision <= b.createRevision ? a : b));
  const { address, metadata, zone, ports, instance } = oldest.value;
  const isPermanent = members.some(({ leaseId, value }) =>
    value.instance ? value.instance.isPersistent : leaseId === 0n,
  );
  const { leaseId, value: newest } = members.reduce((a, b) => (a.createRevision > b.createRevision ? a : b));
  const sinceMs = newest.instance?.since?.getTime() ?? 0;
  const endpoint = {
    key,
    id: key.slice(instancePrefix(scope, service).length),
    address,
    ...splitAddress(address),
    ports,
    metadata,
    zone,
    weight: members.reduce((sum, { value }) => sum + (value.instance?.weight ?? 1), 0),
    incarnation: instance === undefined ? `${key}@${oldest.createRevision}` : `${instance.id}/${instance.epoch}`,
    registrant: isPermanent ? undefined : { ...identityOf(scope, serviceOf(scope, key) ?? service), sinceMs, leaseId },
    registeredAt: instance?.since,
    revision: members.reduce((newest, { modRevision }) => (modRevision > newest ? modRevision : newest), 0n),
  };
  if (only !== undefined) known.set(only, endpoint);
  return endpoint;
}
