// What is known of all services, for everybody who asks. It stays while the store is away, and knows its age.
import { type Catalog, type CatalogChange, type Endpoint, Registry } from "../../recipes/index.ts";
import { AuthError, type Client } from "../../sdk/index.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { type Instance, toInstance } from "./instance.ts";
import { LossGuard, type LossRules } from "./self-preservation.ts";

export interface RegistryViewOptions {
  /** Only services whose names begin with this. */
  readonly prefix: string;
  readonly losses: LossRules;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface ServiceView {
  readonly name: string;
  /** In the order of their ids. Not empty for a service that is listed. */
  readonly instances: readonly Instance[];
  /** Those of them that have vanished, and are kept. */
  readonly kept: ReadonlySet<Instance>;
  /** How long instances that have vanished have been kept; `undefined` while all that is shown is in the store. */
  readonly keptForMs: number | undefined;
}

/** Names of the services whose instances have changed. */
export type ViewListener = (changed: ReadonlySet<string>) => void;

/**
 * Steps between two revisions: what changes because time passed, and not because of the store, has an index of its own between
 * those of two revisions.
 */
const stepsPerRevision = 1000;

/** Services without instances whose index is remembered. */
const goneServicesMax = 10_000;

/** How soon to ask again after a refusal: somebody has to grant a permission first. */
const retryMs = 10_000;

/** Logged when access is denied. A member passes its environment on to the discovery process that it starts. */
const accessAdvice =
  "Use an account that may read the registry: set --user, or QUORATECTL_USER=name:password in the environment of the " +
  "member that starts discovery.";

/** How soon the same trouble is logged again. */
const troubleAgainMs = 60_000;

export class RegistryView {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #guard: LossGuard;
  readonly #ending = new AbortController();
  readonly #listeners = new Set<ViewListener>();
  readonly #services = new Map<string, readonly Instance[]>();
  /** Of services whose instances have changed since the view was begun, by {@link indexName}. */
  readonly #indexes = new Map<string, number>();
  #catalogue: Catalog | undefined;
  /** Index of the first list. Nobody knows what changed before. */
  #firstIndex = 0;
  #lastIndex = 0;
  #timer: Timer | undefined;
  #refusal: Error | undefined;
  #deniedMs = Number.NEGATIVE_INFINITY;
  /** What was logged last. */
  #trouble: { readonly message: string; readonly atMs: number } | undefined;
  /**
   * Resolves with the first list; rejects for what will not pass by itself, such as a missing permission. It goes on trying
   * all the same.
   */
  readonly ready: Promise<void>;

  constructor(client: Client, { prefix, losses, clock, logger }: RegistryViewOptions) {
    this.#clock = clock;
    this.#logger = logger.child("discovery/registry-view");
    this.#guard = new LossGuard(losses);
    this.ready = this.#start(client, prefix);
    this.ready.catch(() => undefined);
  }

  /**
   * False until the store has answered for the first time, and while it denies access. Queries then get an error, not an
   * empty or frozen list.
   */
  get isReady(): boolean {
    return this.#catalogue !== undefined;
  }

  /** Why there is no list, where waiting alone will not help. */
  get refusal(): Error | undefined {
    return this.#refusal;
  }

