// Request and response types of the services API. Times are ages rather than timestamps, because the browser's clock
// may differ from the console's.

/** Number of instances with the same version or zone. */
export interface Share {
  readonly name: string;
  readonly count: number;
}

/** A service that has instances, or has had one in the recent history. */
export interface ServiceRow {
  readonly name: string;
  /** Instances that receive traffic. Processes that share an address count as one. */
  readonly instances: number;
  /** Further instances, which receive no traffic. */
  readonly unhealthy: number;
  readonly drained: number;
  /** An instance has probes, but no health checker runs for the service. */
  readonly isCheckerMissing: boolean;
  /** All versions, so that a search finds each one, in descending order of instance count. */
  readonly versions: readonly Share[];
  readonly zones: readonly Share[];
  /** Time since the last known change. */
  readonly unchangedMs: number;
  /**
   * How `unchangedMs` was determined:
   * - `seen`: the console observed the change, or the history has its time.
   * - `registered`: from the newest instance's registration time. The history has no later removal with a time.
   * - `watched`: nothing has changed since the console started watching.
   */
  readonly changeSource: "seen" | "registered" | "watched";
}

/** One message of the service list stream. */
export interface ServiceListUpdate {
  /** True if `services` is the full list, false if it contains only changed services. */
  readonly isWhole: boolean;
  readonly services: readonly ServiceRow[];
  /** Names of services that have no instance, and whose removed instances the console has forgotten. */
  readonly gone: readonly string[];
  /** Number of services omitted because of the list limit. */
  readonly omitted: number;
  /** How long the list has been stale because the cluster is unavailable; 0 if it is current. */
  readonly staleMs: number;
}

/** The result of a health check. */
export interface CheckRow {
  readonly id: string;
  readonly name: string;
  readonly target?: string | undefined;
  readonly status: "passing" | "warning" | "critical";
  readonly output: string;
}

/** A registered service instance. */
export interface InstanceRow {
  readonly key: string;
  /** Registration ID; absent for instances registered by other client libraries. */
  readonly instanceId?: string | undefined;
  readonly address: string;
  /** The ID that the instance registered with, which defaults to its address. */
  readonly id: string;
  readonly kind: "process" | "persistent" | "external" | "go-zero";
  /**
   * - `alive`: the lease is being renewed on time, or the checks of a persistent instance pass.
   * - `overdue`: more than half of the TTL has elapsed since the last renewal.
   * - `unbound`: the instance has no lease, so it stays registered even if its process exits.
   * - `leaving`: the instance is deregistering or has been asked to drain.
   * - `unhealthy`: a health check fails.
   * - `drained`: an operator drained the instance.
   */
  readonly health: "alive" | "overdue" | "unbound" | "leaving" | "unhealthy" | "drained";
  /** Why the instance is unhealthy or drained. */
  readonly reason?: string | undefined;
  readonly checks: readonly CheckRow[];
  /**
   * Time since registration, based on the instance's own clock; absent for instances registered by other client
   * libraries.
   */
  readonly ageMs?: number | undefined;
  /** Remaining TTL of its lease. */
  readonly remainingMs?: number | undefined;
  /** Granted TTL of its lease. */
  readonly ttlMs?: number | undefined;
  readonly leaseId?: string | undefined;
  readonly weight: number;
  readonly version?: string | undefined;
  readonly zone?: string | undefined;
  readonly tags: readonly string[];
  readonly omittedTags: number;
  /** JSON-encoded metadata. */
  readonly metadata: string;
  /** True if `metadata` was truncated. */
  readonly isMetadataTruncated: boolean;
  /** Mod revision of the instance's key. */
  readonly revision: string;
}

/** Identifies the instance to drain or resume, as the user saw it. */
export type InstanceRequest = Pick<InstanceRow, "key" | "address" | "instanceId" | "revision">;

export interface DrainResponse {
  /**
   * - `done`: the process confirmed the request.
   * - `unconfirmed`: the process did not respond. After a drain, clients skip it until it rewrites its key.
   * - `removed`: another client library had registered the instance, so its key was deleted.
   * - `unsupported`: go-zero registered the instance, and would restore its key.
   * - `notFound`: the instance is no longer registered.
   */
  readonly result: "done" | "unconfirmed" | "removed" | "unsupported" | "notFound";
}

/** An instance that was removed from its service. */
export interface Departure {
  readonly address: string;
  readonly version?: string | undefined;
  readonly zone?: string | undefined;
  /**
   * - `deregistered`: the instance was marked as leaving, by its own shutdown or by a drain.
   * - `vanished`: the lease expired or the key was deleted.
   * - `replaced`: another process registered in its place before it had deregistered, as after a crash and a restart.
   * - `unknown`: it received no traffic, so a crash and a shutdown look the same.
   */
  readonly how: "deregistered" | "vanished" | "replaced" | "unknown";
  /** Time since removal. Absent if the console did not see it and the store does not record times. */
  readonly goneMs?: number | undefined;
  readonly revision: string;
}

/** One message of the stream for a single service. */
export interface ServiceUpdate {
  readonly instances: readonly InstanceRow[];
  readonly versions: readonly Share[];
  /** Number of instances omitted because of the list limit. */
  readonly omitted: number;
  /** An instance has probes, but no health checker runs for the service. */
  readonly isCheckerMissing: boolean;
  /** Most recent first. */
  readonly departures: readonly Departure[];
  /** True if `departures` has reached its limit. */
  readonly hasEarlierDepartures: boolean;
  readonly staleMs: number;
}

/** The longest time between two updates of the list of services. */
export const listUpdateIntervalMs = 5_000;

/**
 * The longest time between two updates of a service. Remaining TTLs change without a watch event, so they are polled. Each
 * lease costs an RPC, so the interval grows with the number of instances.
 */
export const serviceUpdateIntervalMs = (update: ServiceUpdate | undefined): number =>
  Math.max(3_000, update === undefined ? 0 : (update.instances.length + update.omitted) * 20);

/** Which services have resolved which. */
export interface CallGraphResponse {
  readonly calls: readonly { readonly caller: string; readonly callee: string; readonly processes: number }[];
  /** The callees that are known to have no instance which receives traffic. */
  readonly unavailable: readonly string[];
  /** The callers whose calls are not all reported. */
  readonly truncatedCallers: readonly string[];
  /** True if there are more services or calls than were read. */
  readonly isTruncated: boolean;
  /** True if the user cannot read all services. */
  readonly isPartial: boolean;
}
