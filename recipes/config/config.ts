// Typed configuration with hot reload. `current` is always a complete state that passed the schema. Each update,
// including all keys of one transaction, is validated before it is applied. An invalid update is reported and the
// previous state is kept.

import { inspect } from "node:util";
import {
  type CallOptions,
  ClosedError,
  type Duration,
  type Logger,
  type QuorateError,
  type StandardSchema,
  StoreMismatchError,
  TimeoutError,
} from "../../sdk/index.ts";
import { raceAbort } from "../../sdk/internal/abort.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { keepAliveDuring } from "../../sdk/internal/clock.ts";
import { safeEmit } from "../../sdk/internal/safe-emit.ts";
import { adaptLogger, throttle, type Warn, warn } from "../../sdk/internal/warn.ts";
import { type ConfigDiagnostics, configChannel } from "../diagnostics.ts";
import { reasonOf } from "../errors.ts";
import { callSafely } from "../internal/callbacks.ts";
import { RunMonitor } from "../internal/run-monitor.ts";
import { cleanupTimeoutMs, isRetryable, systemTiming, type Timing, WaitDeadline } from "../internal/waiting.ts";
import { groupSources } from "./cluster-source.ts";
import { ConfigError, type ConfigFallback } from "./config-error.ts";
import type { ConfigChange, ConfigOptions, ConfigRejection } from "./config-options.ts";
import { ConfigSlice } from "./config-slice.ts";
import type { ConfigSourceState, LiveFeed, SourceImplementation, StaticConfigSource } from "./config-sources.ts";
import {
  type DeepReadonly,
  differenceAt,
  differingPaths,
  findPaths,
  freezeDeep,
  maskSecrets,
  type Path,
  PathPatterns,
  pathText,
  quotesAny,
  redactText,
  secretTextsOf,
  valueAt,
} from "./config-tree.ts";
import { ConfigValidator, type Slot } from "./config-validator.ts";
import { keepIfDeleted } from "./deleted-source.ts";
import { findSaved, loadLastGood, restoreState, type SavedConfig, saveLastGood } from "./last-good.ts";

/** How long to wait for the cluster at startup before falling back. */
const waitDefault: Duration = "5s";
/** How long the schema or `apply` may take before the first warning. */
const slowCallbackMs = 30_000;

const isPermanent = (lastError: unknown): boolean => lastError !== undefined && !isRetryable(lastError);

function ignoreTimeout(error: unknown): void {
  if (!(error instanceof TimeoutError)) throw error;
}

const clientClosedError = (): ClosedError =>
  new ClosedError("failed to watch the configuration: the client was closed");

/** Placeholder state of a source that has not responded. */
const silence: ConfigSourceState = { tree: {}, problems: [], revision: 0n };

/**
 * A live configuration, returned by {@link loadConfig}. Read `current` at the point of use instead of caching it: each
 * change replaces the whole object. The class is exported as an injection token for NestJS.
 */
