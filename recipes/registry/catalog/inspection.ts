// A one-time read of a service's stored instances and their leases.

import { bytesCodec, type CallOptions, type Client } from "../../../sdk/index.ts";
import type { LeaseInfo } from "../../../sdk/internal.ts";
import { readFromCluster } from "../../internal/waiting.ts";
import { checkedService, instancePrefix, placeKeyOf } from "../records/endpoint-record.ts";
import { type RegistryEntry, toEntry } from "../records/registry-entry.ts";
import { type InstanceHealth, membersOf } from "./service-instance.ts";

/** A registered process or a persistent instance. Resolvers merge processes that share an address into one endpoint. */
export interface InstanceInspection extends InstanceHealth {
  /** The registered ID, or the address if no ID was given. Processes that share an address have the same ID. */
  readonly id: string;
  /** The endpoint key, which exists unless the instance is unhealthy or drained. */
  readonly key: string;
  /** See {@link Registration.instanceId}; `undefined` if another client library registered the instance. */
  readonly instanceId: string | undefined;
  /** The advertised address: `host:port`, `host` or `unix:PATH`. */
  readonly address: string;
  /** The value of `metadata.zone`. */
  readonly zone: string | undefined;
  /** The registered metadata. */
  readonly metadata: unknown;
  /** Relative load-balancing weight. */
  readonly weight: number;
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
  options: CallOptions,
): Promise<readonly InstanceInspection[]> {
  const prefix = instancePrefix(client, checkedService(service));
  return readFromCluster(client, `the instances of ${service}`, options, async (signal) => {
    const { items } = await client.kv.list({ prefix }, { codec: bytesCodec, signal });
    const entries = items
      .map((kv) => toEntry(client, kv))
      .filter((entry): entry is RegistryEntry => entry?.service === service);
    const members = membersOf(client, service, entries);
    const leases = await leasesOf(client, new Set(members.map(({ stored }) => stored.leaseId)), signal);
    return members.flatMap(({ stored: { key, value, leaseId, modRevision: revision }, health }) => {
      const lease = leases.get(leaseId);
      // The lease expired after the keys were read, which ends any registration but a persistent one.
      if (leaseId !== 0n && lease === undefined && health.kind !== "persistent") return [];
      const { address, zone, metadata, instance } = value;
      const { weight = 1, since, id: instanceId } = instance ?? {};
      const id = placeKeyOf(key, value).slice(prefix.length);
      const [remainingMs, ttlMs] = [lease?.remainingMs, lease?.grantedTtlMs];
      const fields = { key, id, instanceId, address, zone, metadata, weight, since };
      return [{ ...fields, ...health, leaseId, remainingMs, ttlMs, revision }];
    });
  });
}

/** Maximum number of concurrent lease lookups. */
const maxCalls = 32;

async function leasesOf(
  client: Client,
  leaseIds: ReadonlySet<bigint>,
  signal: AbortSignal,
): Promise<ReadonlyMap<bigint, LeaseInfo>> {
  const found = new Map<bigint, LeaseInfo>();
  const open = [...leaseIds].filter((id) => id !== 0n);
  const lookUp = async (): Promise<void> => {
    for (let id = open.pop(); id !== undefined; id = open.pop()) {
      const lease = await client.lease.timeToLive(id, { signal });
      if (lease !== undefined) found.set(id, lease);
    }
  };
  await Promise.all(Array.from({ length: maxCalls }, lookUp));
  return found;
}
