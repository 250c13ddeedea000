// A live view of the service catalog, with the time of each change and the recently removed instances.

import type { Clock } from "../../../lib/time/clock.ts";
import {
  type Catalog,
  type CatalogChange,
  type InstanceRef,
  type InstanceRequestResult,
  inspectLeasedInstances,
  type LeasedInstance,
  Registry,
  sendInstanceRequest,
} from "../../../recipes/for-tools.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { toApiError } from "../http/api-error.ts";
import { ChangeSet } from "./change-set.ts";
import { DepartureLog, type LoggedDeparture } from "./departure-log.ts";
import { type PooledView, ViewPool } from "./view-pool.ts";

/** The most services whose time of change is kept. */
const maxChangeTimes = 5_000;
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
  readonly #changedAtMs = new Map<string, number>();
  readonly #departures: DepartureLog;
  readonly #inspections = new Map<
    string,
    { readonly atMs: number; readonly result: Promise<readonly LeasedInstance[]> }
  >();

  private constructor(registry: Registry, catalog: Catalog, prefix: string, clock: Clock) {
    this.#registry = registry;
    this.catalog = catalog;
    this.#clock = clock;
    this.sinceMs = clock.nowMs();
    this.#departures = new DepartureLog(registry.client, prefix, (services) => this.#notify(services));
    catalog.on("change", (change) => this.#onChange(change));
  }

  static async start(client: Client, prefix: string, clock: Clock): Promise<ServiceView> {
    const registry = new Registry(client);
    const catalog = await registry.openCatalog({ startsWith: prefix, includeParent: true, timeout: requestTimeoutMs });
    return new ServiceView(registry, catalog, prefix, clock);
  }

  /** Collects the names of changed services until the result is disposed. */
  listen(): ChangeSet & Disposable {
    const changes = new ChangeSet();
    this.#listeners.add(changes);
    return Object.assign(changes, { [Symbol.dispose]: () => void this.#listeners.delete(changes) });
  }

  /** The sorted names of the services that have instances, or have had one in the recent history. */
  get services(): readonly string[] {
    return [...new Set([...this.catalog.services, ...this.#departures.byService.keys()])].sort();
  }

  has(service: string): boolean {
    return this.catalog.mergedInstances(service).length > 0 || this.#departures.byService.has(service);
  }

  /** Returns when the service last changed, or `undefined` if no change was observed. */
  changedAtMs(service: string): number | undefined {
    return this.#changedAtMs.get(service);
  }

  /** Returns the removed instances of a service, most recent first. */
  departures(service: string): readonly LoggedDeparture[] {
    return this.#departures.byService.get(service) ?? [];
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

  /** Drains or resumes an instance, unless it has changed since `revision`. */
  async request(
    ask: "drain" | "resume",
    instance: InstanceRef,
    options: { readonly revision: bigint | undefined; readonly signal: AbortSignal },
  ): Promise<InstanceRequestResult> {
    const result = await sendInstanceRequest(this.#registry.client, instance, { ask }, options);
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
      this.#departures.recover();
    } catch (error) {
      // While the cluster is unavailable, serve the last known state to the client that loaded it.
      if (toApiError(error)?.code !== "UNAVAILABLE") throw error;
    }
  }

  async close(): Promise<void> {
    this.#departures.close();
    await this.catalog.close();
  }

  #notify(services: Iterable<string>): void {
    const names = [...services];
    for (const listener of this.#listeners) listener.add(names);
  }

  #onChange({ services, deltas }: CatalogChange): void {
    for (const name of deltas.keys()) {
      this.#inspections.delete(name);
      this.#changedAtMs.delete(name);
      this.#changedAtMs.set(name, this.#clock.nowMs());
    }
    // Service churn must not grow memory without bound.
    for (const name of this.#changedAtMs.keys()) {
      if (this.#changedAtMs.size <= maxChangeTimes) break;
      this.#changedAtMs.delete(name);
    }
    this.#notify(services);
  }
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
