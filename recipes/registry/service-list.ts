// Which services there are, and how many instances each has.
import { EventEmitter } from "node:events";
import type { Client, ClientError } from "../../sdk/index.ts";
import { LiveValue } from "../internal/live-value.ts";
import { surface } from "../internal/safe-emit.ts";
import type { WaitOptions } from "../internal/waiting.ts";
import { Catalog, type CatalogChange, type ServicesOptions } from "./catalog.ts";

/** A service that has instances. */
export interface ServiceSummary {
  readonly name: string;
  /** As a resolver counts them: processes that share an address are one. */
  readonly instances: number;
  /** Revision of the last change to its instances. Departures from before the list was begun are not known to it. */
  readonly revision: bigint;
}

export interface ServicesChange {
  readonly revision: bigint;
  readonly services: readonly ServiceSummary[];
  readonly added: readonly ServiceSummary[];
  readonly removed: readonly ServiceSummary[];
  readonly updated: readonly ServiceSummary[];
}

export interface ServiceListEvents {
  change: [change: ServicesChange];
  /** Following the list failed; it is begun anew. */
  warning: [error: ClientError];
}

/**
 * A live list of services, from {@link Registry.services}. It shows what the store has: a service whose last instance has
 * gone is gone, however that came.
 *
 * @example
 * await using shop = await registry.services({ prefix: "shop/" });
 * for (const { name, instances } of shop.services) console.log(name, instances);
 * shop.on("change", ({ added, removed }) => console.log(`+${added.length} -${removed.length}`));
 */
export class ServiceList extends EventEmitter<ServiceListEvents> implements AsyncDisposable {
  readonly prefix: string;
  readonly #catalogue: Catalog;
  readonly #list = new LiveValue<readonly ServiceSummary[]>([]);
  #summaries: ReadonlyMap<string, ServiceSummary> = new Map();

  /** @internal Use {@link Registry.services}. */
  constructor(client: Client, { prefix = "" }: ServicesOptions = {}) {
    super();
    this.prefix = prefix;
    this.#catalogue = new Catalog(client, { prefix });
    this.#catalogue.on("change", (change) => this.#show(change));
    this.#catalogue.on("warning", (error) => surface(() => this.emit("warning", error)));
    this.#catalogue.on("close", () => void this.close());
  }

  /** In the order of their names. */
  get services(): readonly ServiceSummary[] {
    return this.#list.current;
  }

  /** Revision of the store that the list shows. */
  get revision(): bigint {
    return this.#catalogue.revision;
  }

  /** Milliseconds since the list was last known to be true; 0 while it is. */
  staleForMs(): number {
    return this.#catalogue.staleForMs();
  }

  /** The list now and after every change. A slow reader gets the newest list, not every one. Ends with the list. */
  changes(): AsyncIterableIterator<readonly ServiceSummary[]> {
    return this.#list.changes();
  }

  /** Stops following. The list stays as it is. Closing twice is fine. */
  async close(): Promise<void> {
    this.#list.end("the list of services");
    await this.#catalogue.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Waits for the cluster's first word. */
  async start(options: WaitOptions): Promise<void> {
    await this.#catalogue.start(options);
  }

  #show({ revision: shownRevision, services: touched }: CatalogChange): void {
    const summaries = new Map(this.#summaries);
    const [added, removed, updated]: [ServiceSummary[], ServiceSummary[], ServiceSummary[]] = [[], [], []];
    for (const [name, { revision }] of touched) {
      const before = this.#summaries.get(name);
      const instances = this.#catalogue.endpoints(name).length;
      if (instances === 0) {
        summaries.delete(name);
        if (before !== undefined) removed.push(before);
        continue;
      }
      const now = { name, instances, revision };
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
    surface(() => this.emit("change", change));
  }
}
