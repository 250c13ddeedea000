// An in-memory view of all services, shared by the DNS, HTTP and xDS servers. It keeps serving during an outage and
// reports its staleness.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { type Catalog, type CatalogChange, type MergedInstance, Registry } from "../../recipes/for-tools.ts";
import { AuthError, type Client } from "../../sdk/index.ts";
import { type Instance, toInstance } from "./instance.ts";
import { SelfPreservation, type SelfPreservationOptions } from "./self-preservation.ts";

export interface RegistryViewOptions {
  /** Only services with this name prefix are included. */
  readonly prefix: string;
  readonly losses: SelfPreservationOptions;
  /** The age at which the list counts as stale. Default: 5,000, which exceeds a reconnect or an election. */
  readonly staleAfterMs?: number | undefined;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

export interface ServiceView {
  readonly name: string;
  /** The instances that receive traffic, sorted by ID. */
  readonly instances: readonly Instance[];
  /** `instances` and the unhealthy ones, sorted by ID. */
  readonly all: readonly Instance[];
  /** The subset of `instances` that has expired and is listed because of self-preservation. */
  readonly preserved: ReadonlySet<Instance>;
  /** How long self-preservation has been active for this service, or `undefined` if it is not. */
  readonly preservedForMs: number | undefined;
}

/** Receives the names of the services whose instances changed. */
export type ViewListener = (changed: ReadonlySet<string>) => void;

/** Index values per store revision. Changes caused by timers get indexes between those of two revisions. */
export const stepsPerRevision = 64;

/** At the highest revisions an index exceeds 2^53, where adding 1 has no effect. */
const nextIndex = (index: number): number => Math.max(index + 1, index * (1 + Number.EPSILON));

/** Maximum number of removed services whose index is retained. */
const maxRemovedServices = 10_000;

/** Retry interval after a permanent error, which needs an operator to fix it. */
const retryMs = 10_000;

/** Logged when access is denied. A member passes its environment on to the discovery process that it starts. */
const accessAdvice =
  "Use a user with read permission on the registry: set --user, or QUORATECTL_USER=name:password in the environment of the " +
  "member that starts discovery.";

/** A watch reports its age only on request, so the view polls it. */
const stalenessIntervalMs = 250;

/** Minimum interval between identical warnings. */
const warningIntervalMs = 60_000;

export class RegistryView {
  readonly #clock: Clock;
  readonly #logger: StructuredLogger;
  readonly #preservation: SelfPreservation;
  readonly #ending = new AbortController();
  readonly #listeners = new Set<ViewListener>();
  readonly #staleListeners = new Set<(isStale: boolean) => void>();
  readonly #staleAfterMs: number;
  #isStale = false;
  #stalenessTimer: Timer | undefined;
  readonly #services = new Map<string, readonly Instance[]>();
  /** Like `#services`, but with the unhealthy instances. */
  readonly #all = new Map<string, readonly Instance[]>();
  /** Indexes of the services that changed since startup, keyed by {@link indexName}. */
  readonly #indexes = new Map<string, number>();
  #catalog: Catalog | undefined;
  /** Since when there has been no catalog. */
  #missingSinceMs: number;
  /** Index of the initial list, used for services that have not changed since. */
  #firstIndex = 0;
  #lastIndex = 0;
  #timer: Timer | undefined;
  #rejection: Error | undefined;
  #deniedMs = Number.NEGATIVE_INFINITY;
  /** The last warning that was logged. */
  #lastWarning: { readonly message: string; readonly atMs: number } | undefined;
  /**
   * Resolves when the initial list is loaded. Rejects on a permanent error, such as a missing permission, although the
   * view keeps retrying.
   */
  readonly ready: Promise<void>;
  /** Only services with this name prefix are included. */
  readonly prefix: string;
  readonly #client: Client;

  constructor(client: Client, { prefix, losses, staleAfterMs = 5000, clock, logger }: RegistryViewOptions) {
    this.#staleAfterMs = staleAfterMs;
    this.prefix = prefix;
    this.#client = client;
    this.#clock = clock;
    this.#missingSinceMs = clock.nowMs();
    this.#logger = logger.child("discovery/registry-view");
    this.#preservation = new SelfPreservation(losses);
    this.ready = this.#start(client, prefix);
    this.ready.catch(() => undefined);
    this.#pollStaleness(client);
  }

