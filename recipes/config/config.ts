// Typed configuration that reloads while the program runs. What is shown is always one whole state that the schema has
// accepted: a change is judged before it is shown, all keys of a transaction at once, and what is refused is told while
// the old stays.
import { EventEmitter } from "node:events";
import { inspect } from "node:util";
import type { Duration, Logger, SchemaOutput, StandardSchema } from "../../sdk/index.ts";
import { type ConfigDiagnostics, configChannel } from "../diagnostics.ts";
import { reasonOf, WaitTimeoutError } from "../errors.ts";
import { LatestQueue } from "../internal/latest-queue.ts";
import { surface } from "../internal/safe-emit.ts";
import { mayPass, Patience, untilAborted, type WaitOptions, whileWaiting } from "../internal/waiting.ts";
import { ConfigError } from "./config-error.ts";
import type { ConfigChange, ConfigEvents, ConfigOptions, ConfigOrigin, ConfigRejection } from "./config-options.ts";
import { ConfigSlice } from "./config-slice.ts";
import type { LiveFeed, LiveSource, SourceState, StaticSource } from "./config-sources.ts";
import {
  type DeepReadonly,
  differingPaths,
  freezeDeep,
  maskSecrets,
  type Path,
  PathPatterns,
  pathText,
  valueAt,
} from "./config-tree.ts";
import { ConfigJudge, type Slot } from "./config-validator.ts";
import { loadLastGood, type SavedConfig, saveLastGood } from "./last-good.ts";

/** Time that the cluster has to answer before a program starts with something else. */
const waitDefault: Duration = "5s";

const isRefusal = (trouble: unknown): boolean => trouble !== undefined && !mayPass(trouble);

/** Stands for a source that has not said anything. */
const silence: SourceState = { tree: {}, problems: [], revision: 0n };

/**
 * The configuration, from {@link loadConfig}. Read `current` where a value is needed instead of keeping it: it is
 * replaced as a whole by each change.
 */
export class Config<T> extends EventEmitter<ConfigEvents<T>> implements AsyncDisposable {
  readonly #judge: ConfigJudge<T>;
  readonly #slots: readonly Slot[];
  readonly #feeds: LiveFeed[] = [];
  readonly #secrets: PathPatterns;
  readonly #restartRequired: PathPatterns;
  readonly #lastGoodPath: string | undefined;
  readonly #logger: Logger | undefined;
  readonly #followers = new Set<LatestQueue<DeepReadonly<T>>>();
  /** What the program started with: whoever does not take up a change still works with that. */
  #first: DeepReadonly<T> | undefined;
  #current: DeepReadonly<T> | undefined;
  #revision = 0n;
  #origin: ConfigOrigin = { kind: "live" };
  #rejected: ConfigRejection | undefined;
  #isStarted = false;
  #isClosed = false;
  /** Judges one state after the other, in the order of their arrival. */
  #work: Promise<void> = Promise.resolve();

