// The operator's view of a service: every instance with its health, including those that resolvers do not see.

import { type CheckStatus, describeTarget, ttlOf, typeOfCheck } from "../records/check-options.ts";
import {
  encodeEndpoint,
  type Instance,
  instancePrefix,
  parseEndpoint,
  placeKeyOf,
  type RegistryScope,
} from "../records/endpoint-record.ts";
import { toInstance } from "../records/persistent-store.ts";
import type { EndpointEntry, PersistentEntry, RegistryEntry } from "../records/registry-entry.ts";
import {
  type CheckResult,
  heartbeatPrefix,
  isExpiredResult,
  resultsOf,
  type StatusRecord,
} from "../records/state-record.ts";
import { addressesOf, type ServiceEndpoint, type StoredInstance, toEndpoint } from "./endpoint.ts";

/** The current result of a health check. */
export interface CheckState {
  /** Unique within the instance. */
  readonly id: string;
  /** See {@link PersistentCheck.name}. */
  readonly name: string | undefined;
  /** The type of the check. `self` is the {@link RegisterOptions.check} that a process runs itself. */
  readonly type: "http" | "tcp" | "grpc" | "ttl" | "self";
  /** The URL or address of a probe. */
  readonly target: string | undefined;
  /** The current status. */
  readonly status: CheckStatus;
  /** Why the check is not passing, or the output of the last heartbeat. */
  readonly output: string;
}

/**
 * A registered process or a persistent instance, whether or not it receives traffic. Processes that share an address are
 * separate instances with the same `id`, each with its own weight and metadata.
 */
export interface ServiceInstance extends ServiceEndpoint {
  /** The service name. */
  readonly service: string;
  /** The key in the store. It does not exist while the instance is unhealthy or drained. */
  readonly key: string;
  /** A random UUID that tells this instance from others with the same `id`; `undefined` if another client library registered it. */
  readonly registrationId: string | undefined;
  /** The lease that the instance is attached to; `0n` for none. */
  readonly leaseId: bigint;
  /**
   * - `process`: registered with {@link Registry.register}.
   * - `persistent`: added with {@link PersistentInstances.add}.
   * - `external`: registered in the format of Go's `naming/endpoints` by another client library.
   * - `go-zero`: registered by go-zero.
   */
  readonly kind: "process" | "persistent" | "external" | "go-zero";
  /**
   * Only a `listed` instance receives traffic.
   * - `leaving`: it is being deregistered, or has not yet confirmed a request to drain.
   * - `unhealthy`: one of its checks is critical.
   * - `drained`: an operator drained it. It may also be unhealthy; see `checks`.
   */
  readonly state: "listed" | "leaving" | "unhealthy" | "drained";
  /** Why the instance is unhealthy, or the reason that was given for draining it. */
  readonly reason: string | undefined;
  /** All checks of a persistent instance. The check of a process is included only while it fails. */
  readonly checks: readonly CheckState[];
  /**
   * `true` if the instance has probes but no {@link HealthChecker} runs for its service. The last results then remain.
   */
  readonly isCheckerMissing: boolean;
  /** See {@link PersistentInstanceOptions.annotations}. */
  readonly annotations: Readonly<Record<string, string>>;
}

type InstanceHealth = Pick<
  ServiceInstance,
  "service" | "kind" | "state" | "reason" | "checks" | "isCheckerMissing" | "annotations"
>;

/** The instances that share an address, as one. It is `listed` as long as one of them is. */
export interface MergedInstance extends ServiceEndpoint, InstanceHealth {
  /** The revision at which the instance was registered. */
  readonly createRevision: bigint;
}

/** A process or persistent instance. `stored` is its endpoint key, or the one that it would have if it were listed. */
export interface Member {
  readonly stored: StoredInstance<unknown>;
  readonly health: InstanceHealth;
  /** Set for a persistent instance, which is older than its endpoint key. */
  readonly createRevision?: bigint;
}

const noChecks = { reason: undefined, checks: [], isCheckerMissing: false, annotations: {} } as const;

/** Combines the keys of a service into its members, sorted by key. */
export function membersOf(scope: RegistryScope, service: string, entries: readonly RegistryEntry[]): readonly Member[] {
  const byKey = new Map(entries.map((entry) => [entry.key, entry]));
  const hasChecker = entries.some(({ type }) => type === "checkers");
  const members = new Map<string, Member>();
  // An endpoint key takes precedence, because it decides where traffic goes.
  for (const entry of entries) if (entry.type === "endpoint") members.set(entry.key, endpointMember(entry));
  for (const entry of [...entries].sort((a, b) => Number(b.createRevision - a.createRevision))) {
    if (entry.type === "status") {
      const key = instancePrefix(scope, service) + entry.value.name;
      if (!members.has(key)) members.set(key, statusMember(service, { ...entry, key }));
    } else if (entry.type === "instances") {
      const key = instancePrefix(scope, service) + entry.id;
      const endpoint = members.get(key);
      if (endpoint !== undefined && endpoint.health.kind !== "persistent") continue;
      const heartbeatOf = (checkId: string): CheckResult | undefined => {
        const heartbeat = byKey.get(heartbeatPrefix(scope, service, entry.id) + checkId);
        return heartbeat?.type === "heartbeats" ? heartbeat.value : undefined;
      };
      members.set(key, persistentMember(scope, entry, endpoint, heartbeatOf, hasChecker));
    }
  }
  return [...members.values()].sort((a, b) => (a.stored.key < b.stored.key ? -1 : 1));
}

