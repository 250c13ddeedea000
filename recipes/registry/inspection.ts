// A one-time read of a service's stored instances and their leases.
import type { Client, LeaseInfo, ListResult } from "../../sdk/index.ts";
import { keepProcessAlive, retryRead, WaitDeadline, type WaitOptions } from "../internal/waiting.ts";
import { checkedService, type EndpointRecord, isInstanceOf, maybeEndpoint, servicePrefix } from "./endpoint-record.ts";

/** A registered process. Resolvers merge processes that share an address into one endpoint. */
export interface InstanceInspection {
  /** The key in the store. */
  readonly key: string;
  /** See {@link Registration.instanceId}; `undefined` if another client library registered the instance. */
  readonly instanceId: string | undefined;
  /** The advertised address: `host:port`, `host` or `unix:PATH`. */
  readonly address: string;
  readonly zone: string | undefined;
  /** The registered metadata. */
  readonly metadata: unknown;
  /** Relative load-balancing weight. */
  readonly weight: number;
  /** `leaving` if the instance is deregistering or has been asked to drain. */
  readonly state: "listed" | "leaving";
  /** Registration time according to the instance's clock; `undefined` if another client library registered it. */
  readonly since: Date | undefined;
  /** The lease that the key is attached to; `0n` for none. */
  readonly leaseId: bigint;
  /** Milliseconds until the lease expires unless it is renewed; `undefined` without a lease. */
  readonly remainingMs: number | undefined;
  /** Granted TTL of the lease in milliseconds; `undefined` without a lease. */
  readonly ttlMs: number | undefined;
  /** Revision of the last change. */
  readonly revision: bigint;
}

/** Returns all instances of a service, sorted by key. */
export async function inspectInstances(
  client: Client,
  service: string,
  options: WaitOptions,
): Promise<readonly InstanceInspection[]> {
  const prefix = servicePrefix(checkedService(service));
  const deadline = new WaitDeadline(`the instances of ${service}`, options);
  const look = async (signal: AbortSignal): Promise<readonly InstanceInspection[]> => {
    const { items } = await client.kv.list({ prefix }, { codec: maybeEndpoint, signal });
    const instances = items
      .filter(isEndpoint)
      .filter(({ key, value }) => isInstanceOf(key.slice(prefix.length), value));
    const leases = await leasesOf(client, new Set(instances.map(({ leaseId }) => leaseId)), signal);
    return instances.flatMap(({ key, value, leaseId, modRevision: revision }) => {
      const lease = leases.get(leaseId);
      // The lease expired after the keys were read.
      if (leaseId !== 0n && lease === undefined) return [];
      const { address, zone, metadata, instance } = value;
      const { weight = 1, state = "listed", since, id: instanceId } = instance ?? {};
      const [remainingMs, ttlMs] = [lease?.remainingMs, lease?.grantedTtlMs];
      const told = { address, zone, metadata, weight, state, since };
      return [{ key, instanceId, ...told, leaseId, remainingMs, ttlMs, revision }];
    });
  };
  try {
    return await keepProcessAlive(retryRead(deadline, look));
  } finally {
    deadline.dispose();
  }
}

/** Maximum number of concurrent lease lookups. */
const maxCalls = 32;

type Item<T> = ListResult<T>["items"][number];

const isEndpoint = (item: Item<EndpointRecord | undefined>): item is Item<EndpointRecord> => item.value !== undefined;

async function leasesOf(
  client: Client,
  leaseIds: ReadonlySet<bigint>,
  signal: AbortSignal,
): Promise<ReadonlyMap<bigint, LeaseInfo>> {
  const found = new Map<bigint, LeaseInfo>();
  const open = [...leaseIds].filter((id) => id !== 0n);
  const ask = async (): Promise<void> => {
    for (let id = open.pop(); id !== undefined; id = open.pop()) {
      const lease = await client.lease.timeToLive(id, { signal });
      if (lease !== undefined) found.set(id, lease);
    }
  };
  await Promise.all(Array.from({ length: maxCalls }, ask));
  return found;
}
