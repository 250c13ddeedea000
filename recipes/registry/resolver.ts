// The instances of a service as they are now, kept up to date by a watch. The list is read at one revision and followed
// from the next. A lost connection never empties it: what was good last stays, and its age is told.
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
import { type ResolutionDiagnostics, resolutionChannel } from "../diagnostics.ts";
import { RecipeError, reasonOf, WaitTimeoutError } from "../errors.ts";
import { LiveValue } from "../internal/live-value.ts";
import { surface } from "../internal/safe-emit.ts";
import { disconnection, monotonicMs, timerMsMax, type WaitOptions } from "../internal/waiting.ts";
import { type Endpoint, toEndpoints } from "./endpoint.ts";
import { ListFile } from "./endpoint-cache.ts";
import { checkedService, type EndpointRecord, endpointCodec } from "./endpoint-record.ts";
import { InstanceList, type InstanceState } from "./instance-list.ts";
import { type Locality, nearest } from "./locality.ts";
import { type Candidate, type FailureBackoff, FailureLedger, type PickStrategy, roundRobin } from "./pick.ts";

/**
 * What to show when the last instances have gone without a farewell, which may mean that they died or be the aftermath of an
 * outage that took all their leases. Instances that were drained or closed are believed to be gone. A lost connection is no
 * such case: then the list always stays.
 * - `{ keepLast }` (default, with 60 s): those that went silently, for so long; {@link Resolver.staleForMs} says since when;
 * - `empty`: the empty list, at once;
 * - `error`: the empty list, at once, and reading it is an error.
 */
export type WhenEmpty = { readonly keepLast: Duration } | "empty" | "error";

export interface ResolveOptions<S extends StandardSchema = StandardSchema> {
  /** Schema that the metadata of each instance must fit. An instance whose metadata does not keeps its last good one. */
  readonly metadata?: S;
  readonly whenEmpty?: WhenEmpty;
  /**
   * `true`: also what programs in other languages have registered deeper down, such as `billing/eu/10.0.0.7:80` for
   * `billing`, and what belongs to services further down, such as `billing/admin`. Go's resolver shows all of that.
   * Default `false`.
   */
  readonly nested?: boolean | undefined;
  /** Only instances for which it returns `true` are shown and picked. It is asked again when an instance changes. */
  filter?(endpoint: Endpoint<SchemaOutput<S>>): boolean;
  /**
   * Where the caller is: `{ zone: "eu-1" }`. `pick` takes instances of that zone for as long as one is left there that wants
   * calls (`weight` above 0) and has not failed lately, see `backoff`; then any. With several zones they are tried in their
   * order. The list shows all instances.
   */
  readonly near?: Locality | undefined;
  /** Age from which on `pick` refuses a list that is not kept up to date any more. Default: never. */
  readonly maxStale?: Duration;
  /** How `pick` chooses. Default: {@link roundRobin}. */
  readonly strategy?: PickStrategy;
  /** How long `pick` passes over instances that have failed. */
  readonly backoff?: FailureBackoff;
}

export interface ResolutionChange<M = unknown> {
  readonly revision: bigint;
  readonly endpoints: readonly Endpoint<M>[];
  readonly added: readonly Endpoint<M>[];
  readonly removed: readonly Endpoint<M>[];
  readonly updated: readonly Endpoint<M>[];
}

export interface ResolverEvents<M> {
  change: [change: ResolutionChange<M>];
  /** Something that is no endpoint, or whose metadata does not fit, was stored. It is passed over. */
  invalid: [key: string, error: Error];
  /** Following the list failed; it is begun anew. */
  warning: [error: ClientError];
}

/** A pick that is under way. Say how it ended; disposing of it without a word counts as neither good nor bad. */
export interface PickResult<M = unknown> extends Disposable {
  readonly endpoint: Endpoint<M>;
  /** The call worked: earlier failures are forgotten. */
  succeed(): void;
  /** The call failed because of the instance: it is passed over for a while, longer each time. */
  fail(): void;
}

/** An endpoint and the calls it has. They go on being counted when only its description changes. */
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