export const toServiceInstance = (scope: RegistryScope, { stored, health }: Member): ServiceInstance => ({
  ...toEndpoint(scope, health.service, placeKeyOf(stored.key, stored.value), [stored]),
  ...health,
  key: stored.key,
  registrationId: stored.value.instance?.id,
  leaseId: stored.leaseId,
});

/** Merges the members that share an address. */
export function toMergedInstances(
  scope: RegistryScope,
  service: string,
  members: readonly Member[],
): readonly MergedInstance[] {
  const places = Map.groupBy(members, ({ stored }) => placeKeyOf(stored.key, stored.value));
  return [...places].map(([key, place]) => {
    const state = (["listed", "unhealthy"] as const).find((one) => place.some(({ health }) => health.state === one));
    const shown = place.filter(({ health }) => health.state === (state ?? health.state));
    const stored = shown.map((member) => member.stored);
    const createRevision = shown
      .map((one) => one.createRevision ?? one.stored.createRevision)
      .reduce((a, b) => (a < b ? a : b));
    return { ...toEndpoint(scope, service, key, stored), ...shown[0]!.health, createRevision };
  });
}

/** Whether an instance is unhealthy only because heartbeats are missing, which an outage of the registry explains. */
export const isOnlyExpired = ({ state, checks }: InstanceHealth): boolean =>
  state === "unhealthy" && checks.every((check) => check.status !== "critical" || isExpiredResult(check));

const addressSets = new WeakMap<readonly MergedInstance[], ReadonlySet<string>>();

/** Returns the {@link addressesOf} the instances that have not expired, healthy or not. Cached per array. */
export function registeredAddresses(instances: readonly MergedInstance[]): ReadonlySet<string> {
  return addressSets.getOrInsertComputed(
    instances,
    () => new Set(instances.filter((each) => !isOnlyExpired(each)).flatMap(addressesOf)),
  );
}

function endpointMember(entry: EndpointEntry): Member {
  const { service, isGoZero, value } = entry;
  const own = value.instance?.isPersistent ? "persistent" : "process";
  const kind = isGoZero ? "go-zero" : value.instance === undefined ? "external" : own;
  return { stored: entry, health: { service, kind, state: value.instance?.state ?? "listed", ...noChecks } };
}

type Stored<T> = Omit<StoredInstance<unknown>, "value"> & { readonly value: T };

function unlisted(entry: Stored<Pick<StatusRecord, "address" | "metadata">>, instance: Instance): Member["stored"] {
  const { key, createRevision, modRevision, leaseId, value } = entry;
  const record = parseEndpoint(encodeEndpoint(value.address || "unknown", value.metadata, instance));
  return { key, createRevision, modRevision, leaseId, value: record };
}

function statusMember(service: string, entry: Stored<StatusRecord>): Member {
  const { instanceId: id, weight, place, since, isDrained, failure } = entry.value;
  const check = { id: "self", name: undefined, type: "self", target: undefined, status: "critical" } as const;
  return {
    stored: unlisted(entry, { id, epoch: 0, version: 0, weight, place, since: new Date(since), state: "listed" }),
    health: {
      ...noChecks,
      service,
      kind: "process",
      state: isDrained ? "drained" : "unhealthy",
      reason: isDrained ? undefined : failure,
      checks: failure === undefined ? [] : [{ ...check, output: failure }],
    },
  };
}

/** Operators see the weight that was set, whereas the endpoint key may have that of a warning. */
const withWeight = (stored: Member["stored"], weight: number): Member["stored"] =>
  stored.value.instance!.weight === weight
    ? stored
    : { ...stored, value: { ...stored.value, instance: { ...stored.value.instance!, weight } } };

function persistentMember(
  scope: RegistryScope,
  entry: PersistentEntry,
  endpoint: Member | undefined,
  heartbeatOf: (checkId: string) => CheckResult | undefined,
  hasChecker: boolean,
): Member {
  const { service, id, value: record } = entry;
  const checks = resultsOf(record, heartbeatOf).map(({ check, status, output }): CheckState => {
    return { id: check.id, name: check.name, type: typeOfCheck(check), target: describeTarget(check), status, output };
  });
  const failures = checks.filter(({ status }) => status === "critical");
  const unlistedState = record.isDrained ? "drained" : failures.length > 0 ? "unhealthy" : "leaving";
  const state = endpoint?.health.state ?? unlistedState;
  const failure = failures.map((check) => `${check.name ?? check.id}: ${check.output || check.status}`).join("; ");
  return {
    createRevision: entry.createRevision,
    stored:
      state === "listed"
        ? withWeight(endpoint!.stored, record.weight)
        : unlisted({ ...entry, key: instancePrefix(scope, service) + id }, toInstance(id, record, 0)),
    health: {
      service,
      kind: "persistent",
      state,
      checks,
      annotations: record.annotations,
      reason: state === "drained" ? record.drainReason : state === "unhealthy" ? failure : undefined,
      isCheckerMissing: !hasChecker && record.checks.some(({ check }) => ttlOf(check) === undefined),
    },
  };
}
