// All instances of all services, tracked with a single watch. Intended for gateways, DNS servers and dashboards.

import { safeEmit } from "../../../lib/async/safe-emit.ts";
import { bytesCodec, type CallOptions, type Client, type QuorateError, type WatchBatch } from "../../../sdk/index.ts";
import { ContextEmitter } from "../../../sdk/internal/async-context.ts";
import { type Warn, warnFor } from "../../../sdk/internal/warn.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { ListWatch } from "../../internal/list-watch.ts";
import { mayBeEntry, type PersistentEntry, type RegistryEntry } from "../records/registry-entry.ts";
import { addressesOf, type ServiceEndpoint } from "./endpoint.ts";
import { InstancesByService, type ServiceDelta } from "./instances-by-service.ts";
import { isOnlyExpired, type MergedInstance, registeredAddresses, type ServiceInstance } from "./service-instance.ts";

/** Options of {@link Registry.openCatalog}. `timeout` and `signal` apply to the wait for the initial list. */
export interface CatalogOptions extends CallOptions {
  /** Include only services whose names start with this, such as `shop/`. Default: all services. */
  readonly startsWith?: string | undefined;
  /** @internal Also include the service `shop` for `shop/`, for roles that can read only that prefix. */
  readonly includeParent?: boolean;
}

/** A change of a {@link Catalog}. */
export interface CatalogChange {
  /** The store revision that this reflects. */
  readonly revision: bigint;
  /** Names of the services whose instances were added, changed or removed. */
  readonly services: readonly string[];
  /** @internal How each of those services was affected. */
  readonly deltas: ReadonlyMap<string, ServiceDelta>;
  /** @internal Whether the change comes from a full resync, as after a restore. Added instances may then be stale. */
  readonly isFullState?: boolean;
}

/**
 * A live view of the instances of all services, returned by {@link Registry.openCatalog}. While the cluster is unreachable
 * it keeps its last state, and {@link staleForMs} reports its age.
 *
 * @example
 * await using shop = await registry.openCatalog({ startsWith: "shop/" });
 * for (const name of shop.services) console.log(name, shop.instances(name).map(({ address }) => address));
 * shop.on("change", ({ services }) => console.log("changed:", services));
 */