  /** Names of all services that have instances, sorted. */
  get names(): readonly string[] {
    return [...this.#services.keys()].sort();
  }

  has(name: string): boolean {
    return this.#services.has(name);
  }

  /** Empty for a service that there is not. */
  instances(name: string): readonly Instance[] {
    return this.#services.get(name) ?? [];
  }

  service(name: string): ServiceView {
    const keptSinceMs = this.#guard.keptSinceMs(name);
    return {
      name,
      instances: this.instances(name),
      kept: new Set(this.#guard.keptOf(name)),
      keptForMs: keptSinceMs === undefined ? undefined : this.#clock.nowMs() - keptSinceMs,
    };
  }

  /**
   * Number that grows with every change of a service's instances, and only then. It follows the store's revisions, so it goes on
   * where it was after a restart. From 1 on. Names that differ in upper and lower case alone have one number.
   */
  indexOf(name: string): number {
    return this.#indexes.get(indexName(name)) ?? this.#firstIndex;
  }

  /** As {@link indexOf}, for every change of any service. */
  get index(): number {
    return this.#lastIndex;
  }

  /**
   * The highest index that a view of the same store can have given for what this one knows. Somebody who has seen a higher one
   * has it from a view that is ahead, or from a store that was since replaced by an older state.
   */
  get horizon(): number {
    const revision = Number(this.#catalogue?.revision ?? 0n);
    return Math.max(this.#lastIndex, (revision + 1) * stepsPerRevision - 1);
  }

  /** Milliseconds since the view was last known to be true; 0 while it is. */
  staleForMs(): number {
    return this.#catalogue?.staleForMs() ?? 0;
  }

  /** Calls `listener` after every change, the first list included. Returns what ends that. */
  onChange(listener: ViewListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async close(): Promise<void> {
    this.#ending.abort();
    this.#timer?.cancel();
    await this.#catalogue?.close();
  }

  async #start(client: Client, prefix: string): Promise<void> {
    const { signal } = this.#ending;
    let catalogue: Catalog;
    try {
      catalogue = await new Registry(client).catalog({ prefix, signal });
    } catch (error) {
      if (!signal.aborted) this.#onRefused(error as Error, () => this.#start(client, prefix));
      throw error;
    }
    if (signal.aborted) return catalogue.close();
    this.#refusal = undefined;
    this.#catalogue = catalogue;
    catalogue.on("warning", (error) => {
      if (!(error instanceof AuthError)) return this.#onTrouble(error);
      void catalogue.close();
      this.#onDenied(error, () => this.#start(client, prefix));
    });
    catalogue.on("change", (change) => this.#onChange(catalogue, change));
    if (this.#lastIndex === 0) this.#firstIndex = Number(catalogue.revision) * stepsPerRevision;
    const names = new Set([...catalogue.services, ...this.#services.keys(), ...this.#guard.services]);
    for (const name of names) this.#guard.onListed(name, instancesOf(catalogue, name));
    this.#show(catalogue, names);
  }

  /** The list is served until a new attempt confirms the denial. Repeated denials wait for the retry interval. */
  #onDenied(error: AuthError, start: () => Promise<void>): void {
    const nowMs = this.#clock.nowMs();
    const isRepeated = nowMs - this.#deniedMs < retryMs;
    this.#deniedMs = nowMs;
    if (isRepeated) this.#onRefused(error, start);
    else start().catch(() => undefined);
  }

  #onRefused(error: Error, start: () => Promise<void>): void {
    this.#refusal = error;
    const advice = error instanceof AuthError ? { advice: accessAdvice } : {};
    this.#logger.log("error", "cannot read the registry", { error, ...advice });
    this.#timer?.cancel();
    this.#timer = this.#clock.setTimer(retryMs, () => void start().catch(() => undefined));
    if (this.#catalogue !== undefined) this.#withdraw();
  }

  /** Stops serving the list. New indexes invalidate cached responses and release blocking queries. */
  #withdraw(): void {
    this.#catalogue = undefined;
    const names = new Set(this.#services.keys());
    this.#services.clear();
    this.#lastIndex += 1;
    for (const name of names) this.#indexes.set(indexName(name), this.#lastIndex);
    for (const listener of this.#listeners) listener(names);
  }

  /** Following is tried again every second, which is no reason to say so each time. */
  #onTrouble(error: Error): void {
    const nowMs = this.#clock.nowMs();
    const { message, atMs } = this.#trouble ?? {};
    if (message === error.message && nowMs - atMs! < troubleAgainMs) return;
    this.#trouble = { message: error.message, atMs: nowMs };
    this.#logger.log("warn", "cannot follow the registry; what is known stays", { error });
  }

  #onChange(catalogue: Catalog, { services }: CatalogChange): void {
    const nowMs = this.#clock.nowMs();
    for (const [name, { vanished, removed }] of services) {
      const isLost = (key: string): boolean => vanished.has(key) && !removed.has(key);
      const gone = vanished.size === 0 ? [] : this.instances(name).filter(({ id }) => isLost(`${name}/${id}`));
      this.#guard.onVanished(name, gone, nowMs);
      this.#guard.onListed(name, instancesOf(catalogue, name));
    }
    this.#show(catalogue, services.keys());
  }

  /** Shows these services as they are now, and those of which something is kept from now on, or no longer. */
  #show(catalogue: Catalog, names: Iterable<string>): void {
    const nowMs = this.#clock.nowMs();
    const count = (name?: string): number =>
      name === undefined
        ? catalogue.services.reduce((sum, service) => sum + catalogue.endpoints(service).length, 0)
        : catalogue.endpoints(name).length;
    const judged = this.#guard.judge(count, nowMs);
    for (const name of judged) {
      const kept = this.#guard.keptOf(name).length;
      if (kept > 0)
        this.#logger.log("warn", "many instances vanished at once: keeping them for a while", { name, kept });
      else this.#logger.log("info", "no longer keeping instances that vanished", { name });
    }
    this.#setTimer(catalogue, nowMs);
    const changed = new Set([...names, ...judged]);
    if (changed.size === 0 && this.#lastIndex > 0) return;
    this.#lastIndex = Math.max(this.#lastIndex + 1, Number(catalogue.revision) * stepsPerRevision);
    for (const name of changed) {
      const instances = [...instancesOf(catalogue, name), ...this.#guard.keptOf(name)].sort(byId);
      if (instances.length === 0) this.#services.delete(name);
      else this.#services.set(name, instances);
      this.#indexes.set(indexName(name), this.#lastIndex);
    }
    this.#forgetIndexes();
    for (const listener of this.#listeners) listener(changed);
  }

  #setTimer(catalogue: Catalog, nowMs: number): void {
    this.#timer?.cancel();
    const { nextAtMs } = this.#guard;
    if (nextAtMs === undefined || this.#ending.signal.aborted) return;
    this.#timer = this.#clock.setTimer(Math.max(0, nextAtMs - nowMs), () => this.#show(catalogue, []));
  }

  /** Where names come and go for ever, those that are gone are forgotten: whoever waits for one hears of it once too often. */
  #forgetIndexes(): void {
    if (this.#indexes.size - this.#services.size <= goneServicesMax) return;
    this.#firstIndex = this.#lastIndex;
    const listed = new Set([...this.#services.keys()].map(indexName));
    for (const name of this.#indexes.keys()) if (!listed.has(name)) this.#indexes.delete(name);
  }
}

/** Those who ask do not all tell upper from lower case, and the index of what is gone must be found all the same. */
const indexName = (name: string): string => name.toLowerCase();

/** An instance that has not changed is the same object as before, and so is all that others have made of it. */
const known = new WeakMap<Endpoint, Instance | undefined>();

const instancesOf = (catalogue: Catalog, name: string): readonly Instance[] =>
  catalogue.endpoints(name).flatMap((endpoint) => {
    const instance = known.has(endpoint) ? known.get(endpoint) : toInstance(name, endpoint);
    known.set(endpoint, instance);
    return instance ?? [];
  });

const byId = (a: Instance, b: Instance): number => (a.id < b.id ? -1 : 1);
