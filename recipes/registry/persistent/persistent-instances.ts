// Instances that stay registered without a process of their own, such as a database.

import { randomUuid } from "../../../lib/random.ts";
import { type CallOptions, type Client, InvalidArgumentError, QuorateError } from "../../../sdk/index.ts";
import { checkChoice, checkOptions } from "../../../sdk/internal/options.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { readFromCluster, retry, waitForCluster } from "../../internal/waiting.ts";
import { advertisedAddress } from "../../registry/records/address.ts";
import {
  type Check,
  type CheckStatus,
  checkedChecks,
  checkStatuses,
  needsRunOn,
  type PersistentCheck,
  toPersistentCheck,
  ttlOf,
} from "../../registry/records/check-options.ts";
import { checkedId, checkedMetadata, checkedService, checkedWeight } from "../../registry/records/endpoint-record.ts";
import {
  changeState,
  type Heartbeat,
  type PersistentRef,
  type PersistentState,
  readState,
  renewHeartbeat,
  type StoredState,
} from "../../registry/records/persistent-store.ts";
import { checksAnnotation, type PersistentRecord, truncateOutput } from "../../registry/records/state-record.ts";

/** Options of {@link PersistentInstances.add}. */
export interface PersistentInstanceOptions extends CallOptions {
  /** Service name; see {@link RegisterOptions.service}. */
  readonly service: string;
  /** The address that clients connect to: `host:port`, `host` or `unix:PATH`. */
  readonly address: string;
  /** The port, if `address` does not include one. */
  readonly port?: number | undefined;
  /** Instance ID, without slashes. Default: the address. */
  readonly id?: string | undefined;
  /**
   * Metadata for clients. Must be JSON-serializable. The fields `envoy-affinity`, `envoy-timeout`,
   * `envoy-attempt-timeout` and `envoy-idle-timeout` configure Envoy, and an invalid `envoy-*` field is rejected.
   */
  readonly metadata?: unknown;
  /** Availability zone, stored as `metadata.zone`. */
  readonly zone?: string | undefined;
  /** Relative load-balancing weight, 0 or greater. Default: the stored weight, or 1 for a new instance. */
  readonly weight?: number | undefined;
  /** At most 16 checks. The instance receives traffic unless one of them is critical. Default: none. */
  readonly checks?: readonly PersistentCheck[] | undefined;
  /** Data for tools, available as {@link ServiceInstance.annotations}. Unlike metadata, it is not part of an endpoint. */
  readonly annotations?: Readonly<Record<string, string>> | undefined;
}

/**
 * Manages instances that stay registered until they are removed, such as a database. Available as
 * {@link Registry.persistent}. It holds no state, so any process can change any instance. {@link Registry.drain} and
 * {@link Registry.setWeight} apply to these instances too.
 *
 * Every method requires read and write permission on `services/<service>/`, retries while the cluster is unavailable, and rejects
 * with {@link TimeoutError} after `timeout`. All of them can be repeated safely.
 *
 *
 * @example
 * await registry.persistent.add({ service: "db", address: "10.0.0.5:5432", checks: [{ tcp: "10.0.0.5:5432" }] });
 */
export class PersistentInstances {
  readonly #client: Client;

  /** @internal Use {@link Registry.persistent}. */
  constructor(client: Client) {
    this.#client = client;
  }

  /**
   * Adds an instance, or replaces the one with the same ID. A replaced instance stays drained if it was. Its checks
   * keep their status, unless their target or the instance's address has changed, and their TTLs restart.
   *
   * @throws {InvalidArgumentError} An option is invalid.
   * @throws {QuorateError} `CONFLICT` if a process is registered with that ID.
   */
  async add(options: PersistentInstanceOptions): Promise<PersistentRef> {
    const names = ["service", "address", "port", "id", "metadata", "zone", "weight", "checks", "annotations"];
    checkOptions(options, [...names, "signal", "timeout"], "add");
    const address = advertisedAddress(options.address, options.port);
    const ref = checkedRef({ service: options.service, id: options.id ?? address });
    const checks = checkedChecks(options.checks ?? []);
    for (const check of checks) checkHost(check, address);
    const weight = options.weight === undefined ? undefined : checkedWeight(options.weight);
    const metadata = checkedMetadata(options.metadata, options.zone);
    const { annotations = {} } = options;
    if (Object.values(annotations).some((value) => typeof value !== "string")) {
      throw new InvalidArgumentError("invalid annotations: expected an object of strings");
    }
    if (checksAnnotation in annotations) {
      throw new InvalidArgumentError(`invalid annotations: the name ${checksAnnotation} is reserved`);
    }
    await this.#change(ref, options, async (stored, signal) => {
      if (stored.isIdTaken) {
        const reason = "a process is registered with that ID; stop it, or choose another ID";
        throw new QuorateError("CONFLICT", `failed to add instance ${ref.id} of ${ref.service}: ${reason}`);
      }
      const before = stored.record;
      const heartbeats = new Map<string, Heartbeat>();
      const entries: PersistentRecord["checks"][number][] = [];
      for (const [index, check] of checks.entries()) {
        const old = before?.address === address ? stored : undefined;
        const { entry, heartbeat } = await this.#carryOver(old, check, options.checks![index]!.initialStatus, signal);
        entries.push(entry);
        if (heartbeat !== undefined) heartbeats.set(check.id, heartbeat);
      }
      const record = {
        instanceId: before?.instanceId ?? randomUuid(this.#client.random),
        generation: (before?.generation ?? 0) + 1,
        address,
        metadata,
        weight: weight ?? before?.weight ?? 1,
        annotations,
        checks: entries,
        since: before?.since ?? new Date(this.#client.clock.wallMs()).toISOString(),
        isDrained: before?.isDrained ?? false,
        drainReason: before?.drainReason,
      };
      return { record, heartbeats };
    });
    return ref;
  }

