// A live view of the service catalog, plus history that the store does not record: the time of each change and recently
// removed instances.

import type { Clock } from "../../../lib/time/clock.ts";
import {
  type Catalog,
  type CatalogChange,
  type InstanceRef,
  type InstanceRequestResult,
  inspectLeasedInstances,
  type LeasedInstance,
  Registry,
  type ServiceInstance,
} from "../../../recipes/for-tools.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { toApiError } from "../http/api-error.ts";
import type { Departure } from "../shared/services.ts";
import { ChangeSet } from "./change-set.ts";
import { type PooledView, ViewPool } from "./view-pool.ts";

/** An instance whose removal the console observed. */
export interface SeenDeparture {
  readonly instance: ServiceInstance;
  readonly how: Departure["how"];
  /** Monotonic time on the console's clock. */
  readonly atMs: number;
  readonly revision: bigint;
}

/** The instances of a service after a change. */
interface Seen {
  readonly instances: readonly ServiceInstance[];
  /** The instances that share an ID have one place, which is what the catalog reports as vanished. */
  readonly placesById: ReadonlyMap<string, string>;
}

/** Tells a process from its successor at the same address. */
export const identityOf = ({ key, registrationId, leaseId }: ServiceInstance): string =>
  registrationId ?? `${leaseId} ${key}`;

export const maxDepartures = 50;
const maxTotalDepartures = 5_000;
/** How long the result of `inspect` is cached and shared between requests. */
const freshMs = 1_000;
const requestTimeoutMs = 5_000;
/** Shorter timeout used when the cluster already appears unavailable. */
const unavailableTimeoutMs = 1_000;

export class ServiceView implements PooledView {
  readonly catalog: Catalog;
  /** When the view started watching. */
  readonly sinceMs: number;
  readonly #registry: Registry;
  readonly #clock: Clock;
  readonly #listeners = new Set<ChangeSet>();
  readonly #before = new Map<string, Seen>();
  readonly #changedAtMs = new Map<string, number>();
  /** Ordered by the time of each service's latest departure, oldest first. */
  readonly #departures = new Map<string, SeenDeparture[]>();
  #totalDepartures = 0;
  readonly #inspections = new Map<
    string,
    { readonly atMs: number; readonly result: Promise<readonly LeasedInstance[]> }
  >();

