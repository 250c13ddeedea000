// A live list of a service's instances, with client-side load balancing. A lost connection never empties the list: the
// last state is kept and its age is reported.

import { EventEmitter } from "node:events";
import {
  type Client,
  type ClientError,
  type Codec,
  type Duration,
  type SchemaOutput,
  type StandardSchema,
  toMs,
} from "../../sdk/index.ts";
import { monotonicMs } from "../../sdk/internal/abort.ts";
import { maxTimerMs } from "../../sdk/internal/sleep.ts";
import { type ResolutionDiagnostics, resolutionChannel } from "../diagnostics.ts";
import { RecipeError, reasonOf, WaitTimeoutError } from "../errors.ts";
import { LiveValue } from "../internal/live-value.ts";
import { safeEmit } from "../internal/safe-emit.ts";
import { connectionError, type WaitOptions } from "../internal/waiting.ts";
import { type Endpoint, toEndpoints } from "./endpoint.ts";
import { EndpointCache } from "./endpoint-cache.ts";
import { checkedService, type EndpointRecord, endpointCodec } from "./endpoint-record.ts";
import { InstanceList, type InstanceState } from "./instance-list.ts";
import { type Locality, nearest } from "./locality.ts";
import { type Candidate, type FailureBackoff, FailureTracker, type PickStrategy, roundRobin } from "./pick.ts";

/**
 * What a resolver does when the last instances disappear without deregistering. They may have crashed, or a cluster
 * outage may have expired all leases. Drained or closed instances are always removed immediately, and a lost connection
 * never changes the list.
 * - `{ keepLast }` (default, 60 s): keep those instances for this long; {@link Resolver.staleForMs} reports the age.
 * - `empty`: empty the list immediately.
 * - `error`: empty the list immediately, and throw `NO_ENDPOINTS` when `endpoints` is read.
 */
export type WhenEmpty = { readonly keepLast: Duration } | "empty" | "error";

/** Options of {@link Registry.resolve}. */
export interface ResolveOptions<S extends StandardSchema = StandardSchema> {
  /**
   * Standard Schema that validates instance metadata. If an update fails it, the instance's last valid version is kept.
   */
  readonly metadata?: S;
  /** What to do when all instances disappear without deregistering. Default: `{ keepLast: "60s" }`. */
  readonly whenEmpty?: WhenEmpty;
  /**
   * Also include keys nested deeper under the service, as Go's resolver does: for `billing`, both
   * `billing/eu/10.0.0.7:80` and the instances of `billing/admin`. Default: `false`.
   */
  readonly nested?: boolean | undefined;
  /** Only endpoints for which this returns `true` are listed and picked. Evaluated again on every change. */
  filter?(endpoint: Endpoint<SchemaOutput<S>>): boolean;
  /**
   * The caller's zone, such as `{ zone: "eu-1" }`. `pick` prefers endpoints in that zone as long as one has a positive
   * weight and is not backing off. Several zones are tried in order, and then all endpoints. `endpoints` is not
   * affected.
   */
  readonly near?: Locality | undefined;
  /** `pick` throws `STALE` once {@link Resolver.staleForMs} exceeds this. Default: no limit. */
  readonly maxStale?: Duration;
  /** The load-balancing strategy of `pick`. Default: {@link roundRobin}. */
  readonly strategy?: PickStrategy;
  /** How long `pick` skips endpoints after a failure. */
  readonly backoff?: FailureBackoff;
}

/** A change of a resolver's endpoints. */
export interface ResolutionChange<M = unknown> {
  /** The store revision that this reflects. */
  readonly revision: bigint;
  /** All endpoints after the change, sorted by key. */
  readonly endpoints: readonly Endpoint<M>[];
  /** Entries added by this change. */
  readonly added: readonly Endpoint<M>[];
  /** Entries removed by this change. */
  readonly removed: readonly Endpoint<M>[];
  /** Entries modified by this change. */
  readonly updated: readonly Endpoint<M>[];
}

/** Events of a {@link Resolver}. */
export interface ResolverEvents<M> {
  /** Emitted after each change has been applied. */
  change: [change: ResolutionChange<M>];
  /** A key holds a malformed record or metadata that fails the schema. The update is ignored. */
  invalid: [key: string, error: Error];
  /** The watch failed and is being retried. */
  warning: [error: ClientError];
}

/**
 * An endpoint picked for one call. Report the outcome with `succeed` or `fail`. Disposing of it without either ends the
 * call without affecting the endpoint's failure history.
 */
export interface PickResult<M = unknown> extends Disposable {
  readonly endpoint: Endpoint<M>;
  /** Reports success and resets the endpoint's backoff. */
  succeed(): void;
  /** Reports a failure caused by the endpoint, which is then skipped with exponential backoff. */
  fail(): void;
}

