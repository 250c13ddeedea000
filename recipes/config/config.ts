// Typed configuration with hot reload. `current` is always a complete state that passed the schema. Each update,
// including all keys of one transaction, is validated before it is applied. An invalid update is reported and the
// previous state is kept.

import { EventEmitter } from "node:events";
import { inspect } from "node:util";
import type { Duration, Logger, SchemaOutput, StandardSchema } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { type ConfigDiagnostics, configChannel } from "../diagnostics.ts";
import { reasonOf, WaitTimeoutError } from "../errors.ts";
import { LatestQueue } from "../internal/latest-queue.ts";
import { safeEmit } from "../internal/safe-emit.ts";
import { isRetryable, keepProcessAlive, raceAbort, WaitDeadline, type WaitOptions } from "../internal/waiting.ts";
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
import { ConfigValidator, type Slot } from "./config-validator.ts";
import { loadLastGood, type SavedConfig, saveLastGood } from "./last-good.ts";

/** How long to wait for the cluster at startup before falling back. */
const waitDefault: Duration = "5s";

const isPermanent = (lastError: unknown): boolean => lastError !== undefined && !isRetryable(lastError);

/** Placeholder state of a source that has not responded. */
const silence: SourceState = { tree: {}, problems: [], revision: 0n };

/**
 * A live configuration, returned by {@link loadConfig}. Read `current` at the point of use instead of caching it: each
 * change replaces the whole object.
 */
export class Config<T> extends EventEmitter<ConfigEvents<T>> implements AsyncDisposable {
  readonly #judge: ConfigValidator<T>;
  readonly #slots: readonly Slot[];
  readonly #feeds: LiveFeed[] = [];
  readonly #secrets: PathPatterns;
  readonly #restartRequired: PathPatterns;
  readonly #lastGoodPath: string | undefined;
  readonly #logger: Logger | undefined;
  readonly #followers = new Set<LatestQueue<DeepReadonly<T>>>();
  /** The configuration at startup, which is still in effect for paths that need a restart. */
  #first: DeepReadonly<T> | undefined;
  #current: DeepReadonly<T> | undefined;
  #revision = 0n;
  #origin: ConfigOrigin = { kind: "live" };
  #rejected: ConfigRejection | undefined;
  #isStarted = false;
  #isClosed = false;
  /** Serializes validation, so that states are applied in arrival order. */
  #work: Promise<void> = Promise.resolve();