  /** Returns an instance in the form that {@link add} accepts, or `undefined` if it does not exist. */
  async get(
    ref: PersistentRef,
    options: CallOptions = {},
  ): Promise<(PersistentInstanceOptions & PersistentRef) | undefined> {
    const checked = checkedRef(ref);
    const { record } = await readFromCluster(this.#client, subjectOf(ref), options, (signal) =>
      readState(this.#client, checked, signal),
    );
    if (record === undefined) return undefined;
    const { address, metadata, weight, annotations } = record;
    return {
      ...checked,
      address,
      metadata,
      weight,
      annotations,
      checks: record.checks.map(({ check }) => toPersistentCheck(check)),
    };
  }

  /** Removes an instance. Returns `false` if it did not exist. */
  async remove(ref: PersistentRef, options: CallOptions = {}): Promise<boolean> {
    checkOptions(options, ["signal", "timeout"], "remove");
    let hasExisted = false;
    await this.#change(checkedRef(ref), options, ({ record }) => {
      // An earlier attempt whose response was lost may have removed it.
      hasExisted ||= record !== undefined;
      return { record: undefined, heartbeats: new Map() };
    });
    return hasExisted;
  }

  /**
   * Sets the status of a TTL check and restarts its TTL. A late heartbeat makes the instance healthy again, but never
   * restores one that was removed.
   *
   * @returns `false` if the instance or its TTL check does not exist.
   * @throws {InvalidArgumentError} The instance has several TTL checks and `checkId` is not set.
   */
  async heartbeat(
    ref: PersistentRef,
    options: CallOptions & {
      /** ID of the TTL check. Optional if the instance has only one. */
      readonly checkId?: string | undefined;
      /** The new status of the check. Default: `passing`. */
      readonly status?: CheckStatus | undefined;
      /** An explanation for operators, truncated to 500 characters. Each change of it is a write. Default: `""`. */
      readonly output?: string | undefined;
    } = {},
  ): Promise<boolean> {
    checkOptions(options, ["checkId", "status", "output", "signal", "timeout"], "heartbeat");
    checkChoice(options.status, checkStatuses, "status");
    const result = { status: options.status ?? "passing", output: truncateOutput(String(options.output ?? "")) };
    let isFound = false;
    await this.#change(checkedRef(ref), options, async (stored, signal) => {
      const [check, other] = (stored.record?.checks ?? [])
        .map((entry) => entry.check)
        .filter(({ id, ttl, runOn }) => ttl !== undefined && runOn === undefined && id === (options.checkId ?? id));
      if (other !== undefined) {
        throw new InvalidArgumentError(`invalid heartbeat: ${subjectOf(ref)} has several TTL checks; set \`checkId\``);
      }
      isFound = check !== undefined;
      if (check === undefined) return stored;
      const heartbeat = await renewHeartbeat(this.#client, check.ttl!, stored.heartbeats.get(check.id), result, signal);
      return { record: stored.record, heartbeats: new Map(stored.heartbeats).set(check.id, heartbeat) };
    });
    return isFound;
  }

  /**
   * Adds a check to an instance, or replaces the one with the same ID, which keeps its status unless its target has
   * changed. The other checks and their TTLs are not affected.
   *
   * @returns `false` if the instance does not exist.
   * @throws {InvalidArgumentError} The check is invalid, or the instance would have more than 16.
   */
  async setCheck(ref: PersistentRef, check: PersistentCheck, options: CallOptions = {}): Promise<boolean> {
    checkOptions(options, ["signal", "timeout"], "setCheck");
    const added = checkedChecks([check])[0]!;
    let isFound = false;
    await this.#change(checkedRef(ref), options, async (stored, signal) => {
      isFound = stored.record !== undefined;
      const { record, heartbeats } = withoutCheck(stored, added.id);
      if (record === undefined) return stored;
      checkHost(added, record.address);
      checkedChecks([...record.checks.map((entry) => entry.check), added].map(toPersistentCheck));
      const { entry, heartbeat } = await this.#carryOver(stored, added, check.initialStatus, signal);
      return {
        record: { ...record, checks: [...record.checks, entry] },
        heartbeats: heartbeat === undefined ? heartbeats : new Map(heartbeats).set(added.id, heartbeat),
      };
    });
    return isFound;
  }

  /** Removes a check from an instance. Returns `false` if the instance or the check does not exist. */
  async removeCheck(ref: PersistentRef, checkId: string, options: CallOptions = {}): Promise<boolean> {
    checkOptions(options, ["signal", "timeout"], "removeCheck");
    let hasExisted = false;
    await this.#change(checkedRef(ref), options, (stored) => {
      if (!stored.record?.checks.some(({ check }) => check.id === checkId)) return stored;
      hasExisted = true;
      return withoutCheck(stored, checkId);
    });
    return hasExisted;
  }

  /** @internal Drains or resumes an instance by ID, for Consul's maintenance mode. Returns `false` if it does not exist. */
  async setDrained(
    ref: PersistentRef,
    { isDrained, reason }: { readonly isDrained: boolean; readonly reason?: string | undefined },
    options: CallOptions = {},
  ): Promise<boolean> {
    const drainReason = isDrained && reason !== undefined ? truncateOutput(reason) : undefined;
    let isFound = false;
    await this.#change(checkedRef(ref), options, ({ record, heartbeats }) => {
      isFound = record !== undefined;
      return { record: record === undefined ? undefined : { ...record, isDrained, drainReason }, heartbeats };
    });
    return isFound;
  }

  /** Returns the state of a check that is being added: that of the same check in `before`, or else `status`. */
  async #carryOver(
    before: PersistentState | undefined,
    check: Check,
    status: CheckStatus | undefined,
    signal: AbortSignal,
  ): Promise<{ readonly entry: PersistentRecord["checks"][number]; readonly heartbeat?: Heartbeat }> {
    const kept = before?.record?.checks.find((old) => isSame(old.check, check));
    const initial = status === undefined || status === "critical" ? undefined : { status, output: "" };
    const ttlMs = ttlOf(check);
    if (ttlMs === undefined) return { entry: { check, result: kept === undefined ? initial : kept.result } };
    const previous = kept === undefined ? undefined : before!.heartbeats.get(check.id);
    const result = kept === undefined ? initial : previous;
    if (result === undefined) return { entry: { check } };
    return { entry: { check }, heartbeat: await renewHeartbeat(this.#client, ttlMs, previous, result, signal) };
  }

  #change(
    ref: PersistentRef,
    { signal, timeout }: CallOptions,
    change: (stored: StoredState, signal: AbortSignal) => PersistentState | Promise<PersistentState>,
  ): Promise<void> {
    const client = this.#client;
    noteUse(client, "registers", ref.service);
    return waitForCluster(client, subjectOf(ref), { signal, timeout }, (deadline) =>
      retry(deadline, (signal) => changeState(client, ref, (stored) => change(stored, signal), { signal }), {
        limit: deadline.signal,
      }),
    );
  }
}

const checkedRef = ({ service, id }: PersistentRef): PersistentRef => ({
  service: checkedService(service),
  id: checkedId(id),
});

function checkHost(check: Check, address: string): void {
  if (!needsRunOn(check, address)) return;
  const cause = "a probe of localhost would test the host of whichever checker is elected";
  throw new InvalidArgumentError(`invalid check ${check.id}: ${cause}; probe ${address}, or name its host with runOn`);
}

const subjectOf = ({ service, id }: PersistentRef): string => `instance ${id} of ${service}`;

/** Returns whether the status of one check also holds for the other. */
const isSame = (a: Check, b: Check): boolean =>
  a.id === b.id && a.http === b.http && a.tcp === b.tcp && a.grpc === b.grpc && a.runOn === b.runOn;

const withoutCheck = ({ record, heartbeats }: PersistentState, checkId: string): PersistentState => ({
  record: record && { ...record, checks: record.checks.filter(({ check }) => check.id !== checkId) },
  heartbeats: new Map([...heartbeats].filter(([id]) => id !== checkId)),
});