/** An endpoint with its count of in-flight calls. The count survives updates of the same incarnation. */
class Tracked<M> implements Candidate {
  readonly endpoint: Endpoint<M>;
  readonly #calls: { pending: number };

  constructor(endpoint: Endpoint<M>, before: Tracked<M> | undefined) {
    this.endpoint = endpoint;
    this.#calls = before?.incarnation === endpoint.incarnation ? before.#calls : { pending: 0 };
  }

  get key(): string {
    return this.endpoint.key;
  }

  get incarnation(): string {
    return this.endpoint.incarnation;
  }

  get zone(): string | undefined {
    return this.endpoint.zone;
  }

  get weight(): number {
    return this.endpoint.weight;
  }

  get pending(): number {
    return this.#calls.pending;
  }

  begin(): void {
    this.#calls.pending += 1;
  }

  end(): void {
    this.#calls.pending -= 1;
  }
}

/** The revision alone is not enough: it may stay the same when one of several processes at an address leaves. */
const isSame = (a: Endpoint, b: Endpoint): boolean =>
  a.revision === b.revision && a.weight === b.weight && a.incarnation === b.incarnation;

/** How long to wait for the cluster before falling back to the endpoint cache. */
export const savedAfterMs = 5000;

const keepLastDefault: WhenEmpty = { keepLast: "60s" };

/**
 * A live list of a service's instances with client-side load balancing, returned by {@link Registry.resolve}.
 *
 * @example
 * await using billing = await registry.resolve("billing");
 * billing.on("change", ({ added, removed }) => console.log(`+${added.length} -${removed.length}`));
 * const reply = await billing.run(({ address }) => fetch(`http://${address}/invoices`));
 */
export class Resolver<M = unknown> extends EventEmitter<ResolverEvents<M>> implements AsyncDisposable {
  /** The service name. */
  readonly service: string;
  readonly #client: Client;
  readonly #instances: InstanceList<M>;
  readonly #keepLastMs: number;
  readonly #isEmptyAnError: boolean;
  readonly #maxStaleMs: number;
  readonly #strategy: PickStrategy;
  readonly #near: Locality | undefined;
  readonly #filter: ((endpoint: Endpoint<M>) => boolean) | undefined;
  readonly #ledger: FailureTracker;
  readonly #list = new LiveValue<readonly Endpoint<M>[]>([]);
  #tracked: ReadonlyMap<string, Tracked<M>> = new Map();
  #revision = 0n;
  /** Number of endpoints excluded by `filter`. */
  #refused = 0;
  readonly #file: EndpointCache<M> | undefined;
  /** The last state received from the cluster. */
  #stored: InstanceState<M> | undefined;
  /** Set while the list comes from the endpoint cache. */
  #saved: { readonly at: Date; readonly sinceMs: number } | undefined;
  /** When the store's list became empty, while `keepLast` retains the previous endpoints. */
  #keptSinceMs: number | undefined;
  #keepTimer: NodeJS.Timeout | undefined;