  /** @internal Use {@link loadConfig}. */
  constructor(options: ConfigOptions<StandardSchema>) {
    super();
    this.#slots = options.sources.map((source) => ({
      source,
      state: undefined,
      trouble: undefined,
      applied: undefined,
    }));
    this.#secrets = new PathPatterns(options.secrets ?? []);
    this.#judge = new ConfigJudge(options.schema, this.#secrets);
    this.#restartRequired = new PathPatterns(options.restartRequired ?? []);
    this.#lastGoodPath = options.lastGood;
    this.#logger = options.logger;
  }

  /** The state as the schema returned it, frozen. */
  get current(): DeepReadonly<T> {
    return this.#current as DeepReadonly<T>;
  }

  /** Revision of the store up to which it was applied; `0n` before anything came from there. */
  get revision(): bigint {
    return this.#revision;
  }

  /** Where `current` comes from, and whether it still receives updates. */
  get origin(): ConfigOrigin {
    const failed = this.#slots.find(({ trouble }) => trouble !== undefined);
    if (failed === undefined || this.#origin.kind !== "live") return this.#origin;
    return { kind: "stale", source: failed.source.name, reason: failed.trouble };
  }

  /** The newest update, if it was refused; `undefined` once a later one is good. */
  get rejected(): ConfigRejection | undefined {
    return this.#rejected;
  }

  /** Paths that differ from what they were at the start and need a restart to take effect. */
  get pendingRestart(): readonly string[] {
    return this.#thatNeedRestart(differingPaths(this.#first, this.#current));
  }

  /** Milliseconds since all live sources were last connected; 0 while they are. */
  staleForMs(): number {
    return Math.max(0, ...this.#feeds.map((feed) => feed.staleForMs()));
  }

  /** The state now and after every change. A slow reader gets the newest state, not every one. Ends with `close()`. */
  changes(): AsyncIterableIterator<DeepReadonly<T>> {
    const queue = new LatestQueue<DeepReadonly<T>>(() => this.#followers.delete(queue));
    if (this.#isClosed) queue.end();
    else {
      this.#followers.add(queue);
      queue.offer(this.current);
    }
    return queue;
  }

  /**
   * A part of the state that is followed by itself: it tells only changes that concern it.
   *
   * @example
   * const timeout = config.select((c) => c.http.timeoutMs);
   * timeout.on("change", (next) => server.setTimeout(next));
   */
  select<Part>(selector: (state: DeepReadonly<T>) => Part): ConfigSlice<Part> {
    const selection = new ConfigSlice(selector(this.current), () => this.off("change", onChange));
    const onChange = (next: DeepReadonly<T>): void => selection.offer(selector(next));
    this.on("change", onChange);
    return selection;
  }

  /** Reads files and environment again. What they say now is judged like any other update. */
  async reload(): Promise<void> {
    for (const slot of this.#slots) {
      if (slot.source.kind !== "static") continue;
      const state = await readStatic(slot.source);
      await this.#enqueue(() => this.#consider(slot, state));
    }
  }

  /** Stops following. `current` stays. Closing twice is fine. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#feeds.map((feed) => feed.close()));
    for (const follower of [...this.#followers]) follower.end();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** The state for logs and screens: secrets are masked. */
  toJSON(): unknown {
    return maskSecrets(this.#current, this.#secrets);
  }

  [inspect.custom](): unknown {
    return this.toJSON();
  }

  // --- the start ---

  /** @internal */
  async start(options: Pick<ConfigOptions<StandardSchema>, "timeout" | "signal">): Promise<void> {
    const saved = await this.#readLastGood();
    for (const slot of this.#slots) {
      if (slot.source.kind === "static") slot.state = await readStatic(slot.source);
      else slot.applied = saved?.sources.find(({ name }) => name === slot.source.name);
    }
    const live = this.#slots.flatMap((slot) => (slot.source.kind === "live" ? [this.#follow(slot, slot.source)] : []));
    const arrivals = Promise.all(live);
    const timeout = options.timeout ?? waitDefault;
    const { signal } = options;
    try {
      await this.#arrived(arrivals, { timeout, signal });
    } catch (error) {
      // Time is up; what has arrived by now decides.
      if (!(error instanceof WaitTimeoutError)) throw error;
    }
    const failure = await this.#enqueue(() => this.#begin(saved));
    if (failure === undefined) return;
    // Nothing to start with. Who did not say how long to wait waits for the cluster, unless it will never say anything.
    const isRefused = this.#slots.some(({ state, trouble }) => state === undefined && isRefusal(trouble));
    if (failure.code !== "CONFIG_UNAVAILABLE" || options.timeout !== undefined || isRefused) throw failure;
    this.#warn(`configuration: waiting for the cluster: ${failure.message}`);
    await this.#arrived(arrivals, { signal });
    const refusal = await this.#enqueue(() => this.#begin(saved));
    if (refusal !== undefined) throw refusal;
  }

  async #arrived(arrivals: Promise<unknown>, options: WaitOptions): Promise<void> {
    const patience = new Patience("configuration", options);
    try {
      await whileWaiting(untilAborted(arrivals, patience.signal));
    } finally {
      patience.dispose();
    }
  }

  /**
   * Takes what the sources say. Where that cannot be used: the last good state, or what there is without the cluster if that
   * is enough. Returns why there is nothing to begin with.
   */
  async #begin(saved: SavedConfig | undefined): Promise<ConfigError | undefined> {
    this.#isStarted = true;
    const states = this.#slots.map(({ state }) => state);
    const reason = await this.#apply(states, undefined);
    if (reason === undefined) return undefined;
    const failure =
      saved === undefined ? await this.#beginWithout(states, reason) : await this.#beginWith(saved, reason);
    if (failure !== undefined) this.#isStarted = false;
    return failure;
  }

  async #beginWith(saved: SavedConfig, reason: ConfigError): Promise<ConfigError | undefined> {
    const states = this.#slots.map(({ source, state }) => {
      if (source.kind === "static") return state;
      const { tree, revision } = saved.sources.find(({ name }) => name === source.name) ?? silence;
      return { tree, problems: [], revision };
    });
    const failure = await this.#apply(states, undefined);
    if (failure !== undefined) {
      const text = `${reason.message}; and the last good state does not fit any more: ${failure.message}`;
      return new ConfigError("CONFIG_INVALID", text, failure.issues, { cause: reason });
    }
    this.#origin = { kind: "lastGood", savedAt: saved.savedAt, reason };
    if (reason.code === "CONFIG_INVALID") this.#rejected = { revision: 0n, source: "", error: reason };
    this.#warn(`configuration: using the last good state, saved at ${saved.savedAt}: ${reason.message}`);
    this.#publish("last-good", this.#revision, []);
    return undefined;
  }

  /** Only silence can be done without: what the cluster says and is refused may have been meant to change the rest. */
  async #beginWithout(
    states: readonly (SourceState | undefined)[],
    reason: ConfigError,
  ): Promise<ConfigError | undefined> {
    if (reason.code !== "CONFIG_UNAVAILABLE") return reason;
    const failure = await this.#apply(
      states.map((state) => state ?? silence),
      undefined,
    );
    if (failure !== undefined) {
      const text = `${reason.message}; and what there is without it is not enough: ${failure.message}`;
      return new ConfigError("CONFIG_UNAVAILABLE", text, failure.issues, { cause: reason });
    }
    const missing = this.#slots.filter((_, index) => states[index] === undefined).map(({ source }) => source.name);
    this.#origin = { kind: "incomplete", missing, reason };
    this.#warn(`configuration: starting without the values of the cluster: ${reason.message}`);
    this.#publish("incomplete", this.#revision, []);
    return undefined;
  }

  async #readLastGood(): Promise<SavedConfig | undefined> {
    if (this.#lastGoodPath === undefined) return undefined;
    try {
      return await loadLastGood(this.#lastGoodPath);
    } catch (error) {
      // A file that cannot be read is as good as none, but nobody should learn that in the next outage.
      this.#warn(`configuration: the last good state cannot be used: ${String(error)}`);
      return undefined;
    }
  }

  /** Resolves with the first state of a live source, or its refusal; the later ones are judged as they come. */
  #follow(slot: Slot, source: LiveSource): Promise<void> {
    return new Promise((resolve) => {
      const onState = async (state: SourceState): Promise<void> => {
        if (this.#isStarted) await this.#enqueue(() => this.#consider(slot, state));
        else slot.state = state;
        slot.trouble = undefined;
        resolve();
      };
      const onError = (error: unknown): void => {
        slot.trouble = error;
        // Such as a missing permission: nothing to wait for.
        if (isRefusal(error)) resolve();
        surface(() => this.emit("warning", error));
      };
      this.#feeds.push(source.watch({ onState, onError }));
    });
  }

  // --- judging ---

  #enqueue<R>(work: () => Promise<R>): Promise<R> {
    const done = this.#work.then(work);
    this.#work = done.then(
      () => undefined,
      () => undefined,
    );
    return done;
  }

  async #consider(slot: Slot, state: SourceState): Promise<void> {
    if (this.#isClosed) return;
    // A running source only goes back when its client has accepted another store (`onStoreReplaced: "follow"`).
    if (state.revision < (slot.state?.revision ?? 0n)) slot.applied = undefined;
    slot.state = state;
    // Until all have answered, what it started with is shown, if it has started at all.
    if (this.#current === undefined || this.#slots.some((other) => other.state === undefined)) return;
    const failure = await this.#apply(
      this.#slots.map((other) => other.state),
      slot,
    );
    if (failure !== undefined) this.#reject(failure, slot.source.name, state.revision);
  }

  /** Judges what the sources say together, and shows it if it is good. Returns why it is not. */
  async #apply(
    states: readonly (SourceState | undefined)[],
    cause: Slot | undefined,
  ): Promise<ConfigError | undefined> {
    const outcome = await this.#judge.judge(this.#slots, states);
    if (outcome instanceof ConfigError) return outcome;
    const previous = this.#current;
    const next = freezeDeep(outcome.value);
    this.#current = next;
    this.#first ??= next;
    this.#rejected = undefined;
    this.#origin = { kind: "live" };
    this.#revision = 0n;
    for (const [index, { source, applied }] of this.#slots.entries()) {
      const revision = states[index]?.revision ?? 0n;
      if (revision > this.#revision) this.#revision = revision;
      const clusterId = source.kind === "live" ? (source.clusterId() ?? applied?.clusterId ?? 0n) : 0n;
      this.#slots[index]!.applied = { name: source.name, clusterId, revision };
    }
    const differences = previous === undefined ? [] : differingPaths(previous, next);
    if (previous !== undefined && differences.length > 0) this.#tell(next, previous, differences, cause);
    // What the cluster has not said is no good state of it.
    if (!states.includes(silence)) await this.#save(states);
    return undefined;
  }

  #reject(error: ConfigError, source: string, revision: bigint): void {
    this.#rejected = { revision, source, error };
    this.#warn(`configuration: an update is refused, the old state stays: ${error.message}`);
    this.#publish(
      "rejected",
      revision,
      error.issues.map(({ path }) => path),
    );
    const rejection = this.#rejected;
    surface(() => this.emit("rejected", rejection));
  }

  #tell(next: DeepReadonly<T>, previous: DeepReadonly<T>, paths: readonly Path[], cause: Slot | undefined): void {
    const differences = paths.map((path) => ({
      path: pathText(path),
      before: maskSecrets(valueAt(previous, path), this.#secrets, path),
      after: maskSecrets(valueAt(next, path), this.#secrets, path),
    }));
    const restartRequired = this.#thatNeedRestart(paths);
    const revision = cause?.state?.revision ?? 0n;
    this.#logger?.info(
      { paths: differences.map(({ path }) => path), revision: String(revision) },
      "configuration changed",
    );
    this.#publish(
      "applied",
      revision,
      differences.map(({ path }) => path),
    );
    const change: ConfigChange = { revision, source: cause?.source.name ?? "", differences, restartRequired };
    for (const follower of this.#followers) follower.offer(next);
    surface(() => this.emit("change", next, previous, change));
  }

  #thatNeedRestart(paths: readonly Path[]): readonly string[] {
    return paths.filter((path) => this.#restartRequired.touches(path)).map(pathText);
  }

  async #save(states: readonly (SourceState | undefined)[]): Promise<void> {
    if (this.#lastGoodPath === undefined) return;
    const sources = this.#slots.flatMap(({ source, applied }, index) => {
      const tree = states[index]?.tree;
      return source.kind === "live" && applied !== undefined && tree !== undefined ? [{ ...applied, tree }] : [];
    });
    try {
      await saveLastGood(this.#lastGoodPath, sources);
    } catch (error) {
      this.#warn(`configuration: the last good state could not be saved: ${String(error)}`);
      surface(() => this.emit("warning", error));
    }
  }

  #warn(message: string): void {
    if (this.#logger !== undefined) this.#logger.warn({ part: "config" }, message);
    else process.emitWarning(message, "QuorateConfigWarning");
  }

  #publish(event: ConfigDiagnostics["event"], revision: bigint, paths: readonly string[]): void {
    if (configChannel.hasSubscribers) configChannel.publish({ event, revision, paths });
  }
}