/** Where one of several processes at an address goes, the newest revision may stay. */
const isSame = (a: Endpoint, b: Endpoint): boolean =>
  a.revision === b.revision && a.weight === b.weight && a.incarnation === b.incarnation;

/** Time that the cluster has to answer before the last list is taken from disk. */
export const savedAfterMs = 5000;

const keepLastDefault: WhenEmpty = { keepLast: "60s" };

/**
 * A live list of a service's instances, from {@link Registry.resolve}.
 *
 * @example
 * await using billing = await registry.resolve("billing");
 * billing.on("change", ({ added, removed }) => console.log(`+${added.length} -${removed.length}`));
 * const reply = await billing.run(({ address }) => fetch(`http://${address}/invoices`));
 */
export class Resolver<M = unknown> extends EventEmitter<ResolverEvents<M>> implements AsyncDisposable {
  readonly service: string;
  readonly #client: Client;
  readonly #instances: InstanceList<M>;
  readonly #keepLastMs: number;
  readonly #isEmptyAnError: boolean;
  readonly #staleMaxMs: number;
  readonly #strategy: PickStrategy;
  readonly #near: Locality | undefined;
  readonly #filter: ((endpoint: Endpoint<M>) => boolean) | undefined;
  readonly #ledger: FailureLedger;
  readonly #list = new LiveValue<readonly Endpoint<M>[]>([]);
  #tracked: ReadonlyMap<string, Tracked<M>> = new Map();
  #revision = 0n;
  /** Instances that the filter has left out. */
  #refused = 0;
  readonly #file: ListFile<M> | undefined;
  /** What the store said last. */
  #stored: InstanceState<M> | undefined;
  /** Since when the list has been on disk only. */
  #saved: { readonly at: Date; readonly sinceMs: number } | undefined;
  /** Since when the list is shown although the store has none. */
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
    this.#staleMaxMs = toMs(options.maxStale ?? Number.POSITIVE_INFINITY, "maxStale");
    this.#strategy = options.strategy ?? roundRobin();
    this.#near = options.near;
    this.#filter = options.filter?.bind(options);
    this.#ledger = new FailureLedger(options.backoff);
    const codec = (options.metadata === undefined ? endpointCodec() : endpointCodec(options.metadata)) as Codec<
      EndpointRecord<M>,
      never
    >;
    const nested = options.nested ?? false;
    if (cacheDir !== undefined) {
      const isTrue = (): boolean => this.#stored !== undefined && this.staleForMs() === 0;
      this.#file = new ListFile(cacheDir, service, nested, codec, isTrue);
    }
    this.#instances = new InstanceList(client, {
      service,
      codec,
      nested,
      onChange: (state) => this.#onList(state),
      onInvalid: (key, error) => surface(() => this.emit("invalid", key, error)),
      onError: (error) => surface(() => this.emit("warning", error)),
      onEnd: () => void this.close(),
    });
  }

  /** Resolves with the first list. It waits for the cluster as long as it takes; rejects when it is closed before. */
  get ready(): Promise<void> {
    return this.#list.ready;
  }

  /** @internal Waits for the cluster's first word, or, where there is one, takes the last list from disk. */
  async start(options: WaitOptions): Promise<void> {
    const { range } = this.#instances;
    const subject = `resolution of ${this.service}`;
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

  /** @internal Takes the last list from disk while the cluster has said nothing. Returns whether there is a list then. */
  async useSaved(): Promise<boolean> {
    if (this.#file === undefined) return false;
    const { path } = this.#file;
    const reason = disconnection(this.#client)?.message ?? "it has not answered yet";
    try {
      const saved = await this.#file.load();
      if (saved === undefined || saved.instances.length === 0) return false;
      if (!this.#instances.begin(saved)) return true;
      const seconds = Math.round(this.staleForMs() / 1000);
      const found = `${saved.instances.length} instances, last known to be true ${seconds} s ago`;
      this.#warn(`the cluster does not answer: using the list in ${path} (${found}): ${reason}`);
      this.#publish("last-good");
      return true;
    } catch (error) {
      this.#warn(`the list in ${path} cannot be used: ${reasonOf(error)}`);
      return false;
    }
  }

  /** The instances, in the order of their keys. With `whenEmpty: "error"` reading an empty list throws. */
  get endpoints(): readonly Endpoint<M>[] {
    if (this.#isEmptyAnError && this.list.length === 0) throw this.#nobody();
    return this.list;
  }

  /** @internal As {@link endpoints}, without the opinion on an empty list. */
  get list(): readonly Endpoint<M>[] {
    return this.#list.current;
  }

  /** @internal As {@link ready}, but it does not keep the process alive. */
  whenReady(onReady: () => void, onNever: (error: Error) => void): void {
    this.#list.whenReady(onReady, onNever);
  }

  /** Revision of the store that the list shows. */
  get revision(): bigint {
    return this.#revision;
  }

  /** Set while the list is the one that was kept on disk: when it was last known to be true. */
  get savedAt(): Date | undefined {
    return this.#saved?.at;
  }

  /**
   * Milliseconds since the list was last known to be true: since the connection was lost, or since the store began to
   * say that there is nobody while the last list is shown, or for a list from disk since long before. 0 while all is well.
   */
  staleForMs(): number {
    if (this.#saved !== undefined) return monotonicMs() - this.#saved.sinceMs;
    const keptMs = this.#keptSinceMs === undefined ? 0 : monotonicMs() - this.#keptSinceMs;
    return Math.max(keptMs, this.#instances.range.staleForMs());
  }

  /**
   * Chooses an instance for one call. `affinity` is what the strategy `sticky` keeps together, such as a customer's name.
   *
   * @throws {RecipeError} `NO_ENDPOINTS` when there is none, `STALE` when the list is older than `maxStale`.
   *
   * @example
   * using pick = billing.pick();
   * const response = await fetch(`http://${pick.endpoint.address}/invoices`);
   * if (response.status < 500) pick.succeed();
   * else pick.fail();
   */
  pick(options: { readonly affinity?: string } = {}): PickResult<M> {
    const staleMs = this.staleForMs();
    if (staleMs > this.#staleMaxMs) {
      const cause = disconnection(this.#client);
      const text = `${this.service}: the list is ${Math.round(staleMs)} ms old, more than \`maxStale\` allows`;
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
   * Runs `call` with an instance and remembers how it ended. It is made once: whether a failed call may be repeated only
   * the caller knows.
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

  /** The list now and after every change. A slow reader gets the newest list, not every one. Ends with the resolver. */
  changes(): AsyncIterableIterator<readonly Endpoint<M>[]> {
    return this.#list.changes();
  }

  /** Stops following. The list stays as it is. Closing twice is fine. */
  async close(): Promise<void> {
    clearTimeout(this.#keepTimer);
    this.#list.end("the resolver");
    await this.#file?.close();
    await this.#instances.range.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #nobody(): RecipeError {
    const others = this.#refused === 0 ? "" : ` that \`filter\` lets pass; it refuses ${this.#refused}`;
    return new RecipeError("NO_ENDPOINTS", `${this.service} has no instances${others}`);
  }

  #onFailure({ incarnation }: Tracked<M>): void {
    this.#ledger.failed(incarnation, monotonicMs());
    this.#publish("failure");
  }

  // --- what is shown ---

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
      // Who said farewell is believed. Only leases that ran out look like an outage.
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

  /** Only what is believed is kept for later: not that all have vanished at once. */
  #save(): void {
    if (this.#stored !== undefined) this.#file?.save(this.#stored.instances, this.#stored.revision);
  }

  #isWanted(endpoint: Endpoint<M>): boolean {
    let isWanted = false;
    surface(() => {
      isWanted = this.#filter!(endpoint);
    });
    return isWanted;
  }

  /** The store says that nobody is left. For a while that is not believed. */
  #keepLast(): void {
    this.#keptSinceMs = monotonicMs();
    this.#keepTimer = setTimeout(
      () => {
        this.#keptSinceMs = undefined;
        this.#save();
        this.#show([]);
      },
      Math.min(this.#keepLastMs, timerMsMax),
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
    const isNews = added.length + updated.length + removed.length > 0;
    this.#list.show(endpoints, isNews);
    if (!isNews) return;
    this.#publish("change");
    surface(() => this.emit("change", { revision: this.#revision, endpoints, added, removed, updated }));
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
