// All services as the console has seen them: what the store has, followed live, and what it does not tell, which is when something
// changed and who has gone.
import {
  type Catalog,
  type CatalogChange,
  type DrainResult,
  type Endpoint,
  type InstanceInspection,
  type InstanceRef,
  Registry,
} from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import type { Clock } from "../../lib/clock.ts";
import { toApiError } from "../http/api-error.ts";
import { isDenied } from "./denied.ts";
import { type Shareable, Shared } from "./shared.ts";
import type { Touched } from "./touched.ts";

/** An instance that went while the console looked. */
export interface SeenDeparture {
  readonly endpoint: Endpoint;
  readonly isFarewell: boolean;
  /** By the console's own clock. */
  readonly atMs: number;
  readonly revision: bigint;
}

/** An instance that was taken off its list from here. */
export interface DrainedInstance {
  readonly instance: InstanceRef;
  readonly atMs: number;
}

const drainedMax = 500;
const departuresMax = 50;
const departuresInAllMax = 5_000;
/** What several people look at at the same time is asked for once. */
const freshMs = 1_000;
const firstWordMs = 5_000;
/** So long a page waits for a cluster that seems to be away. */
const awayMs = 1_000;

export class ServiceView implements Shareable {
  readonly catalogue: Catalog;
  /** When it began to look. */
  readonly sinceMs: number;
  readonly #registry: Registry;
  readonly #clock: Clock;
  readonly #listeners = new Set<Touched>();
  readonly #before = new Map<string, readonly Endpoint[]>();
  readonly #changedAtMs = new Map<string, number>();
  /** The services that somebody has left longest ago come first. */
  readonly #departures = new Map<string, SeenDeparture[]>();
  #departuresInAll = 0;
  readonly #inspections = new Map<
    string,
    { readonly atMs: number; readonly answer: Promise<readonly InstanceInspection[]> }
  >();
  /** By key. There is no list of them in the store: each process knows for itself. */
  readonly #drained = new Map<string, DrainedInstance & { readonly service: string }>();