export class Config<T>
  extends ContextEmitter<{
    /** An update was applied, and has changed at least one value. */
    change: [next: DeepReadonly<T>, previous: DeepReadonly<T>, change: ConfigChange];
    /** An update was rejected. `current` is unchanged. */
    rejected: [rejection: ConfigRejection];
    /**
     * The sources are valid again after `rejection`. Unlike `change`, it is also emitted if they have returned to the values
     * in `current`.
     */
    recovered: [rejection: ConfigRejection];
    /**
     * An update was rejected, a selector threw,
     * saving the `lastGood` file failed, a watch failed and is being retried, the keys of a source were deleted, a
     * release was rolled back, or the schema or `apply` has been running for 30 s (`RUN_OVERDUE`).
     */
    warning: [error: QuorateError];
    /** The state has changed. */
    state: [state: Config<T>["state"], previous: Config<T>["state"]];
    /** Updates have ended: after `close()`, or with an error if the clients of all live sources were closed. Emitted once. */
    close: [error: QuorateError | undefined];
  }>
  implements AsyncDisposable
{
  readonly #options: ConfigOptions<StandardSchema>;
  readonly #logger: Logger | undefined;
  readonly #validator: ConfigValidator<T>;
  readonly #slots: readonly Slot[];
  /** By the index of the first source that each feed serves. */
  readonly #feeds = new Map<number, LiveFeed>();
  /** The keys in `#feeds` of those whose client was closed. */
  readonly #endedFeeds = new Set<number>();
  readonly #secrets: PathPatterns;
  readonly #restartRequired: PathPatterns;
  /** The configuration at startup, which is still in effect for paths that need a restart. */
  #first: DeepReadonly<T> | undefined;
  #current: DeepReadonly<T> | undefined;
  #revision = 0n;
  #state: Config<T>["state"] = "live";
  #fallback: ConfigFallback | undefined;
  #rejection: ConfigRejection | undefined;
  #isClosed = false;
  #closing: Promise<void> | undefined;
  /** Aborted when `close` stops waiting for the schema or `apply`. */
  readonly #abandoning = new AbortController();
  /** Serializes validation, so that states are applied in arrival order. */
  #work: Promise<void> = Promise.resolve();
  /** Resolves once the sources have handled the latest outcome. */
  #outcomeHandled: Promise<unknown> = Promise.resolve();

  /** The class is exported for `instanceof` and dependency injection. To get an instance, use {@link loadConfig}. */
  constructor(...useLoadConfig: [never, ...never[]]);
  /** @internal */
  constructor(options: ConfigOptions<StandardSchema>, sources: readonly SourceImplementation[]);
  constructor(options: ConfigOptions<StandardSchema>, sources: readonly SourceImplementation[]) {
    super();
    // Every slice adds a listener.
    this.setMaxListeners(0);
    this.#options = options;
    const ofClient = sources
      .map((source) => (source.kind === "live" ? source.timing?.logger : undefined))
      .find(Boolean);
    this.#logger = (options.logger ? adaptLogger(options.logger) : ofClient)?.child?.({ part: "config" });
    this.#slots = sources.map((source) => ({ source }));
    this.#secrets = new PathPatterns(options.secrets ?? []);
    this.#validator = new ConfigValidator(options.schema, this.#secrets);
    this.#restartRequired = new PathPatterns(options.restartRequired ?? []);
  }

  /** The current configuration: the schema's output, deeply frozen. */
  get current(): DeepReadonly<T> {
    return this.#current as DeepReadonly<T>;
  }

  /** The store revision that `current` reflects; `0n` if no values came from the cluster. */
  get revision(): bigint {
    return this.#revision;
  }

  /**
   * The version in `current` of each {@link releaseSource} source, by name; 0 if nothing has been published.
   *
   * @experimental
   */
  get releases(): { readonly [name: string]: number } {
    const releases = this.#slots.flatMap(({ inEffect }) => inEffect?.release ?? []);
    return Object.fromEntries(releases.map(({ name, version }) => [name, version]));
  }

  /**
   * - `live`: `current` comes from the sources and follows them. A lost connection only increases {@link staleForMs}, so
   *   use that in a health check.
   * - `fallback`: the sources have not been usable since startup; see {@link fallback}.
   * - `retrying`: a watch has failed, for example because the cluster was replaced or a permission was revoked. It is retried,
   *   and `warning` reports the errors.
   * - `closed`: `current` no longer changes.
   */
  get state(): "live" | "fallback" | "retrying" | "closed" {
    return this.#state;
  }

  /** What `current` was built from instead of the sources; `undefined` once they have delivered valid values. */
  get fallback(): ConfigFallback | undefined {
    return this.#fallback;
  }

  get #isFromCluster(): boolean {
    return this.#fallback?.kind !== "lastGood" && this.#fallback?.kind !== "incomplete";
  }

  /** The latest update if it was rejected; `undefined` once a later update is applied. */
  get rejection(): ConfigRejection | undefined {
    return this.#rejection;
  }

  /** Paths matching `restartRequired` whose values have changed since startup. */
  get pendingRestart(): readonly string[] {
    const changed = differingPaths(this.#first, this.#current);
    return changed.filter((path) => this.#restartRequired.touches(path)).map(pathText);
  }

  /** Milliseconds since every update of the live sources was last known to be applied or rejected; 0 while that holds. */
  staleForMs(): number {
    return Math.max(0, ...[...this.#feeds.values()].map((feed) => feed.staleForMs()));
  }

  /**
   * Returns a live view of part of the configuration, which emits `change` only when that part changes.
   * If `selector` throws on an update, the slice keeps its value and the configuration emits `warning`.
   *
   * @throws The error of `selector` on the current configuration.
   *
   * @example
   * const timeout = config.select((c) => c.http.timeoutMs);
   * timeout.on("change", (next) => server.setTimeout(next));
   */
  select<Part>(selector: (values: DeepReadonly<T>) => Part): ConfigSlice<Part> {
    const selection = new ConfigSlice(selector(this.current), () => this.off("change", onChange));
    const warn = throttle(this.#timing.clock, this.#warn);
    const onError = (error: unknown): void => {
      const text = `failed to select a part of the configuration: ${this.#redact(reasonOf(error))}; the slice keeps its value`;
      // The error may contain a secret, so only its redacted stack is kept, which identifies the selector.
      warn(text, Object.assign(new Error(text), { stack: this.#redact(String((error as Error)?.stack ?? "")) }));
    };
    const onChange = (next: DeepReadonly<T>): void => {
      const part = callSafely(() => selector(next), onError);
      if (part !== undefined) selection.offer(part.value);
    };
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
      await this.#enqueue(() => this.#consider(new Map([[slot, state]])));
    }
  }

  /** Stops watching for changes, and waits up to 3 s for a pending `apply`. `current` keeps its value. Idempotent. */
  close(): Promise<void> {
    return this.#close(undefined);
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

  // --- lifecycle ---

  #close(error: QuorateError | undefined): Promise<void> {
    this.#isClosed = true;
    this.#closing ??= this.#closeFeeds(error);
    // After `#closing` is set, because a listener may call `close`.
    this.#updateState();
    return this.#closing;
  }

  async #closeFeeds(error: QuorateError | undefined): Promise<void> {
    // The feeds wait for the update in progress, whose callback may hang or may itself be waiting for `close`.
    const abandon = (): void =>
      this.#abandoning.abort(new ClosedError("failed to apply the configuration: it was closed"));
    const timer = this.#timing.clock.setTimer(cleanupTimeoutMs, abandon, { ref: true });
    try {
      await Promise.all([...this.#feeds.values()].map((feed) => feed.close()));
    } finally {
      timer.cancel();
    }
    safeEmit(() => this.emit("close", error));
  }

  #closeIfFeedsEnded(): void {
    // A configuration that is still starting may yet fall back.
    if (this.#current === undefined || this.#feeds.size === 0 || this.#endedFeeds.size < this.#feeds.size) return;
    void this.#close(clientClosedError());
  }

  #updateState(): void {
    const [state, previous] = [this.#deriveState(), this.#state];
    if (state === previous) return;
    this.#state = state;
    safeEmit(() => this.emit("state", state, previous));
  }

  #deriveState(): Config<T>["state"] {
    if (this.#isClosed) return "closed";
    if (this.#isFromCluster && this.#slots.some(({ lastError }) => lastError !== undefined)) return "retrying";
    return this.#fallback === undefined ? "live" : "fallback";
  }

  // --- startup ---

  /** @internal */
  async start(options: Pick<ConfigOptions<StandardSchema>, "timeout" | "signal">): Promise<void> {
    const saved = await this.#readLastGood();
    for (const slot of this.#slots) {
      if (slot.source.kind === "static") slot.state = await readStatic(slot.source);
      else if (saved !== undefined) {
        const entry = findSaved(saved, slot.source);
        slot.applied = entry;
        slot.saved = entry && (await restoreState(entry, slot.source));
      }
    }
    const arrivals = this.#watch();
    const timeout = options.timeout ?? waitDefault;
    const { signal } = options;
    // On timeout, continue with the sources that have responded.
    await this.#waitFor(arrivals, { timeout, signal }).catch(ignoreTimeout);
    // The timeout limits only the wait for the cluster, because a fallback has to be applied after it.
    const begin = () =>
      raceAbort(
        this.#enqueue(() => this.#begin(saved)),
        signal,
      );
    let failure = await begin();
    // No valid configuration yet. Without an explicit timeout, keep waiting for the cluster unless it failed
    // permanently.
    const isRejected = this.#slots.some(({ state, lastError }) => state === undefined && isPermanent(lastError));
    if (failure?.code === "CONFIG_UNAVAILABLE" && options.timeout === undefined && !isRejected) {
      this.#warn(`waiting for the cluster to load the configuration: ${failure.message}`);
      await this.#waitFor(arrivals, { signal });
      failure = await begin();
    }
    if (failure !== undefined) throw failure;
    this.#closeIfFeedsEnded();
    this.#updateState();
    if (this.#isFromCluster) await this.#waitFor(this.#outcomeHandled, { timeout, signal }).catch(ignoreTimeout);
  }

  get #timing(): Timing {
    return this.#slots.map(({ source }) => source).find((source) => source.kind === "live")?.timing ?? systemTiming;
  }

  async #waitFor(work: Promise<unknown>, options: CallOptions): Promise<void> {
    using deadline = new WaitDeadline(this.#timing, "configuration", options);
    await keepAliveDuring(raceAbort(work, deadline.signal));
  }

  /**
   * Applies the initial state. If the sources are unusable, falls back to their candidates, to the last good state or,
   * if there is none, to the sources that have responded. Returns an error if no valid configuration results.
   */
  async #begin(saved: SavedConfig | undefined): Promise<ConfigError | undefined> {
    const reason = await this.#applyLatest(undefined);
    if (reason === undefined) return undefined;
    if (this.#current !== undefined) {
      // A state was rejected, and its fallback has been applied instead.
      this.#reject(reason, this.#slots.find(({ state }) => state?.fallback !== undefined)!);
      return undefined;
    }
    if (reason.code === "CONFIG_INVALID" && (await this.#beginWithCandidate(reason))) return undefined;
    // A file that has none of the sources was written for another configuration, such as that of another namespace.
    const isOwn = saved && this.#slots.some((slot) => slot.saved !== undefined);
    const failure = await (isOwn ? this.#beginWithLastGood(saved, reason) : this.#beginIncomplete(reason));
    if (failure === undefined) this.#tellSources(reason);
    return failure;
  }

  /** Applies the first valid candidate of any source, together with the latest states of the others. */
  async #beginWithCandidate(reason: ConfigError): Promise<boolean> {
    for (const slot of this.#slots) {
      for await (const candidate of slot.state?.startupCandidates?.(this.#options.signal) ?? []) {
        if (this.#options.signal?.aborted) return false;
        const states = this.#slots.map((other) => (other === slot ? candidate : other.state));
        if ((await this.#apply(states, undefined)) !== undefined) continue;
        const { fallback, warning } = candidate.onApplied(reason, this.#secrets);
        this.#fallback = fallback;
        this.#rejection = { revision: candidate.revision, source: slot.source.name, error: reason };
        this.#warn(warning);
        this.#tellSources(reason);
        return true;
      }
    }
    return false;
  }

  async #beginWithLastGood(saved: SavedConfig, reason: ConfigError): Promise<ConfigError | undefined> {
    const states = this.#slots.map((slot) => (slot.source.kind === "static" ? slot.state : (slot.saved ?? silence)));
    const failure = await this.#apply(states, undefined, { isRestored: true });
    if (failure !== undefined) {
      const text = `${reason.message}; the last good configuration is also invalid: ${failure.message}`;
      return new ConfigError("CONFIG_INVALID", text, failure.issues, { cause: reason });
    }
    this.#fallback = { kind: "lastGood", savedAt: new Date(saved.savedAt), error: reason };
    if (reason.code === "CONFIG_INVALID") this.#rejection = { revision: 0n, source: "", error: reason };
    this.#warn(`using the last good configuration, saved at ${saved.savedAt}: ${reason.message}`, reason);
    this.#publish("last-good", this.#revision, []);
    return undefined;
  }

  /**
   * Starts without the sources that have not responded. A source with invalid values is never skipped, because it may
   * be meant to override the others.
   */
  async #beginIncomplete(reason: ConfigError): Promise<ConfigError | undefined> {
    if (reason.code !== "CONFIG_UNAVAILABLE") return reason;
    const states = this.#slots.map(({ state }) => state ?? silence);
    const failure = await this.#apply(states, undefined);
    if (failure !== undefined) {
      const text = `${reason.message}; the remaining sources are not sufficient: ${failure.message}`;
      return new ConfigError("CONFIG_UNAVAILABLE", text, failure.issues, {
        cause: reason,
        retryable: reason.retryable,
      });
    }
    const missing = this.#slots.filter(({ state }) => state === undefined).map(({ source }) => source.name);
    this.#fallback = { kind: "incomplete", missing, error: reason };
    this.#warn(`starting without the configuration from the cluster: ${reason.message}`);
    this.#publish("incomplete", this.#revision, []);
    return undefined;
  }

  async #readLastGood(): Promise<SavedConfig | undefined> {
    if (this.#options.lastGood === undefined) return undefined;
    try {
      return await loadLastGood(this.#options.lastGood);
    } catch (error) {
      // Treat an unreadable file as missing, but warn now rather than during the next outage.
      this.#warn(`failed to read the last good configuration: ${String(error)}`);
      return undefined;
    }
  }

  /**
   * Watches the live sources, and resolves once each has delivered a state; later states are validated as they arrive.
   * Rejects on a permanent error: unlike an outage, wrong credentials do not pass, so no fallback may hide them.
   */
  #watch(): Promise<unknown> {
    const arrivals = groupSources(this.#slots.map(({ source }) => source)).map(({ indexes, watch }) => {
      const slots = indexes.map((index) => this.#slots[index]!);
      const names = slots.map(({ source }) => source.name).join(", ");
      return new Promise<void>((resolve, reject) => {
        const onStates = async (states: readonly ConfigSourceState[]): Promise<void> => {
          try {
            await this.#enqueue(() => this.#consider(new Map(slots.map((slot, at) => [slot, states[at]!]))));
          } catch (error) {
            if (!this.#abandoning.signal.aborted) throw error;
            this.#warn("closed the configuration although its schema or `apply` callback is still running");
          }
          for (const slot of slots) slot.lastError = undefined;
          this.#updateState();
          resolve();
        };
        const onError = (cause: unknown): void => {
          const text = `failed to read ${names}: ${reasonOf(cause)}`;
          for (const slot of slots) slot.lastError = cause;
          if (cause instanceof StoreMismatchError) resolve();
          else if (isPermanent(cause)) reject(new ConfigError("CONFIG_UNAVAILABLE", text, [], { cause }));
          this.#updateState();
        };
        const onEnd = (): void => {
          for (const slot of slots) slot.lastError = clientClosedError();
          this.#endedFeeds.add(indexes[0]!);
          this.#closeIfFeedsEnded();
          this.#updateState();
        };
        // Until there is a configuration, `loadConfig` reports the failure.
        const warn: Warn = (message, cause) => this.#current === undefined || this.#warn(message, cause);
        this.#feeds.set(indexes[0]!, watch({ onStates, onError, onEnd, action: `read ${names}`, warn }));
      });
    });
    return Promise.all(arrivals);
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

  async #consider(updates: ReadonlyMap<Slot, ConfigSourceState>): Promise<void> {
    if (this.#isClosed) return;
    const slots = [...updates.keys()];
    const isChanged = (slot: Slot): boolean => differingPaths(slot.state?.tree, updates.get(slot)?.tree).length > 0;
    // Sources that are read together all get a new state, so the update is attributed to the first that has changed.
    const cause = slots.length === 1 ? slots[0]! : (slots.find(isChanged) ?? slots[0]!);
    for (const [slot, state] of updates) {
      // A running source's revision only decreases when its client has accepted another store (`storeReplacedPolicy:
      // "follow"`).
      if (state.revision < (slot.state?.revision ?? 0n)) slot.applied = undefined;
      const previous = slot.state;
      slot.state = keepIfDeleted(slot, state);
      const { warning } = slot.state;
      if (warning !== undefined && warning !== previous?.warning) this.#warn(warning);
    }
    // Keep the startup state, if any, until every source has responded.
    if (this.#current === undefined || this.#slots.some((other) => other.state === undefined)) return;
    const rejection = this.#rejection;
    const failure = await this.#applyLatest(cause);
    if (failure !== undefined) this.#reject(failure, cause);
    else if (rejection !== undefined) {
      this.#logger?.info({ revision: String(this.#revision) }, "configuration is valid again");
      this.#publish("recovered", this.#revision, []);
      safeEmit(() => this.emit("recovered", rejection));
    }
  }

  /** Applies the latest states, or returns why they are invalid. Their fallbacks are then tried together. */
  async #applyLatest(cause: Slot | undefined): Promise<ConfigError | undefined> {
    const states = this.#slots.map(({ state }) => state);
    const failure = await this.#apply(states, cause);
    if (failure !== undefined && states.some((state) => state?.fallback !== undefined)) {
      const fallbacks = states.map((state) => state?.fallback ?? state);
      await this.#apply(fallbacks, cause);
    }
    this.#tellSources(failure);
    return failure;
  }

  #tellSources(error: ConfigError | undefined): void {
    // `apply` may have failed only because the process is shutting down, which says nothing about the state.
    if (this.#isClosed || this.#slots.some(({ state }) => state === undefined)) return;
    const { schema, secrets = [] } = this.#options;
    const trees = this.#slots.map(({ state }) => this.#validator.treeOf(state!));
    const redact = (text: string): string => this.#redact(text);
    const warn = this.#warn;
    const handled = [...this.#feeds].map(([at, feed]) => {
      const { state, inEffect: applied } = this.#slots[at]!;
      const [below, above] = [trees.slice(0, at), trees.slice(at + 1)];
      return feed.onOutcome?.({ latest: state!, applied, error, schema, secrets, below, above, redact, warn });
    });
    this.#outcomeHandled = Promise.all(handled);
  }

  /** A message may quote a secret of the latest state or of the one in effect, before or after the schema's changes. */
  #redact(text: string, ...more: readonly unknown[]): string {
    const trees = this.#slots
      .flatMap(({ state, inEffect }) => [state, inEffect])
      .map((state) => state && this.#validator.treeOf(state));
    return redactText(text, [...trees, this.#current, ...more], this.#secrets);
  }

  /** A schema can move a secret to another path, or build a connection string from it. */
  #followSecrets(states: readonly (ConfigSourceState | undefined)[], output: unknown): void {
    const texts = states.flatMap((state) => secretTextsOf(state && this.#validator.treeOf(state), this.#secrets));
    const isMoved = (value: unknown, path: Path): boolean =>
      quotesAny(value, texts) &&
      states.every((state) => valueAt(state && this.#validator.treeOf(state), path) !== value);
    if (texts.length > 0) for (const path of findPaths(output, isMoved)) this.#secrets.add(path);
  }

  /** Validates the merged states and applies them. Returns the error if they are invalid. */
  async #apply(
    states: readonly (ConfigSourceState | undefined)[],
    cause: Slot | undefined,
    { isRestored = false } = {},
  ): Promise<ConfigError | undefined> {
    for (const state of states) for (const path of state?.secrets ?? []) this.#secrets.add(path);
    const outcome = await this.#monitor("the schema", () => this.#validator.validate(this.#slots, states));
    if (outcome instanceof ConfigError) return outcome;
    const previous = this.#current;
    const next = freezeDeep(outcome.value);
    this.#followSecrets(states, next);
    const differences = previous === undefined ? [] : differingPaths(previous, next);
    try {
      if (previous === undefined || differences.length > 0)
        await this.#monitor("the `apply` callback", () => this.#options.apply?.(next));
    } catch (error) {
      this.#abandoning.signal.throwIfAborted();
      // The error is not kept as the cause, because its message may contain a secret.
      const trees = states.map((state) => state && this.#validator.treeOf(state));
      return ConfigError.of([{ path: "", message: this.#redact(reasonOf(error), next, ...trees) }]);
    }
    this.#current = next;
    this.#first ??= next;
    this.#rejection = undefined;
    this.#fallback = undefined;
    this.#recordApplied(states, isRestored);
    this.#updateState();
    if (previous !== undefined && differences.length > 0) this.#notify(next, previous, differences, cause);
    // Do not save a state that lacks the cluster's values.
    if (!isRestored && !states.includes(silence)) await this.#save(states);
    return undefined;
  }

  /** Warns while a callback of the application does not settle. Abandoning it before `close` would let two calls overlap. */
  async #monitor<R>(callback: string, run: () => R | Promise<R>): Promise<R> {
    using _monitor = new RunMonitor({
      clock: this.#timing.clock,
      kind: "config",
      name: this.#slots.at(-1)?.source.name ?? "",
      subject: `${callback} of the configuration`,
      timeoutMs: Number.POSITIVE_INFINITY,
      slowMs: slowCallbackMs,
      remedy: "All later updates wait for it, so give it a time limit",
      warn: this.#warn,
    });
    return await raceAbort(Promise.resolve(run()), this.#abandoning.signal);
  }

  /** Records which state of each source `current` was built from. */
  #recordApplied(states: readonly (ConfigSourceState | undefined)[], isRestored: boolean): void {
    this.#revision = 0n;
    for (const [index, slot] of this.#slots.entries()) {
      slot.inEffect = states[index];
      const revision = slot.inEffect?.revision ?? 0n;
      if (revision > this.#revision) this.#revision = revision;
      // A restored revision belongs to the cluster that it was saved from, which may not be this one.
      if (isRestored) continue;
      const { source, applied } = slot;
      const clusterId = source.kind === "live" ? (source.clusterId() ?? applied?.clusterId ?? 0n) : 0n;
      slot.applied = { name: source.name, clusterId, revision };
    }
  }

  #reject(error: ConfigError, { source, state }: Slot): void {
    const revision = state?.revision ?? 0n;
    this.#rejection = { revision, source: source.name, error };
    this.#warn(`rejected a configuration update, keeping the previous configuration: ${error.message}`, error);
    this.#publish(
      "rejected",
      revision,
      error.issues.map(({ path }) => path),
    );
    const rejection = this.#rejection;
    safeEmit(() => this.emit("rejected", rejection));
  }

  #notify(next: DeepReadonly<T>, previous: DeepReadonly<T>, paths: readonly Path[], cause: Slot | undefined): void {
    const differences = paths.map((path) => differenceAt(path, previous, next, this.#secrets));
    const changed = paths.map(pathText);
    const revision = cause?.state?.revision ?? 0n;
    this.#logger?.info({ paths: changed, revision: String(revision) }, "configuration changed");
    this.#publish("applied", revision, changed);
    const change: ConfigChange = { revision, source: cause?.source.name ?? "", differences };
    safeEmit(() => this.emit("change", next, previous, change));
  }

  async #save(states: readonly (ConfigSourceState | undefined)[]): Promise<void> {
    if (this.#options.lastGood === undefined) return;
    const sources = this.#slots.flatMap(({ source, applied }, index) => {
      // A state with a fallback is not saved: it may have been withdrawn by the time the file is used.
      const state = states[index]?.fallback ?? states[index];
      if (source.kind !== "live" || applied === undefined || state === undefined) return [];
      const { cached, tree, texts, isKept } = state;
      return [{ ...applied, namespace: source.namespace, tree: cached ?? tree, texts, isKept }];
    });
    try {
      await saveLastGood(this.#options.lastGood, sources);
    } catch (error) {
      this.#warn(`failed to save the last good configuration: ${String(error)}`, error);
    }
  }

  readonly #warn: Warn = (message, cause = new ConfigError("CONFIG_UNAVAILABLE", message, [])) =>
    warn({ logger: this.#logger, emitter: this }, "QuorateConfigWarning", message, cause);

  #publish(event: ConfigDiagnostics["event"], revision: bigint, paths: readonly string[]): void {
    if (configChannel.hasSubscribers) configChannel.publish({ event, revision, paths });
  }
}

async function readStatic(source: StaticConfigSource): Promise<ConfigSourceState> {
  try {
    return await source.read();
  } catch (cause) {
    const text = `failed to read ${source.name}: ${reasonOf(cause)}`;
    throw new ConfigError("CONFIG_UNAVAILABLE", text, [], { cause });
  }
}