async function readStatic(source: StaticSource): Promise<SourceState> {
  try {
    return await source.read();
  } catch (cause) {
    const text = `${source.name} cannot be read: ${reasonOf(cause)}`;
    throw new ConfigError("CONFIG_UNAVAILABLE", text, [], { cause });
  }
}

/**
 * Loads the configuration and follows it from then on.
 *
 * When the cluster does not answer in time, or what it says is refused, the last good state is taken from disk, loudly,
 * and replaced as soon as the cluster says something good. Without such a state a silent cluster is done without, loudly
 * too, if the schema is content with what the other sources say; {@link Config.origin} tells.
 *
 * @throws {ConfigError} `CONFIG_INVALID`: there is nothing good to start with. `CONFIG_UNAVAILABLE`: a source cannot be
 *   read, or the cluster was silent for as long as `timeout` says and is needed.
 *
 * @example
 * const config = await loadConfig({
 *   schema: z.object({ http: z.object({ port: z.number(), timeoutMs: z.number() }) }),
 *   sources: [defaults({ http: { port: 8080, timeoutMs: 1000 } }), env({ prefix: "APP_" }), cluster(client, { prefix: "config/app/" })],
 *   lastGood: "/var/lib/app/config.json",
 * });
 * config.on("change", (next) => console.log("timeout is now", next.http.timeoutMs));
 */
export async function loadConfig<S extends StandardSchema>(
  options: ConfigOptions<S>,
): Promise<Config<SchemaOutput<S>>> {
  const config = new Config<SchemaOutput<S>>(options);
  try {
    await config.start(options);
  } catch (error) {
    await config.close();
    throw error;
  }
  return config;
}