  private constructor(registry: Registry, catalogue: Catalog, clock: Clock) {
    this.#registry = registry;
    this.catalogue = catalogue;
    this.#clock = clock;
    this.sinceMs = clock.nowMs();
    for (const name of catalogue.services) this.#before.set(name, catalogue.endpoints(name));
    catalogue.on("change", (change) => this.#onChange(change));
  }

  static async start(client: Client, prefix: string, clock: Clock): Promise<ServiceView> {
    const registry = new Registry(client);
    const catalogue = await registry.catalog({ prefix, includeParent: true, timeout: firstWordMs });
    return new ServiceView(registry, catalogue, clock);
  }

  /** Tells a listener which services change, until the returned function is called. */
  listen(listener: Touched): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** When the last change of a service was seen; `undefined` for none. */
  changedAtMs(service: string): number | undefined {
    return this.#changedAtMs.get(service);
  }

  /** Who has left a service, the latest first. */
  departures(service: string): readonly SeenDeparture[] {
    return this.#departures.get(service) ?? [];
  }

  /** Every process of a service with its lease. */
  inspect(service: string): Promise<readonly InstanceInspection[]> {
    const known = this.#inspections.get(service);
    const nowMs = this.#clock.nowMs();
    if (known !== undefined && nowMs - known.atMs < freshMs) return known.answer;
    // Not bound to whoever asks first: others wait for the same answer.
    const answer = this.#registry.inspect(service, { timeout: firstWordMs });
    answer.then(
      // Whoever is listed again is not drained any more, however that came.
      (instances) => {
        for (const { key } of instances) if ((this.#drained.get(key)?.atMs ?? 0) < nowMs) this.#drained.delete(key);
      },
      () => this.#inspections.delete(service),
    );
    for (const [name, { atMs }] of this.#inspections) if (nowMs - atMs >= freshMs) this.#inspections.delete(name);
    this.#inspections.set(service, { atMs: nowMs, answer });
    return answer;
  }

  /** Those that were drained from here and have not come back. */
  drained(service: string): readonly DrainedInstance[] {
    return [...this.#drained.values()].filter((one) => one.service === service);
  }

  /** Asks the process of an instance to take it off the list. */
  async drain(service: string, instance: InstanceRef): Promise<DrainResult> {
    const result = await this.#registry.drain(instance);
    this.#inspections.delete(service);
    if (result !== "done" || instance.instanceId === undefined) return result;
    this.#drained.set(instance.key, { service, instance, atMs: this.#clock.nowMs() });
    const [oldest] = this.#drained.keys();
    if (this.#drained.size > drainedMax) this.#drained.delete(oldest!);
    this.#tell([service]);
    return result;
  }

  /** Asks for the opposite. Whoever does not answer has ended, or will register anew. */
  async resume(service: string, instance: InstanceRef): Promise<DrainResult> {
    const result = await this.#registry.resume(instance);
    this.#drained.delete(instance.key);
    this.#tell([service]);
    return result;
  }

  async close(): Promise<void> {
    await this.catalogue.close();
  }

  #tell(services: Iterable<string>): void {
    const names = [...services];
    for (const listener of this.#listeners) listener.add(names);
  }

  #onChange({ services }: CatalogChange): void {
    const nowMs = this.#clock.nowMs();
    for (const [name, { vanished, revision }] of services) {
      this.#inspections.delete(name);
      const endpoints = this.catalogue.endpoints(name);
      const there = new Set(endpoints.map(({ key }) => key));
      const gone = (this.#before.get(name) ?? []).filter(({ key }) => !there.has(key));
      if (endpoints.length === 0) this.#before.delete(name);
      else this.#before.set(name, endpoints);
      this.#changedAtMs.delete(name);
      this.#changedAtMs.set(name, nowMs);
      for (const endpoint of gone) {
        this.#remember(name, { endpoint, isFarewell: !vanished.has(endpoint.key), atMs: nowMs, revision });
      }
    }
    this.#forget();
    this.#tell(services.keys());
  }

  #remember(service: string, departure: SeenDeparture): void {
    const earlier = this.#departures.get(service) ?? [];
    this.#departures.delete(service);
    const kept = [departure, ...earlier].slice(0, departuresMax);
    this.#departures.set(service, kept);
    this.#departuresInAll += kept.length - earlier.length;
  }

  /** Names may come and go for as long as the console runs. */
  #forget(): void {
    for (const [service, departures] of this.#departures) {
      if (this.#departuresInAll <= departuresInAllMax) break;
      this.#departures.delete(service);
      this.#departuresInAll -= departures.length;
    }
    for (const name of this.#changedAtMs.keys()) {
      if (this.#changedAtMs.size <= this.#before.size + departuresInAllMax) break;
      if (!this.#before.has(name)) this.#changedAtMs.delete(name);
    }
  }
}

const views = new Shared((client, prefix, clock) => ServiceView.start(client, prefix, clock));

/**
 * Follows the services below a prefix, and the one that it is named after.
 *
 * @throws {ClientError} `PERMISSION_DENIED` where the person may not read all that begins with it.
 */
export async function takeServiceView(client: Client, prefix: string, clock: Clock) {
  const taken = await views.take(client, prefix, clock);
  const patienceMs = taken.shared.catalogue.staleForMs() === 0 ? firstWordMs : awayMs;
  try {
    // Members judge a watch only when it begins, and the view's may be older than the person's rights.
    await using watch = client.watch({ prefix }, { resync: "error", signal: AbortSignal.timeout(patienceMs) });
    await watch.ready;
  } catch (error) {
    // Whoever was allowed to know sees how it was while the cluster does not answer.
    if (toApiError(error)?.code === "UNAVAILABLE") return taken;
    taken.release();
    throw error;
  }
  return taken;
}

/** As wide a view as the person may have that shows this service. */
export async function takeViewOf(client: Client, service: string, clock: Clock) {
  try {
    return await takeServiceView(client, "", clock);
  } catch (error) {
    if (!isDenied(error)) throw error;
    return takeServiceView(client, `${service}/`, clock);
  }
}
