// A one-time read of a service's stored instances and their leases.

import { bytesCodec, type CallOptions, type Client } from "../../../sdk/index.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { readLeases } from "../../internal/read-leases.ts";
import { readFromCluster } from "../../internal/waiting.ts";
import { checkedService, instancePrefix } from "../records/endpoint-record.ts";
import { type RegistryEntry, toEntry } from "../records/registry-entry.ts";
import { membersOf, type ServiceInstance, toServiceInstance } from "./service-instance.ts";

/** An instance with the state of its lease, for the CLI and the console. */
export interface LeasedInstance extends ServiceInstance {
  /** Milliseconds until the lease expires unless it is renewed; `undefined` without a lease. */
  readonly remainingMs: number | undefined;
  /** Granted TTL of the lease in milliseconds; `undefined` without a lease. */
  readonly ttlMs: number | undefined;
}

/** Returns all instances of a service, sorted by key. */
export async function inspectInstances(
  client: Client,
  service: string,
  options: CallOptions,
): Promise<readonly ServiceInstance[]> {
  checkedService(service);
  noteUse(client, "calls", service);
  return readFromCluster(client, `the instances of ${service}`, options, (signal) =>
    readInstances(client, service, signal),
  );
}

/** Like {@link inspectInstances}, and looks up each lease. */
export async function inspectLeasedInstances(
  client: Client,
  service: string,
  options: CallOptions = {},
): Promise<readonly LeasedInstance[]> {
  checkedService(service);
  return readFromCluster(client, `the instances of ${service}`, options, async (signal) => {
    const instances = await readInstances(client, service, signal);
    const leases = await readLeases(client, instances, signal);
    return instances.flatMap((instance) => {
      const lease = leases.get(instance.leaseId);
      // The lease expired after the keys were read, which ends any registration but a persistent one.
      if (instance.leaseId !== 0n && lease === undefined && instance.kind !== "persistent") return [];
      return [{ ...instance, remainingMs: lease?.remainingMs, ttlMs: lease?.grantedTtlMs }];
    });
  });
}

async function readInstances(
  client: Client,
  service: string,
  signal: AbortSignal,
): Promise<readonly ServiceInstance[]> {
  const { items } = await client.kv.list({ prefix: instancePrefix(client, service) }, { codec: bytesCodec, signal });
  const entries = items
    .map((kv) => toEntry(client, kv))
    .filter((entry): entry is RegistryEntry => entry?.service === service);
  return membersOf(client, service, entries).map((member) => toServiceInstance(client, member));
}