  /** @internal Use {@link Registry.resolve}. */
  constructor(client: Client, service: string, options: ResolveOptions = {}, cacheDir?: string) {
    super();
    this.service = checkedService(service);
    this.#client = client;
    const whenEmpty = options.whenEmpty ?? keepLastDefault;
    this.#keepLastMs = typeof whenEmpty === "object" ? toMs(whenEmpty.keepLast, "whenEmpty.keepLast") : 0;
    this.#isEmptyAnError = whenEmpty === "error";
    this.#maxStaleMs = toMs(options.maxStale ?? Number.POSITIVE_INFINITY, "maxStale");
    this.#strategy = options.strategy ?? roundRobin();
    this.#near = options.near;
    this.#filter = options.filter?.bind(options);
    this.#ledger = new FailureTracker(options.backoff);
    const codec = (options.metadata === undefined ? endpointCodec() : endpointCodec(options.metadata)) as Codec<
      EndpointRecord<M>,
      never
    >;
    const nested = options.nested ?? false;
    if (cacheDir !== undefined) {
      const isFresh = (): boolean => this.#stored !== undefined && this.staleForMs() === 0;
      this.#file = new EndpointCache(cacheDir, service, nested, codec, isFresh);
    }
    this.#instances = new InstanceList(client, {
      service,
      codec,
      nested,
      onChange: (state) => this.#onList(state),
      onInvalid: (key, error) => safeEmit(() => this.emit("invalid", key, error)),
      onError: (error) => safeEmit(() => this.emit("warning", error)),
      onEnd: () => void this.close(),
    });
  }

  /** Resolves once the initial list has loaded, without a timeout. Rejects if the resolver is closed first. */
  get ready(): Promise<void> {
    return this.#list.ready;
  }

  /** @internal Waits for the initial list, falling back to the endpoint cache if there is one. */
  async start(options: WaitOptions): Promise<void> {
    const { range } = this.#instances;
    const subject = `the endpoints of ${this.service}`;
    if (this.#file === undefined) return range.untilFirst(subject, options);
    try {
      await range.untilFirst(subject, { ...options, timeout: options.timeout ?? savedAfterMs });
    } catch (error) {
      if (!(error instanceof WaitTimeoutError)) throw error;
      if (await this.useSaved()) return;
      if (options.timeout !== undefined) throw error;
      await range.untilFirst(subject, options);
    }
  }

  /** @internal Loads the cached list if the cluster has not responded yet. Returns whether a list is available. */
  async useSaved(): Promise<boolean> {
    if (this.#file === undefined) return false;
    const { path } = this.#file;
    const reason = connectionError(this.#client)?.message ?? "no response from the cluster";
    try {
      const saved = await this.#file.load();
      if (saved === undefined || saved.instances.length === 0) return false;
      if (!this.#instances.begin(saved)) return true;
      const seconds = Math.round(this.staleForMs() / 1000);
      const found = `${saved.instances.length} instances, ${seconds} s old`;
      this.#warn(`cluster unavailable, using the endpoint cache ${path} (${found}): ${reason}`);
      this.#publish("last-good");
      return true;
    } catch (error) {
      this.#warn(`failed to read the endpoint cache ${path}: ${reasonOf(error)}`);
      return false;
    }
  }

  /**
   * The endpoints, sorted by key.
   *
   * @throws {RecipeError} `NO_ENDPOINTS` if the list is empty and `whenEmpty` is `"error"`.
   */
  get endpoints(): readonly Endpoint<M>[] {
    if (this.#isEmptyAnError && this.list.length === 0) throw this.#nobody();
    return this.list;
  }

  /** @internal Like {@link endpoints}, but never throws. */
  get list(): readonly Endpoint<M>[] {
    return this.#list.current;
  }

  /** @internal Like {@link ready}, but does not keep the process alive. */
  whenReady(onReady: () => void, onNever: (error: Error) => void): void {
    this.#list.whenReady(onReady, onNever);
  }

  /** The store revision that the list reflects. */
  get revision(): bigint {
    return this.#revision;
  }

  /** When the cached list was last known to be up to date; `undefined` unless the list comes from `cacheDir`. */
  get savedAt(): Date | undefined {
    return this.#saved?.at;
  }

  /**
   * Milliseconds since the list was last known to be up to date; 0 while it is. Nonzero while the connection is lost,
   * while `keepLast` retains expired instances, and while the list comes from `cacheDir`.
   */
  staleForMs(): number {
    if (this.#saved !== undefined) return monotonicMs() - this.#saved.sinceMs;
    const keptMs = this.#keptSinceMs === undefined ? 0 : monotonicMs() - this.#keptSinceMs;
    return Math.max(keptMs, this.#instances.range.staleForMs());
  }

  /**
   * Picks an endpoint for one call. With the {@link sticky} strategy, calls with the same `affinity`, such as a
   * customer ID, go to the same endpoint.
   *
   * @throws {RecipeError} `NO_ENDPOINTS` if there is no endpoint; `STALE` if the list is older than `maxStale`.
   *
   * @example
   * using pick = billing.pick();
   * const response = await fetch(`http://${pick.endpoint.address}/invoices`);
   * if (response.status < 500) pick.succeed();
   * else pick.fail();
   */
  pick(options: { readonly affinity?: string } = {}): PickResult<M> {
    const staleMs = this.staleForMs();
    if (staleMs > this.#maxStaleMs) {
      const cause = connectionError(this.#client);
      const text = `failed to pick an endpoint of ${this.service}: the list is ${Math.round(staleMs)} ms old, which exceeds \`maxStale\``;
      throw new RecipeError("STALE", cause === undefined ? text : `${text}: ${cause.message}`, { cause });
    }
    const nowMs = monotonicMs();
    const usable = this.#ledger.usable([...this.#tracked.values()], nowMs);
    if (usable.length === 0) throw this.#nobody();
    const chosen = this.#strategy.pick(nearest(usable, this.#near), options.affinity);
    chosen.begin();
    let isOver = false;
    const end = (verdict: () => void) => (): void => {
      if (isOver) return;
      isOver = true;
      chosen.end();
      verdict();
    };
    return {
      endpoint: chosen.endpoint,
      succeed: end(() => this.#ledger.succeeded(chosen.incarnation)),
      fail: end(() => this.#onFailure(chosen)),
      [Symbol.dispose]: end(() => undefined),
    };
  }

  /**
   * Picks an endpoint, runs `call` with it and records the outcome. A failed call is not retried, because only the
   * caller knows whether it is idempotent. Throws like {@link pick}.
   */
  async run<T>(call: (endpoint: Endpoint<M>) => Promise<T>, options: { readonly affinity?: string } = {}): Promise<T> {
    const pick = this.pick(options);
    try {
      const result = await call(pick.endpoint);
      pick.succeed();
      return result;
    } catch (error) {
      pick.fail();
      throw error;
    }
  }

  /** Yields the current endpoints and then each new list. A slow reader skips to the latest. Ends on {@link close}. */
  changes(): AsyncIterableIterator<readonly Endpoint<M>[]> {
    return this.#list.changes();
  }

  /** Stops watching. The list keeps its last state. Idempotent. */
  async close(): Promise<void> {
    clearTimeout(this.#keepTimer);
    this.#list.end("resolver");
    await this.#file?.close();
    await this.#instances.range.close();
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #nobody(): RecipeError {
    const others = this.#refused === 0 ? "" : ` that match \`filter\` (${this.#refused} excluded)`;
    return new RecipeError("NO_ENDPOINTS", `${this.service} has no instances${others}`);
  }

  #onFailure({ incarnation }: Tracked<M>): void {
    this.#ledger.failed(incarnation, monotonicMs());
    this.#publish("failure");
  }

  // --- list updates ---

  #onList(state: InstanceState<M>): void {
    const { instances, revision, vanished, savedAt } = state;
    if (savedAt === undefined) {
      this.#stored = state;
      this.#saved = undefined;
    } else this.#saved = { at: savedAt, sinceMs: monotonicMs() - Math.max(0, Date.now() - savedAt.getTime()) };
    const all = toEndpoints(this.service, instances);
    const endpoints = this.#filter === undefined ? all : all.filter((endpoint) => this.#isWanted(endpoint));
    this.#refused = all.length - endpoints.length;
    this.#revision = revision;
    if (endpoints.length === 0) {
      if (this.#keptSinceMs !== undefined) return;
      // Graceful deregistrations take effect immediately. Only expired leases can indicate an outage.
      const missed = this.list.filter(({ key }) => vanished.has(key));
      if (missed.length > 0 && this.#keepLastMs > 0) {
        this.#keepLast();
        this.#show(missed);
        return;
      }
    }
    clearTimeout(this.#keepTimer);
    this.#keptSinceMs = undefined;
    this.#save();
    this.#show(endpoints);
  }

  /** Updates the endpoint cache. Not called while `keepLast` is active, so an outage does not empty the cache. */
  #save(): void {
    if (this.#stored !== undefined) this.#file?.save(this.#stored.instances, this.#stored.revision);
  }

  #isWanted(endpoint: Endpoint<M>): boolean {
    let isWanted = false;
    safeEmit(() => {
      isWanted = this.#filter!(endpoint);
    });
    return isWanted;
  }

  /** Starts the `keepLast` period, after which the list is emptied. */
  #keepLast(): void {
    this.#keptSinceMs = monotonicMs();
    this.#keepTimer = setTimeout(
      () => {
        this.#keptSinceMs = undefined;
        this.#save();
        this.#show([]);
      },
      Math.min(this.#keepLastMs, maxTimerMs),
    );
    this.#keepTimer.unref();
  }

  #show(endpoints: readonly Endpoint<M>[]): void {
    const before = this.#tracked;
    const tracked = new Map<string, Tracked<M>>();
    const added: Endpoint<M>[] = [];
    const updated: Endpoint<M>[] = [];
    for (const endpoint of endpoints) {
      const old = before.get(endpoint.key);
      if (old !== undefined && isSame(old.endpoint, endpoint)) {
        tracked.set(endpoint.key, old);
        continue;
      }
      (old === undefined ? added : updated).push(endpoint);
      tracked.set(endpoint.key, new Tracked(endpoint, old));
    }
    const removed = [...before.values()].map(({ endpoint }) => endpoint).filter(({ key }) => !tracked.has(key));
    this.#tracked = tracked;
    this.#ledger.keepOnly(new Set(endpoints.map(({ incarnation }) => incarnation)));
    const isChanged = added.length + updated.length + removed.length > 0;
    this.#list.show(endpoints, isChanged);
    if (!isChanged) return;
    this.#publish("change");
    safeEmit(() => this.emit("change", { revision: this.#revision, endpoints, added, removed, updated }));
  }

  #warn(text: string): void {
    process.emitWarning(`${this.service}: ${text}`, "QuorateEndpointCacheWarning");
  }

  #publish(event: ResolutionDiagnostics["event"]): void {
    if (!resolutionChannel.hasSubscribers) return;
    const { service, revision } = this;
    resolutionChannel.publish({ event, service, endpoints: this.list.length, revision });
  }
}