  private constructor(registry: Registry, catalog: Catalog, clock: Clock) {
    this.#registry = registry;
    this.catalog = catalog;
    this.#clock = clock;
    this.sinceMs = clock.nowMs();
    for (const name of catalog.services) this.#before.set(name, this.#see(name));
    catalog.on("change", (change) => this.#onChange(change));
  }

  static async start(client: Client, prefix: string, clock: Clock): Promise<ServiceView> {
    const registry = new Registry(client);
    const catalog = await registry.openCatalog({ startsWith: prefix, includeParent: true, timeout: requestTimeoutMs });
    return new ServiceView(registry, catalog, clock);
  }

  /** Collects the names of changed services until the result is disposed. */
  listen(): ChangeSet & Disposable {
    const changes = new ChangeSet();
    this.#listeners.add(changes);
    return Object.assign(changes, { [Symbol.dispose]: () => void this.#listeners.delete(changes) });
  }

  /** The sorted names of the services that have instances, or whose last instance the view saw leave. */
  get services(): readonly string[] {
    return [...new Set([...this.#before.keys(), ...this.#departures.keys()])].sort();
  }

  has(service: string): boolean {
    return this.#before.has(service) || this.#departures.has(service);
  }

  /** Returns when the service last changed, or `undefined` if no change was observed. */
  changedAtMs(service: string): number | undefined {
    return this.#changedAtMs.get(service);
  }

  /** Returns the removed instances of a service, most recent first. */
  departures(service: string): readonly SeenDeparture[] {
    return this.#departures.get(service) ?? [];
  }

  /** Returns every instance of a service with its lease. */
  inspect(service: string): Promise<readonly LeasedInstance[]> {
    const known = this.#inspections.get(service);
    const nowMs = this.#clock.nowMs();
    if (known !== undefined && nowMs - known.atMs < freshMs) return known.result;
    // No abort signal is passed, because other requests share the result.
    const result = inspectLeasedInstances(this.#registry.client, service, { timeout: requestTimeoutMs });
    result.catch(() => this.#inspections.delete(service));
    for (const [name, { atMs }] of this.#inspections) if (nowMs - atMs >= freshMs) this.#inspections.delete(name);
    this.#inspections.set(service, { atMs: nowMs, result });
    return result;
  }

  /** Drains or resumes an instance. */
  async request(action: "drain" | "resume", instance: InstanceRef): Promise<InstanceRequestResult> {
    const result = await this.#registry[action](instance);
    this.#inspections.delete(instance.service);
    this.#notify([instance.service]);
    return result;
  }

  /** Opens a new watch. The server authorizes a watch when it is created, and the view's may predate a permission change. */
  async checkPermission(prefix: string): Promise<void> {
    const { client } = this.#registry;
    const timeoutMs = this.catalog.staleForMs() === 0 ? requestTimeoutMs : unavailableTimeoutMs;
    try {
      await using watch = client.watch(
        { prefix: client.servicePrefix + prefix },
        { resync: "error", signal: AbortSignal.timeout(timeoutMs) },
      );
      await watch.ready;
    } catch (error) {
      // While the cluster is unavailable, serve the last known state to the client that loaded it.
      if (toApiError(error)?.code !== "UNAVAILABLE") throw error;
    }
  }

  async close(): Promise<void> {
    await this.catalog.close();
  }

  #notify(services: Iterable<string>): void {
    const names = [...services];
    for (const listener of this.#listeners) listener.add(names);
  }

  #see(service: string): Seen {
    const placesById = new Map(this.catalog.mergedInstances(service).map(({ id, key }) => [id, key]));
    return { instances: this.catalog.instances(service), placesById };
  }

  #onChange({ services, deltas }: CatalogChange): void {
    const atMs = this.#clock.nowMs();
    for (const [name, { vanished, revision }] of deltas) {
      this.#inspections.delete(name);
      const [before, after] = [this.#before.get(name), this.#see(name)];
      if (after.instances.length === 0) this.#before.delete(name);
      else this.#before.set(name, after);
      this.#changedAtMs.delete(name);
      this.#changedAtMs.set(name, atMs);
      const left = before === undefined ? [] : findDepartures(before, after, vanished);
      this.#record(
        name,
        left.map((departure) => ({ ...departure, atMs, revision })),
        after,
      );
    }
    this.#notify([...services, ...this.#evict()]);
  }

  #record(service: string, left: readonly SeenDeparture[], after: Seen): void {
    const earlier = this.departures(service);
    if (left.length + earlier.length === 0) return;
    // A drain, a resumption or a failed check removes one key before it writes another. That instance has not left.
    const present = new Set(after.instances.map(identityOf));
    const kept = earlier.filter(({ instance, how }) => how === "vanished" || !present.has(identityOf(instance)));
    const all = [...left, ...kept].slice(0, maxDepartures);
    if (left.length > 0 || all.length === 0) this.#departures.delete(service);
    if (all.length > 0) this.#departures.set(service, all);
    this.#totalDepartures += all.length - earlier.length;
  }

  /** Evicts the oldest history, so that service churn does not grow memory without bound. Returns the affected services. */
  #evict(): readonly string[] {
    const evicted: string[] = [];
    for (const [service, departures] of this.#departures) {
      if (this.#totalDepartures <= maxTotalDepartures) break;
      this.#departures.delete(service);
      this.#totalDepartures -= departures.length;
      evicted.push(service);
    }
    for (const name of this.#changedAtMs.keys()) {
      if (this.#changedAtMs.size <= this.#before.size + maxTotalDepartures) break;
      if (!this.#before.has(name)) this.#changedAtMs.delete(name);
    }
    return evicted;
  }
}

/**
 * The catalog tells an orderly removal from an expiry only for an address that loses its one routed instance. The key of a
 * drained or unhealthy instance is deleted in the same way by a shutdown and by the expiry of its lease.
 */
function findDepartures(
  before: Seen,
  after: Seen,
  vanished: ReadonlySet<string>,
): Pick<SeenDeparture, "instance" | "how">[] {
  const present = new Set(after.instances.map(identityOf));
  const byId = Map.groupBy(before.instances, ({ id }) => id);
  return before.instances
    .filter((instance) => !present.has(identityOf(instance)))
    .map((instance) => {
      const { id, state } = instance;
      const isAlone = byId.get(id)!.length === 1 && !after.placesById.has(id);
      if (state !== "listed" || !isAlone) return { instance, how: "unknown" };
      return { instance, how: vanished.has(before.placesById.get(id)!) ? "vanished" : "deregistered" };
    });
}

const views = new ViewPool((client, prefix, clock) => ServiceView.start(client, prefix, clock));

/**
 * Acquires the shared view of the services under `prefix`, including the service that the prefix itself names.
 *
 * @throws {QuorateError} `PERMISSION_DENIED` if the user cannot read the whole prefix.
 */
export async function acquireServiceView(client: Client, prefix: string, clock: Clock) {
  const taken = await views.acquire(client, prefix, clock);
  try {
    await taken.view.checkPermission(prefix);
  } catch (error) {
    taken[Symbol.dispose]();
    throw error;
  }
  return taken;
}

/** Acquires the view of all services or, if permission is denied, a view of this service only. */
export async function acquireViewOf(client: Client, service: string, clock: Clock) {
  try {
    return await acquireServiceView(client, "", clock);
  } catch (error) {
    if (!isDenied(error)) throw error;
    return acquireServiceView(client, `${service}/`, clock);
  }
}
