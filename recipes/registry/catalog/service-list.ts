// A live list of services and their instance counts.
import { EventEmitter } from "node:events";
import type { CallOptions, Client, QuorateError } from "../../../sdk/index.ts";
import { LiveValue } from "../../internal/live-value.ts";
import { safeEmit } from "../../internal/safe-emit.ts";
import { Catalog, type CatalogChange, type ServicesOptions } from "./catalog.ts";

/** A service that has instances. */
export interface ServiceSummary {
  /** The service name. */
  readonly name: string;
  /** Number of instances that receive traffic. Processes that share an address count as one. */
  readonly instances: number;
  /** Number of further instances that are unhealthy. */
  readonly unhealthy: number;
  /** Number of further instances that are drained. */
  readonly drained: number;
  /** `true` if an instance has probes but no {@link HealthChecker} runs for the service. */
  readonly isCheckerMissing: boolean;
  /** Revision of the last change to its instances. Deletions before the list was opened are not reflected. */
  readonly revision: bigint;
}

/** A change of a {@link ServiceList}. */
export interface ServicesChange {
  /** The store revision that this reflects. */
  readonly revision: bigint;
  /** All services after the change, sorted by name. */
  readonly services: readonly ServiceSummary[];
  /** Entries added by this change. */
  readonly added: readonly ServiceSummary[];
  /** Entries removed by this change. */
  readonly removed: readonly ServiceSummary[];
  /** Entries modified by this change. */
  readonly updated: readonly ServiceSummary[];
}

/** Events of a {@link ServiceList}. */
export interface ServiceListEvents {
  /** Emitted after each change has been applied. */
  change: [change: ServicesChange];
  /** The watch failed and is being retried. */
  warning: [error: QuorateError];
}

/**
 * A live list of services, returned by {@link Registry.services}. It mirrors the store: a service is removed as soon as
 * its last instance deregisters or expires.
 *
 * @example
 * await using shop = await registry.services({ prefix: "shop/" });
 * for (const { name, instances } of shop.services) console.log(name, instances);
 * shop.on("change", ({ added, removed }) => console.log(`+${added.length} -${removed.length}`));
 */
export class ServiceList extends EventEmitter<ServiceListEvents> implements AsyncDisposable {
  /** The service name prefix; empty for all services. */
  readonly prefix: string;
  readonly #catalog: Catalog;
  readonly #list = new LiveValue<readonly ServiceSummary[]>([]);
  #summaries: ReadonlyMap<string, ServiceSummary> = new Map();

  /** @internal Use {@link Registry.services}. */
  constructor(client: Client, { prefix = "" }: ServicesOptions = {}) {
    super();
    this.prefix = prefix;
    this.#catalog = new Catalog(client, { prefix });
    this.#catalog.on("change", (change) => this.#show(change));
    this.#catalog.on("warning", (error) => safeEmit(() => this.emit("warning", error)));
    this.#catalog.on("close", () => void this.close());
  }

  /** The services, sorted by name. */
  get services(): readonly ServiceSummary[] {
    return this.#list.current;
  }

  /** The store revision that the list reflects. */
  get revision(): bigint {
    return this.#catalog.revision;
  }

  /** Milliseconds since the list was last known to be up to date; 0 while it is. */
  staleForMs(): number {
    return this.#catalog.staleForMs();
  }

  /** Yields the current services and then each new list. A slow reader skips to the latest. Ends on {@link close}. */
  changes(): AsyncIterableIterator<readonly ServiceSummary[]> {
    return this.#list.changes();
  }

  /** Stops watching. The list keeps its last state. Idempotent. */
  async close(): Promise<void> {
    this.#list.end("service list");
    await this.#catalog.close();
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Waits for the initial list. */
  async start(options: CallOptions): Promise<void> {
    await this.#catalog.start(options);
  }

  #show({ revision: shownRevision, services: touched }: CatalogChange): void {
    const summaries = new Map(this.#summaries);
    const [added, removed, updated]: [ServiceSummary[], ServiceSummary[], ServiceSummary[]] = [[], [], []];
    for (const [name, { revision }] of touched) {
      const before = this.#summaries.get(name);
      const all = this.#catalog.instances(name);
      if (all.length === 0) {
        summaries.delete(name);
        if (before !== undefined) removed.push(before);
        continue;
      }
      const count = (wanted: string): number => all.filter(({ state }) => state === wanted).length;
      const now = {
        ...{ name, instances: count("listed"), unhealthy: count("unhealthy"), drained: count("drained"), revision },
        isCheckerMissing: all.some(({ isCheckerMissing }) => isCheckerMissing),
      };
      summaries.set(name, now);
      (before === undefined ? added : updated).push(now);
    }
    if (added.length + removed.length + updated.length === 0) {
      this.#list.show(this.services, false);
      return;
    }
    this.#summaries = summaries;
    const services = [...summaries.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
    this.#list.show(services, true);
    const change = { revision: shownRevision, services, added, removed, updated };
    safeEmit(() => this.emit("change", change));
  }
}
