// Endpoints that expired during an outage of the registry and stay in use, because their processes are probably alive
// and about to register again. If a process has died instead, another service can take its address, so the other
// services are watched meanwhile.

import { onAbort } from "../../../lib/async/abort.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import type { Client } from "../../../sdk/index.ts";
import { runDetached } from "../../../sdk/internal/async-context.ts";
import { sharedState } from "../../../sdk/internal/copies.ts";
import { Catalog, type CatalogChange } from "../catalog/catalog.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";

/** Delay before the other services are read. A live process usually registers again sooner, which saves the read. */
const watchAfterMs = 200;
/**
 * The other services are not read if the registry has more keys: after an outage, every client would read them at once.
 */
const maxWatchedKeys = 10_000;
/** For the same reason, reading stops once the listed and the changed values add up to this size. */
const maxWatchedBytes = 4 * 1024 * 1024;
/** The limit if reuse cannot be detected. A live process reconnects within about a second. */
const unwatchedKeepMs = 5000;

export class KeptEndpoints<M> {
  readonly sinceMs: number;
  readonly #clock: Clock;
  #endpoints: readonly ServiceEndpoint<M>[];
  readonly #onChange: (endpoints: readonly ServiceEndpoint<M>[]) => void;
  readonly #ending = new AbortController();

  /** `onChange` receives the remaining endpoints. Its last call has none, unless `close` is called first. */
  constructor(
    client: Client,
    endpoints: readonly ServiceEndpoint<M>[],
    keepMs: number,
    onChange: (endpoints: readonly ServiceEndpoint<M>[]) => void,
  ) {
    this.#clock = client.clock;
    this.sinceMs = client.clock.nowMs();
    this.#endpoints = endpoints;
    this.#onChange = onChange;
    void this.#sleep(keepMs).then(() => this.drop(() => true));
    void this.#watchAddresses(client);
  }

  drop(isGone: (endpoint: ServiceEndpoint<M>) => boolean): void {
    const remaining = this.#endpoints.filter((endpoint) => !isGone(endpoint));
    if (this.#ending.signal.aborted || remaining.length === this.#endpoints.length) return;
    this.#endpoints = remaining;
    if (remaining.length === 0) this.close();
    this.#onChange(remaining);
  }

  close(): void {
    this.#ending.abort();
  }

  #sleep(ms: number): Promise<unknown> {
    return sleep(this.#clock, ms, this.#ending.signal, { ref: false });
  }

  async #watchAddresses(client: Client): Promise<void> {
    const { signal } = this.#ending;
    await this.#sleep(watchAfterMs);
    if (signal.aborted) return;
    let catalog: Catalog | undefined;
    const { loading, ending } = acquireCatalog(client, signal);
    const dropAll = (): void => this.drop(() => true);
    void this.#sleep(unwatchedKeepMs).then(() => (catalog === undefined ? dropAll() : onAbort(ending.signal, dropAll)));
    catalog = await loading;
    if (catalog === undefined || signal.aborted) return;
    const check = (services: readonly string[]): void =>
      this.drop((endpoint) => catalog.isAddressUsed(endpoint, services));
    const onChange = ({ services }: CatalogChange): void => check(services);
    catalog.on("change", onChange);
    signal.addEventListener("abort", () => catalog.off("change", onChange));
    check(catalog.services);
  }
}

interface SharedCatalog {
  users: number;
  readonly ending: AbortController;
  readonly loading: Promise<Catalog | undefined>;
}

/** Returns the catalog that the resolvers of a client share. It is closed once the signals of all users have aborted. */
function acquireCatalog(client: Client, signal: AbortSignal): SharedCatalog {
  const ending = new AbortController();
  const slot = sharedState<{ catalog?: SharedCatalog }>(client, "catalog", () => ({}));
  const shared = slot.catalog ?? { users: 0, ending, loading: runDetached(() => loadCatalog(client, ending)) };
  slot.catalog = shared;
  shared.users += 1;
  signal.addEventListener("abort", () => {
    shared.users -= 1;
    if (shared.users > 0) return;
    delete slot.catalog;
    shared.ending.abort();
  });
  return shared;
}

/** Returns `undefined` if the registry is too large or cannot be read, usually because the role covers only some services. */
async function loadCatalog(client: Client, ending: AbortController): Promise<Catalog | undefined> {
  const { signal } = ending;
  let readBytes = 0;
  const onRead = (bytes: number): void => {
    readBytes += bytes;
    // The watch must not be closed from within its own callback.
    if (readBytes > maxWatchedBytes) queueMicrotask(() => ending.abort());
  };
  try {
    if ((await client.kv.count({ prefix: client.servicePrefix }, { signal })) > maxWatchedKeys || signal.aborted)
      return undefined;
    const catalog = new Catalog(client, {}, { onRead }).setMaxListeners(0);
    signal.addEventListener("abort", () => void catalog.close());
    await catalog.start({ signal });
    return catalog;
  } catch {
    return undefined;
  }
}
