// Every instance of every service, followed by one watch: for programs that answer for all services at once, such as a
// gateway, a DNS server or a page for people.
import { EventEmitter } from "node:events";
import type { Client, ClientError, WatchBatch } from "../../sdk/index.ts";
import { FollowedRange } from "../internal/list-watch.ts";
import { surface } from "../internal/safe-emit.ts";
import type { WaitOptions } from "../internal/waiting.ts";
import { type Endpoint, toEndpoints } from "./endpoint.ts";
import { type EndpointRecord, mayBeEndpoint, maybeEndpoint } from "./endpoint-record.ts";
import { InstancesByService, type ServiceDelta } from "./instances-by-service.ts";

export interface ServicesOptions {
  /**
   * Only services whose names begin with this, such as `shop/`. Without it every key of the store is read and followed: where
   * there is much else in it, give one.
   */
  readonly prefix?: string;
}

export interface CatalogOptions extends ServicesOptions {
  /**
   * Also the service whose instances lie right below the prefix, such as `shop` for `shop/`: for those who may read that much of
   * the store and no more. Default `false`.
   */
  readonly includeParent?: boolean;
}

export interface CatalogChange {
  readonly revision: bigint;
  /** The services that the change concerns. */
  readonly services: ReadonlyMap<string, ServiceDelta>;
}

export interface CatalogEvents {
  change: [change: CatalogChange];
  /** Following the store failed; it is begun anew. */
  warning: [error: ClientError];
  /** The client was closed, or the catalogue itself. */
  close: [];
}

/**
 * The live instances of all services, from {@link Registry.catalogue}. It shows what the store has, and keeps showing it while
 * the store is away; `staleForMs` tells since when.
 *
 * @example
 * await using shop = await registry.catalogue({ prefix: "shop/" });
 * for (const name of shop.services) console.log(name, shop.endpoints(name).map(({ address }) => address));
 * shop.on("change", ({ services }) => console.log("changed:", [...services.keys()]));
 */
export class Catalog extends EventEmitter<CatalogEvents> implements AsyncDisposable {
  readonly prefix: string;
  readonly #range: FollowedRange<EndpointRecord | undefined>;
  readonly #instances: InstancesByService;
  /** Made when they are asked for. */
  readonly #endpoints = new Map<string, readonly Endpoint[]>();
  #revision = 0n;
  #isClosed = false;

  /** @internal Use {@link Registry.catalogue}. */
  constructor(client: Client, { prefix = "", includeParent = false }: CatalogOptions = {}) {
    super();
    this.prefix = prefix;
    this.#instances = new InstancesByService(
      (service) => service.startsWith(prefix) || (includeParent && `${service}/` === prefix),
    );
    this.#range = new FollowedRange(client, {
      prefix,
      codec: maybeEndpoint,
      select: mayBeEndpoint,
      onBatch: (batch) => this.#apply(batch),
      onError: (error) => surface(() => this.emit("warning", error)),
      onEnd: () => void this.close(),
    });
  }

  /** Names of the services that have instances, sorted. */
  get services(): readonly string[] {
    return [...this.#instances.names].sort();
  }

  /** The instances of a service, in the order of their keys; none for a service that there is not. */
  endpoints(service: string): readonly Endpoint[] {
    const known = this.#endpoints.get(service);
    if (known !== undefined) return known;
    const stored = this.#instances.of(service);
    const endpoints = toEndpoints(service, stored);
    if (stored.length > 0) this.#endpoints.set(service, endpoints);
    return endpoints;
  }

  /** Revision of the store that it shows; `0n` before the store has answered. */
  get revision(): bigint {
    const { revision } = this.#range;
    return this.#revision > 0n && revision > this.#revision ? revision : this.#revision;
  }

  /** Milliseconds since it was last known to be true; 0 while it is. */
  staleForMs(): number {
    return this.#range.staleForMs();
  }

  /** Stops following. What it shows stays as it is. Closing twice is fine. */
  async close(): Promise<void> {
    const isFirst = !this.#isClosed;
    this.#isClosed = true;
    await this.#range.close();
    if (isFirst) surface(() => this.emit("close"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Waits for the cluster's first word. */
  async start(options: WaitOptions): Promise<void> {
    await this.#range.untilFirst(`list of services ${this.prefix}`.trim(), options);
  }

  #apply(batch: WatchBatch<EndpointRecord | undefined>): void {
    const services = this.#instances.apply(batch);
    for (const service of services.keys()) this.#endpoints.delete(service);
    const isFirst = this.#revision === 0n;
    this.#revision = batch.revision;
    if (services.size === 0 && !isFirst) return;
    surface(() => this.emit("change", { revision: batch.revision, services }));
  }
}