  /**
   * False until the initial list is loaded, and while access is denied. Queries then get an error, not an empty or
   * frozen list.
   */
  get isReady(): boolean {
    return this.#catalog?.isUnconfirmed === false;
  }

  /** Like {@link isReady}, but also true for the list of a member without a leader, whose age is unknown. */
  get hasList(): boolean {
    return this.#catalog !== undefined;
  }

  /**
   * Whether the view serves a list that the cluster has not confirmed for `staleAfterMs`. Clients should then prefer
   * another server. They must still be able to get this list, because all servers are stale while the cluster is down.
   */
  get isStale(): boolean {
    return this.#isStale || this.#catalog?.isUnconfirmed === true;
  }

  /** The permanent error that prevents loading the list, if any. */
  get rejection(): Error | undefined {
    return this.#rejection;
  }

  /** Why the view is not ready. */
  get problem(): string {
    if (this.#rejection !== undefined) return `failed to read the registry: ${this.#rejection.message}`;
    // The member's address is not for anonymous callers.
    const cause =
      this.#client.leaderProblem === undefined ? "" : ": the cluster has no leader, and may have lost its quorum";
    return `the registry has not been loaded yet${cause}`;
  }

  /** Names of all services that have healthy instances, sorted. */
  get names(): readonly string[] {
    return [...this.#services.keys()].sort();
  }

  /** Names of all services, including those without a healthy instance, sorted. */
  get allNames(): readonly string[] {
    return [...this.#all.keys()].sort();
  }

  has(name: string): boolean {
    return this.#services.has(name);
  }

  /** Returns the instances that receive traffic, or an empty array for an unknown service. */
  instances(name: string): readonly Instance[] {
    return this.#services.get(name) ?? [];
  }

  /** Returns all instances, including the unhealthy ones. */
  allInstances(name: string): readonly Instance[] {
    return this.#all.get(name) ?? [];
  }

  service(name: string): ServiceView {
    const preservedSinceMs = this.#preservation.preservedSinceMs(name);
    return {
      name,
      instances: this.instances(name),
      all: this.allInstances(name),
      preserved: new Set(this.#preservation.preservedOf(name)),
      preservedForMs: preservedSinceMs === undefined ? undefined : this.#clock.nowMs() - preservedSinceMs,
    };
  }

  /**
   * Returns a positive index that increases when the service's instances change. It derives from store revisions, so it
   * is monotonic across restarts. Names that differ only in case share an index.
   */
  indexOf(name: string): number {
    return this.#indexes.get(indexName(name)) ?? this.#firstIndex;
  }

  /** The highest index of any service. */
  get index(): number {
    return this.#lastIndex;
  }

  /**
   * The highest index that any view can have issued at this view's revision. A higher one comes from a view that is
   * ahead, or from before a snapshot restore.
   */
  get horizon(): number {
    const revision = Number(this.#catalog?.revision ?? 0n);
    return Math.max(this.#lastIndex, (revision + 1) * stepsPerRevision - 1);
  }

  /** Advances {@link horizon} soon. The view does not otherwise learn of revisions that changed no service. */
  requestProgress(): void {
    this.#catalog?.requestProgress();
  }

  /** Milliseconds since the view was last known to be current, or 0 if it is current. */
  staleForMs(): number {
    return this.#catalog?.staleForMs() ?? Math.max(1, this.#clock.nowMs() - this.#missingSinceMs);
  }

  /** Calls `listener` after the initial list and every change. Returns a function that unsubscribes. */
  onChange(listener: ViewListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Calls `listener` whenever {@link isStale} changes. Returns a function that unsubscribes. */
  onStaleChange(listener: (isStale: boolean) => void): () => void {
    this.#staleListeners.add(listener);
    return () => this.#staleListeners.delete(listener);
  }

  async close(): Promise<void> {
    this.#ending.abort();
    this.#stalenessTimer?.cancel();
    this.#timer?.cancel();
    await this.#catalog?.close();
  }

  async #start(client: Client, prefix: string): Promise<void> {
    const { signal } = this.#ending;
    let catalog: Catalog;
    try {
      catalog = await new Registry(client).openCatalog({
        startsWith: prefix,
        signal,
        timeout: Number.POSITIVE_INFINITY,
      });
    } catch (error) {
      if (!signal.aborted) this.#onRejected(error as Error, () => this.#start(client, prefix));
      throw error;
    }
    if (signal.aborted) return catalog.close();
    this.#rejection = undefined;
    this.#catalog = catalog;
    catalog.on("warning", (error) => {
      if (!(error instanceof AuthError)) return this.#onWarning(error);
      void catalog.close();
      this.#onDenied(error, () => this.#start(client, prefix));
    });
    catalog.on("change", (change) => this.#onChange(catalog, change));
    if (this.#lastIndex === 0) this.#firstIndex = Number(catalog.revision) * stepsPerRevision;
    const names = new Set([...catalog.services, ...this.#all.keys(), ...this.#preservation.services]);
    // Changes were missed while access was denied, so the preserved instances may have been removed meanwhile.
    this.#preservation.forget(() => true);
    this.#show(catalog, names);
  }

  /** Uses the client's clock, which is the one that measures the age. */
  #pollStaleness(client: Client): void {
    this.#stalenessTimer = client.clock.setTimer(stalenessIntervalMs, () => this.#pollStaleness(client));
    const ageMs = Math.round(this.staleForMs());
    const isStale = this.hasList && (!this.isReady || ageMs >= this.#staleAfterMs);
    if (isStale === this.#isStale) return;
    this.#isStale = isStale;
    if (isStale) {
      this.#logger.log("warn", "the registry is stale; serving the last list and moving clients to other servers", {
        "age-ms": ageMs,
        advice: "Check that this server can reach a member, and that the member has a leader.",
      });
    } else if (this.isReady) {
      this.#logger.log("info", "the registry is current again");
    }
    for (const listener of this.#staleListeners) listener(isStale);
  }

  /** The list is served until a new attempt confirms the denial. Repeated denials wait for the retry interval. */
  #onDenied(error: AuthError, start: () => Promise<void>): void {
    const nowMs = this.#clock.nowMs();
    const isRepeated = nowMs - this.#deniedMs < retryMs;
    this.#deniedMs = nowMs;
    if (isRepeated) this.#onRejected(error, start);
    else start().catch(() => undefined);
  }

  #onRejected(error: Error, start: () => Promise<void>): void {
    this.#rejection = error;
    const advice = error instanceof AuthError ? { advice: accessAdvice } : {};
    this.#logger.log("error", "failed to read the registry", { error, ...advice });
    this.#timer?.cancel();
    this.#timer = this.#clock.setTimer(retryMs, () => void start().catch(() => undefined));
    if (this.#catalog !== undefined) this.#withdraw();
  }

  /** Stops serving the list. New indexes invalidate cached responses and release blocking queries. */
  #withdraw(): void {
    this.#missingSinceMs = this.#clock.nowMs() - this.staleForMs();
    this.#catalog = undefined;
    const names = new Set(this.#all.keys());
    this.#services.clear();
    this.#all.clear();
    this.#lastIndex = nextIndex(this.#lastIndex);
    for (const name of names) this.#indexes.set(indexName(name), this.#lastIndex);
    for (const listener of this.#listeners) listener(names);
  }

  /** Rate-limits the warning, because the watch is retried every second. */
  #onWarning(error: Error): void {
    const nowMs = this.#clock.nowMs();
    const { message, atMs } = this.#lastWarning ?? {};
    if (message === error.message && nowMs - atMs! < warningIntervalMs) return;
    this.#lastWarning = { message: error.message, atMs: nowMs };
    this.#logger.log("warn", "failed to watch the registry; serving the cached instances", { error });
  }

  #onChange(catalog: Catalog, { services, deltas, isFullState }: CatalogChange): void {
    const nowMs = this.#clock.nowMs();
    const { isAfterOutage } = catalog;
    if (!isAfterOutage && !this.#preservation.hasLosses) {
      this.#show(catalog, services);
      return;
    }
    const expired = new Set<Instance>();
    for (const [name, { vanished, removed }] of deltas) {
      // A full state, as after a restore, may bring back old instances. Those must not count as replacements.
      if (!isFullState)
        this.#preservation.onListed(name, this.allInstances(name), instancesOf(catalog, name).filter(isListed), nowMs);
      if (!isAfterOutage || vanished.size === 0) continue;
      const isLost = (key: string): boolean => vanished.has(key) && !removed.has(key);
      const gone = this.instances(name).filter(({ id }) => isLost(`${this.#client.servicePrefix}${name}/${id}`));
      this.#preservation.onVanished(name, gone, nowMs);
      for (const instance of gone) expired.add(instance);
    }
    const forgotten = this.#endPreservation(catalog, services, expired);
    this.#show(catalog, [...services, ...forgotten]);
  }

  /**
   * Stops preserving instances whose state the registry now shows: they are back, have failed a check, were drained or
   * removed, or their address is registered again by any service. Returns the affected services.
   */
  #endPreservation(catalog: Catalog, changed: readonly string[], expired: ReadonlySet<Instance>): ReadonlySet<string> {
    const all = expired.size === 0 ? [] : catalog.services;
    const expiries = new Map(changed.map((name) => [name, catalog.expiryById(name)]));
    return this.#preservation.forget((instance) => {
      // Searching all services for the address is costly, so it is done only once, when the instance expires.
      if (catalog.isAddressUsed(instance, expired.has(instance) ? all : changed)) return true;
      const byId = expiries.get(instance.service);
      if (byId === undefined) return false;
      // A missing ID ends preservation only if the instance is persistent: an expired lease removes the others.
      return byId.has(instance.id) ? !byId.get(instance.id) : instance.isPersistent;
    });
  }

  /** Publishes the current instances of the given services, and of those that entered or left self-preservation. */
  #show(catalog: Catalog, names: Iterable<string>): void {
    const nowMs = this.#clock.nowMs();
    const count = (name?: string): number =>
      name === undefined
        ? catalog.services.reduce((sum, service) => sum + catalog.endpoints(service).length, 0)
        : catalog.endpoints(name).length;
    const evaluated = this.#preservation.evaluate(count, nowMs);
    for (const name of evaluated) {
      const kept = this.#preservation.preservedOf(name).length;
      if (kept > 0)
        this.#logger.log("warn", "instances expired after an outage of the cluster; entering self-preservation", {
          name,
          kept,
        });
      else this.#logger.log("info", "leaving self-preservation", { name });
    }
    this.#setTimer(catalog, nowMs);
    const changed = new Set([...names, ...evaluated]);
    if (changed.size === 0 && this.#lastIndex > 0) return;
    this.#lastIndex = Math.max(nextIndex(this.#lastIndex), Number(catalog.revision) * stepsPerRevision);
    for (const name of changed) {
      const preserved = this.#preservation.preservedOf(name);
      const preservedIds = new Set(preserved.map(({ id }) => id));
      const all = [...instancesOf(catalog, name).filter(({ id }) => !preservedIds.has(id)), ...preserved].sort(byId);
      if (all.length === 0) this.#all.delete(name);
      else this.#all.set(name, all);
      const instances = all.filter(isListed);
      if (instances.length === 0) this.#services.delete(name);
      else this.#services.set(name, instances);
      this.#indexes.set(indexName(name), this.#lastIndex);
    }
    this.#forgetIndexes();
    for (const listener of this.#listeners) listener(changed);
  }

  #setTimer(catalog: Catalog, nowMs: number): void {
    this.#timer?.cancel();
    const { nextAtMs } = this.#preservation;
    if (nextAtMs === undefined || this.#ending.signal.aborted) return;
    this.#timer = this.#clock.setTimer(Math.max(0, nextAtMs - nowMs), () => this.#show(catalog, []));
  }

  /**
   * Bounds memory by dropping the indexes of removed services. Blocking queries for them may return once spuriously.
   */
  #forgetIndexes(): void {
    if (this.#indexes.size - this.#all.size <= maxRemovedServices) return;
    this.#firstIndex = this.#lastIndex;
    const listed = new Set([...this.#all.keys()].map(indexName));
    for (const name of this.#indexes.keys()) if (!listed.has(name)) this.#indexes.delete(name);
  }
}

/** Clients look up names case-insensitively, including those of removed services. */
const indexName = (name: string): string => name.toLowerCase();

/** Keeps the identity of unchanged instances, so that caches keyed by instance remain valid. */
const known = new WeakMap<MergedInstance, Instance>();

function instanceOf(source: MergedInstance): Instance | undefined {
  const cached = known.get(source);
  if (cached !== undefined) return cached;
  const instance = toInstance(source);
  if (instance !== undefined) known.set(source, instance);
  return instance;
}

const instancesOf = (catalog: Catalog, name: string): readonly Instance[] =>
  catalog
    .mergedInstances(name)
    .map(instanceOf)
    .filter((instance) => instance !== undefined);

const isListed = ({ state }: Instance): boolean => state === "listed";

const byId = (a: Instance, b: Instance): number => (a.id < b.id ? -1 : 1);