  /** @internal Use {@link loadConfig}. */
  constructor(options: ConfigOptions<StandardSchema>) {
    super();
    this.#slots = options.sources.map((source) => ({
      source,
      state: undefined,
      lastError: undefined,
      applied: undefined,
    }));
    this.#secrets = new PathPatterns(options.secrets ?? []);
    this.#judge = new ConfigValidator(options.schema, this.#secrets);
    this.#restartRequired = new PathPatterns(options.restartRequired ?? []);
    this.#lastGoodPath = options.lastGood;
    this.#logger = options.logger;
  }

  /** The current configuration: the schema's output, deeply frozen. */
  get current(): DeepReadonly<T> {
    return this.#current as DeepReadonly<T>;
  }

  /** The store revision that `current` reflects; `0n` if no values came from the cluster. */
  get revision(): bigint {
    return this.#revision;
  }

  /** Where `current` comes from, and whether it still receives updates. */
  get origin(): ConfigOrigin {
    const failed = this.#slots.find(({ lastError }) => lastError !== undefined);
    if (failed === undefined || this.#origin.kind !== "live") return this.#origin;
    return { kind: "stale", source: failed.source.name, reason: failed.lastError };
  }

  /** The latest update if it was rejected; `undefined` once a later update is applied. */
  get rejected(): ConfigRejection | undefined {
    return this.#rejected;
  }

  /** Paths matching `restartRequired` whose values have changed since startup. */
  get pendingRestart(): readonly string[] {
    return this.#thatNeedRestart(differingPaths(this.#first, this.#current));
  }

  /** Milliseconds since all live sources were last connected; 0 while they are connected. */
  staleForMs(): number {
    return Math.max(0, ...this.#feeds.map((feed) => feed.staleForMs()));
  }

  /**
   * Yields the current configuration and then each new one. A slow reader skips to the latest. Ends on {@link close}.
   */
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
   * Returns a live view of part of the configuration, which emits `change` only when that part changes.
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

  /**
   * Reads the static sources (files and environment) again and validates them like any other update.
   *
   * @throws {ConfigError} `CONFIG_UNAVAILABLE` if a source cannot be read.
   */
  async reload(): Promise<void> {
    for (const slot of this.#slots) {
      if (slot.source.kind !== "static") continue;
      const state = await readStatic(slot.source);
      await this.#enqueue(() => this.#consider(slot, state));
    }
  }

  /** Stops watching for changes. `current` keeps its value. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#feeds.map((feed) => feed.close()));
    for (const follower of [...this.#followers]) follower.end();
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Returns the current configuration with secrets masked, for logging and display. */
  toJSON(): unknown {
    return maskSecrets(this.#current, this.#secrets);
  }

  /** Formats the configuration for `util.inspect`, with secrets redacted. */
  [inspect.custom](): unknown {
    return this.toJSON();
  }

  // --- startup ---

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
      // On timeout, continue with the sources that have responded.
      if (!(error instanceof WaitTimeoutError)) throw error;
    }
    const failure = await this.#enqueue(() => this.#begin(saved));
    if (failure === undefined) return;
    // No valid configuration yet. Without an explicit timeout, keep waiting for the cluster unless it failed
    // permanently.
    const isRejected = this.#slots.some(({ state, lastError }) => state === undefined && isPermanent(lastError));
    if (failure.code !== "CONFIG_UNAVAILABLE" || options.timeout !== undefined || isRejected) throw failure;
    this.#warn(`waiting for the cluster to load the configuration: ${failure.message}`);
    await this.#arrived(arrivals, { signal });
    const refusal = await this.#enqueue(() => this.#begin(saved));
    if (refusal !== undefined) throw refusal;
  }

  async #arrived(arrivals: Promise<unknown>, options: WaitOptions): Promise<void> {
    const deadline = new WaitDeadline("configuration", options);
    try {
      await keepProcessAlive(raceAbort(arrivals, deadline.signal));
    } finally {
      deadline.dispose();
    }
  }

  /**
   * Applies the initial state. If the sources are unusable, falls back to the last good state or, if there is none, to
   * the sources that have responded. Returns an error if no valid configuration results.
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
      const text = `${reason.message}; the last good configuration is also invalid: ${failure.message}`;
      return new ConfigError("CONFIG_INVALID", text, failure.issues, { cause: reason });
    }
    this.#origin = { kind: "lastGood", savedAt: saved.savedAt, reason };
    if (reason.code === "CONFIG_INVALID") this.#rejected = { revision: 0n, source: "", error: reason };
    this.#warn(`using the last good configuration, saved at ${saved.savedAt}: ${reason.message}`);
    this.#publish("last-good", this.#revision, []);
    return undefined;
  }

  /**
   * Starts without the sources that have not responded. A source with invalid values is never skipped, because it may
   * be meant to override the others.
   */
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
      const text = `${reason.message}; the remaining sources are not sufficient: ${failure.message}`;
      return new ConfigError("CONFIG_UNAVAILABLE", text, failure.issues, { cause: reason });
    }
    const missing = this.#slots.filter((_, index) => states[index] === undefined).map(({ source }) => source.name);
    this.#origin = { kind: "incomplete", missing, reason };
    this.#warn(`starting without the configuration from the cluster: ${reason.message}`);
    this.#publish("incomplete", this.#revision, []);
    return undefined;
  }

  async #readLastGood(): Promise<SavedConfig | undefined> {
    if (this.#lastGoodPath === undefined) return undefined;
    try {
      return await loadLastGood(this.#lastGoodPath);
    } catch (error) {
      // Treat an unreadable file as missing, but warn now rather than during the next outage.
      this.#warn(`failed to read the last good configuration: ${String(error)}`);
      return undefined;
    }
  }

  /**
   * Watches a live source. Resolves on its first state or on a permanent error; later states are validated as they
   * arrive.
   */
  #follow(slot: Slot, source: LiveSource): Promise<void> {
    return new Promise((resolve) => {
      const onState = async (state: SourceState): Promise<void> => {
        if (this.#isStarted) await this.#enqueue(() => this.#consider(slot, state));
        else slot.state = state;
        slot.lastError = undefined;
        resolve();
      };
      const onError = (error: unknown): void => {
        slot.lastError = error;
        // Do not keep waiting after a permanent error, such as permission denied.
        if (isPermanent(error)) resolve();
        safeEmit(() => this.emit("warning", error));
      };
      this.#feeds.push(source.watch({ onState, onError }));
    });
  }

  // --- validation ---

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
    // A running source's revision only decreases when its client has accepted another store (`onStoreReplaced:
    // "follow"`).
    if (state.revision < (slot.state?.revision ?? 0n)) slot.applied = undefined;
    slot.state = state;
    // Keep the startup state, if any, until every source has responded.
    if (this.#current === undefined || this.#slots.some((other) => other.state === undefined)) return;
    const failure = await this.#apply(
      this.#slots.map((other) => other.state),
      slot,
    );
    if (failure !== undefined) this.#reject(failure, slot.source.name, state.revision);
  }

  /** Validates the merged states and applies them. Returns the error if they are invalid. */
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
    if (previous !== undefined && differences.length > 0) this.#notify(next, previous, differences, cause);
    // Do not save a state that lacks the cluster's values.
    if (!states.includes(silence)) await this.#save(states);
    return undefined;
  }

  #reject(error: ConfigError, source: string, revision: bigint): void {
    this.#rejected = { revision, source, error };
    this.#warn(`rejected a configuration update, keeping the previous configuration: ${error.message}`);
    this.#publish(
      "rejected",
      revision,
      error.issues.map(({ path }) => path),
    );
    const rejection = this.#rejected;
    safeEmit(() => this.emit("rejected", rejection));
  }

  #notify(next: DeepReadonly<T>, previous: DeepReadonly<T>, paths: readonly Path[], cause: Slot | undefined): void {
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
    safeEmit(() => this.emit("change", next, previous, change));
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
      this.#warn(`failed to save the last good configuration: ${String(error)}`);
      safeEmit(() => this.emit("warning", error));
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
    const text = `failed to read ${source.name}: ${reasonOf(cause)}`;
    throw new ConfigError("CONFIG_UNAVAILABLE", text, [], { cause });
  }
}