export class Catalog
  extends ContextEmitter<{
    /** Emitted after each change has been applied. */
    change: [change: CatalogChange];
    /** The watch failed and is being retried. */
    warning: [error: QuorateError];
    /** The catalog or its client was closed. Emitted once. `error` is `undefined` in both cases. */
    close: [error: QuorateError | undefined];
  }>
  implements AsyncDisposable
{
  readonly #namePrefix: string;
  readonly #range: ListWatch<Uint8Array>;
  readonly #instances: InstancesByService;
  #revision = 0n;
  #isUnconfirmed = false;
  #isClosed = false;

  /** @internal Use {@link Registry.openCatalog}. `onRead` receives the size of each value, relevant or not. */
  constructor(
    client: Client,
    { startsWith: namePrefix = "", includeParent = false }: CatalogOptions = {},
    owner: {
      readonly onRead?: (bytes: number) => void;
      readonly warn?: Warn;
      readonly acceptsSurvivor?: () => boolean;
    } = {},
  ) {
    super();
    this.#namePrefix = namePrefix;
    noteUse(client, "catalog", `${namePrefix}*`);
    this.#instances = new InstancesByService(
      client,
      (service) => service.startsWith(namePrefix) || (includeParent && `${service}/` === namePrefix),
    );
    this.#range = new ListWatch(client, {
      range: { prefix: client.servicePrefix + namePrefix },
      codec: bytesCodec,
      select: (value) => {
        owner.onRead?.(value.length);
        return mayBeEntry(value);
      },
      acceptsSurvivor: owner.acceptsSurvivor,
      onBatch: (batch) => this.#apply(batch),
      action: "update the catalog",
      effect: "the last list stays in use",
      warn: owner.warn ?? warnFor(client, "QuorateRegistryWarning", this),
      onEnd: () => void this.close(),
    });
  }

  /** Names of the services that have instances, sorted. Includes services whose instances are all unhealthy or drained. */
  get services(): readonly string[] {
    return this.#instances.names.sort();
  }

  /** @internal Returns the endpoints of a service that receive traffic, sorted by key. Empty for an unknown service. */
  endpoints(service: string): readonly ServiceEndpoint[] {
    return this.#instances.get(service)?.list("endpoints") ?? [];
  }

  /** Returns all instances of a service with their health, sorted by key. Empty for an unknown service. */
  instances(service: string): readonly ServiceInstance[] {
    return this.#instances.get(service)?.list("instances").slice() ?? [];
  }

  /** @internal Returns the revision of the last write to one of the keys that a service has. */
  revisionOf(service: string): bigint {
    const entries = this.#entriesOf(service);
    return entries.reduce((newest, { modRevision }) => (modRevision > newest ? modRevision : newest), 0n);
  }

  /** @internal Like {@link instances}, but with one entry for each address. */
  mergedInstances(service: string): readonly MergedInstance[] {
    return this.#instances.get(service)?.list("merged") ?? [];
  }

  /** @internal Returns the records of the persistent instances of a service. */
  persistent(service: string): readonly PersistentEntry[] {
    return this.#instances.get(service)?.persistent ?? [];
  }

  #entriesOf(service: string): readonly RegistryEntry[] {
    return [...(this.#instances.get(service)?.entries() ?? [])];
  }

  /** The store revision that the catalog reflects. */
  get revision(): bigint {
    const { revision } = this.#range;
    return this.#revision > 0n && revision > this.#revision ? revision : this.#revision;
  }

  /** Milliseconds since the catalog was last known to be up to date; 0 while it is. */
  staleForMs(): number {
    return this.#range.staleForMs();
  }

  /** @internal See {@link ListWatch.isUnconfirmed}. */
  get isUnconfirmed(): boolean {
    return this.#isUnconfirmed;
  }

  /** @internal Advances `revision` to that of the store soon, even if no service has changed. */
  requestProgress(): void {
    this.#range.requestProgress();
  }

  /** @internal Whether a recent outage of the cluster can explain expired instances. */
  get isAfterOutage(): boolean {
    return this.#range.isAfterOutage;
  }

  /** @internal Returns whether one of `services` has an instance that has not expired on a port of `endpoint`. */
  isAddressUsed(endpoint: Pick<ServiceEndpoint, "host" | "port" | "ports">, services: readonly string[]): boolean {
    const addresses = addressesOf(endpoint);
    return services.some((service) => {
      const used = registeredAddresses(this.mergedInstances(service));
      return addresses.some((address) => used.has(address));
    });
  }

  /** @internal Returns the IDs of the instances of a service, and for each whether it only misses heartbeats. */
  expiryById(service: string): ReadonlyMap<string, boolean> {
    return new Map(this.mergedInstances(service).map((instance) => [instance.id, isOnlyExpired(instance)]));
  }

  /** Stops watching. The catalog keeps its last state. Idempotent. */
  async close(): Promise<void> {
    const isFirst = !this.#isClosed;
    this.#isClosed = true;
    await this.#range.close();
    if (isFirst) safeEmit(() => this.emit("close", undefined));
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Waits for the initial list. */
  async start(options: CallOptions): Promise<void> {
    await this.#range.untilFirst(`the service list ${this.#namePrefix}`.trim(), options);
  }

  async #apply(stored: WatchBatch<Uint8Array>): Promise<void> {
    const batch = await this.#instances.decode(stored);
    if (this.#isClosed) return;
    const deltas = this.#instances.apply(batch);
    this.#isUnconfirmed = this.#range.isUnconfirmed;
    const services = [...deltas.keys()];
    const isFirst = this.#revision === 0n;
    this.#revision = batch.revision;
    if (services.length === 0 && !isFirst) return;
    safeEmit(() => this.emit("change", { revision: batch.revision, services, deltas, isFullState: batch.isFullState }));
  }
}
