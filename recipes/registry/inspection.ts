// One look at the stored instances of a service: what resolvers make of them, and what else is known.
import type { Client, LeaseInfo, ListResult } from "../../sdk/index.ts";
import { Patience, untilRead, type WaitOptions, whileWaiting } from "../internal/waiting.ts";
import { checkedService, type EndpointRecord, isInstanceOf, maybeEndpoint, servicePrefix } from "./endpoint-record.ts";

/** A registered process. Several may share an address; resolvers show those as one endpoint. */
export interface InstanceInspection {
  readonly key: string;
  /** Drawn by its registration, see {@link Registration.instanceId}; `undefined` for what other languages have registered. */
  readonly instanceId: string | undefined;
  readonly address: string;
  readonly zone: string | undefined;
  readonly metadata: unknown;
  readonly weight: number;
  /** `leaving`: it has said farewell and will be gone in a moment. */
  readonly state: "listed" | "leaving";
  /** When it registered, by the clock of its own machine. `undefined` for what other languages have registered. */
  readonly since: Date | undefined;
  /** The lease that it lives and dies with; `0n` for none. */
  readonly leaseId: bigint;
  /** Time after which it goes unless it gives a sign of life, in milliseconds; `undefined` without a lease. */
  readonly remainingMs: number | undefined;
  /** What a sign of life gives it, in milliseconds: the time to live of its lease. `undefined` without a lease. */
  readonly ttlMs: number | undefined;
  /** Revision of its last change. */
  readonly revision: bigint;
}

/** Every instance, in the order of the keys. */
export async function inspectInstances(
  client: Client,
  service: string,
  options: WaitOptions,
): Promise<readonly InstanceInspection[]> {
  const prefix = servicePrefix(checkedService(service));
  const patience = new Patience(`inspection of ${service}`, options);
  const look = async (signal: AbortSignal): Promise<readonly InstanceInspection[]> => {
    const { items } = await client.kv.list({ prefix }, { codec: maybeEndpoint, signal });
    const instances = items
      .filter(isEndpoint)
      .filter(({ key, value }) => isInstanceOf(key.slice(prefix.length), value));
    const leases = await leasesOf(client, new Set(instances.map(({ leaseId }) => leaseId)), signal);
    return instances.flatMap(({ key, value, leaseId, modRevision: revision }) => {
      const lease = leases.get(leaseId);
      // Its lease has ended since.
      if (leaseId !== 0n && lease === undefined) return [];
      const { address, zone, metadata, instance } = value;
      const { weight = 1, state = "listed", since, id: instanceId } = instance ?? {};
      const [remainingMs, ttlMs] = [lease?.remainingMs, lease?.grantedTtlMs];
      const told = { address, zone, metadata, weight, state, since };
      return [{ key, instanceId, ...told, leaseId, remainingMs, ttlMs, revision }];
    });
  };
  try {
    return await whileWaiting(untilRead(patience, look));
  } finally {
    patience.dispose();
  }
}

/** Leases that are asked for at the same time. */
const callsMax = 32;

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
  await Promise.all(Array.from({ length: callsMax }, ask));
  return found;
}