/**
 * Loads a configuration and keeps it up to date.
 *
 * If the cluster does not respond in time or its values are invalid, the `lastGood` file is used until the cluster
 * delivers a valid state. Without that file, an unresponsive cluster is skipped if the other sources satisfy the
 * schema. Both fallbacks log a warning and are visible in {@link Config.origin}.
 *
 * @throws {ConfigError} `CONFIG_INVALID` if there is no valid configuration to start with. `CONFIG_UNAVAILABLE` if a
 *   source cannot be read, or if the cluster is needed and did not respond within `timeout`.
 *
 * @example
 * const config = await loadConfig({
 *   schema: z.object({ http: z.object({ port: z.number(), timeoutMs: z.number() }) }),
 *   sources: [
 *     defaults({ http: { port: 8080, timeoutMs: 1000 } }),
 *     env({ prefix: "APP_" }),
 *     cluster(client, { prefix: "config/app/" }),
 *   ],
 *   lastGood: "/var/lib/app/config.json",
 * });
 * config.on("change", (next) => console.log("timeout is now", next.http.timeoutMs));
 */
export async function loadConfig<S extends StandardSchema>(
  options: ConfigOptions<S>,
): Promise<Config<SchemaOutput<S>>> {
  checkOptions(
    options,
    ["schema", "sources", "lastGood", "secrets", "restartRequired", "logger", "signal", "timeout"],
    "loadConfig",
  );
  const config = new Config<SchemaOutput<S>>(options);
  try {
    await config.start(options);
  } catch (error) {
    await config.close();
    throw error;
  }
  return config;
}
