// Typed configuration with hot reload. One loop takes the newest state of all sources, validates it and applies it. It
// may skip states, but never splits a transaction or a reload. `current` is always a complete state that has passed.

import { inspect } from "node:util";
import { raceAbort } from "../../lib/async/abort.ts";
import { bindContext } from "../../lib/async/bind-context.ts";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import { type Backoff, backoffMs } from "../../lib/time/backoff.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { yieldIfBusy } from "../../lib/time/time-slice.ts";
import { isPromiseLike } from "../../sdk/for-recipes.ts";
import {
  type CallOptions,
  ClosedError,
  type Duration,
  type Logger,
  type QuorateError,
  type StandardSchema,
  TimeoutError,
} from "../../sdk/index.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { adaptLogger, throttle, type Warn, warn } from "../../sdk/internal/warn.ts";
import { type ConfigDiagnostics, configChannel } from "../diagnostics.ts";
import { reasonOf } from "../errors.ts";
import { callSafely } from "../internal/callbacks.ts";
import { RunMonitor } from "../internal/run-monitor.ts";
import { cleanupTimeoutMs, systemTiming, type Timing, WaitDeadline } from "../internal/waiting.ts";
import { applyFailure } from "./apply-failure.ts";
import { ConfigError, type ConfigFallback } from "./config-error.ts";
import type { ConfigChange, ConfigOptions, ConfigRejection } from "./config-options.ts";
import type { ConfigProblem } from "./config-problem.ts";
import { ConfigSlice } from "./config-slice.ts";
import type { Slot, SourceImplementation } from "./config-sources.ts";
import {
  type ConfigTree,
  type DeepReadonly,
  differenceAt,
  findPaths,
  maskSecrets,
  maskTexts,
  type Path,
  PathPatterns,
  pathText,
  quotesAny,
  secretTextsOf,
  valueAt,
} from "./config-tree.ts";
import { ConfigValidator } from "./config-validator.ts";
import { PassPacer } from "./pass-pacer.ts";
import { changedPaths, copySettings, freezeSettings, isSamePart } from "./settings.ts";
import { SourceSet, type States, type Substitute } from "./source-set.ts";

/** How long to wait for the cluster at startup before falling back. */
const waitDefault: Duration = "5s";
/** How long the schema or `apply` may take before the first warning. */
const slowCallbackMs = 30_000;

function ignoreTimeout(error: unknown): void {
  if (!(error instanceof TimeoutError)) throw error;
}

const invalid = (message: string): ConfigError => ConfigError.of([{ path: "", message }]);

const originOf = (slot: Slot | undefined) => ({
  revision: slot?.state?.revision ?? 0n,
  source: slot?.source.name ?? "",
});

/** The outcome of a pass that has not applied the newest states. */
interface Divergence {
  readonly error: ConfigError;
  /** `error`, together with the reason why the substitutes have failed too. */
  explained: ConfigError;
  /** What was applied instead. */
  substitute?: Substitute;
}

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
     * An update was rejected, a selector threw, saving the `lastGood` file failed, a watch failed and is being retried,
     * a release was withdrawn, the schema does not read a key, or the schema or `apply` has been
     * running for 30 s (`RUN_OVERDUE`).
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
  readonly #timing: Timing;
  readonly #applyBackoff: Backoff;
  readonly #pacer: PassPacer;
  readonly #sources: SourceSet;
  readonly #secrets: PathPatterns;
  readonly #restartRequired: PathPatterns;
  /** The configuration at startup, which is still in effect for paths that need a restart. */
  #first: DeepReadonly<T> | undefined;
  /** The settings that `apply` last accepted. They are frozen, and the application gets copies. */
  #accepted: DeepReadonly<T> | undefined;
  #current: DeepReadonly<T> | undefined;
  #state: Config<T>["state"] = "live";
  #fallback: ConfigFallback | undefined;
  #rejection: ConfigRejection | undefined;
  /** Describes the last failure of the newest states. It is only meaningful while there is a `#rejection`. */
  #failure: ConfigProblem | undefined;
  readonly #settledListeners: (() => void)[] = [];
  #isClosed = false;
  #closing: Promise<void> | undefined;
  /** Aborted when `close` stops waiting for the schema or `apply`. */
  readonly #abandoning = new AbortController();
  /** Serializes the passes of the loop. */
  #work: Promise<unknown> = Promise.resolve();
  /** The pass that has not started yet. It serves every update until then. */
  #nextPass: Promise<void> | undefined;
  /** Delays the next pass while the pacer asks for a pause. */
  #delayTimer: Timer | undefined;
  /** Set while `apply` has failed for the newest state. */
  #retry: { readonly attempt: number; readonly cause: Slot | undefined; readonly timer: Timer } | undefined;
  #schemaWarnings: readonly string[] = [];
  /** Resolves once the sources have handled the latest outcome. */
  #outcomeHandled: Promise<unknown> = Promise.resolve();

  /** The class is exported for `instanceof` and dependency injection. To get an instance, use {@link loadConfig}. */
  constructor(...useLoadConfig: [never, ...never[]]);
  /** @internal */
  constructor(options: ConfigOptions<StandardSchema>, sources: readonly SourceImplementation[], applyBackoff: Backoff);
  constructor(options: ConfigOptions<StandardSchema>, sources: readonly SourceImplementation[], applyBackoff: Backoff) {
    super();
    // Every slice adds a listener.
    this.setMaxListeners(0);
    this.#options = options;
    this.#applyBackoff = applyBackoff;
    const clients = sources.flatMap((source) => (source.kind === "live" && source.timing) || []);
    this.#timing = clients[0] ?? systemTiming;
    const logger = options.logger ? adaptLogger(options.logger) : clients.find(({ logger }) => logger)?.logger;
    this.#logger = logger?.child?.({ part: "config" });
    this.#pacer = new PassPacer(this.#timing.clock);
    this.#sources = new SourceSet(sources, options.lastGood, {
      pacer: this.#pacer,
      onUpdate: () => {
        const { delayMs } = this.#pacer;
        if (delayMs === 0) void this.#requestPass();
        else this.#delayTimer ??= this.#timing.clock.setTimer(delayMs, () => void this.#requestPass());
      },
      onFailure: () => this.#updateState(),
      warn: this.#warn,
    });
    this.#secrets = new PathPatterns(options.secrets ?? []);
    this.#validator = new ConfigValidator(options.schema, this.#secrets);
    this.#restartRequired = new PathPatterns(options.restartRequired ?? []);
  }

  /** The current configuration: a copy of the schema's output. It is not frozen, because drivers change their options. */
  get current(): DeepReadonly<T> {
    return this.#current as DeepReadonly<T>;
  }

  /** The store revision that `current` reflects; `0n` if no values came from the cluster. */
  get revision(): bigint {
    return this.#sources.revision;
  }

  /** @internal The states that `current` was built from. */
  get statesInEffect(): States {
    return this.#sources.slots.map(({ inEffect }) => inEffect);
  }

  /**
   * - `live`: `current` comes from the sources and follows them. A lost connection only increases {@link staleForMs}, so
   *   use that in a health check.
   * - `fallback`: the sources have not been usable since startup; see {@link fallback}.
   * - `retrying`: `apply` has failed for the newest state (see {@link rejection}), or a watch has failed, for example
   *   because the cluster was replaced or a permission was revoked. It is retried, and `warning` reports the errors.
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
    return this.#fallback === undefined || this.#fallback.kind === "earlierRelease";
  }

  /** The latest update if it was rejected; `undefined` once it or a later update is applied. */
  get rejection(): ConfigRejection | undefined {
    return this.#rejection;
  }

  /** @internal Why `current` does not follow the sources. Unlike `rejection` and `fallback`, it is safe to publish. */
  get problem(): ConfigProblem | undefined {
    if (this.#isClosed) return undefined;
    if (this.#rejection !== undefined) return this.#failure;
    if (this.#fallback === undefined) return undefined;
    const silent = this.#sources.slots.filter(({ state }) => state === undefined);
    return { code: "unavailable", settings: silent.map(({ source }) => ({ source: source.name, path: "" })) };
  }

  /** @internal Calls `listener` whenever {@link problem} may have changed. A retry of `apply` emits no event. */
  onSettled(listener: () => void): void {
    this.#settledListeners.push(listener);
  }

  /** Paths matching `restartRequired` whose values have changed since startup. */
  get pendingRestart(): readonly string[] {
    const changed = changedPaths(this.#first, this.#accepted);
    return changed.filter((path) => this.#restartRequired.touches(path)).map(pathText);
  }

  /** Milliseconds since every update of the live sources was last known to be applied or rejected; 0 while that holds. */
  staleForMs(): number {
    return this.#sources.staleForMs();
  }

  /**
   * Returns a live view of part of the configuration, which emits `change` only when that part changes.
   * `selector` must have no side effects. If it throws on an update, the slice keeps its value and the
   * configuration emits `warning`.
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
    const partOf = (values: DeepReadonly<T>) => callSafely(() => selector(values), onError);
    // The comparison uses the private settings, which the application cannot have changed.
    let selected = partOf(this.#accepted!)?.value;
    const update = (): void => {
      const next = partOf(this.#accepted!);
      if (next === undefined || isSamePart(selected, next.value)) return;
      selected = next.value;
      const part = partOf(this.current);
      if (part !== undefined) selection.update(part.value);
    };
    const onChange = (): unknown => callSafely(update, onError);
    this.on("change", onChange);
    return selection;
  }

  /**
   * Reads the static sources (files and environment) again as one update, and resolves once it is applied or
   * rejected; see {@link rejection}.
   *
   * @throws {ConfigError} `CONFIG_UNAVAILABLE` if a source cannot be read. Nothing changes then.
   */
  async reload(): Promise<void> {
    await this.#sources.readStatic();
    await this.#requestPass();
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
    return maskSecrets(this.#accepted, this.#secrets);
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
    this.#cancelTimers();
    // The callback of the pass in progress may hang or may itself be waiting for `close`.
    const abandon = (): void =>
      this.#abandoning.abort(new ClosedError("failed to apply the configuration: it was closed"));
    // A failed startup does not wait, because its caller has given up.
    if (this.#accepted === undefined) abandon();
    const timer = this.#timing.clock.setTimer(cleanupTimeoutMs, abandon, { ref: true });
    try {
      await Promise.all([this.#sources.close(), this.#work]);
    } finally {
      timer.cancel();
    }
    safeEmit(() => this.emit("close", error));
  }

  #cancelTimers(): void {
    this.#retry?.timer.cancel();
    this.#delayTimer?.cancel();
    this.#delayTimer = undefined;
  }

  #updateState(): void {
    // A configuration that is still starting may yet fall back.
    const { closedError } = this.#sources;
    if (closedError !== undefined && this.#accepted !== undefined && !this.#isClosed) void this.#close(closedError);
    const state = this.#deriveState();
    const previous = this.#state;
    if (state === previous) return;
    this.#state = state;
    safeEmit(() => this.emit("state", state, previous));
  }

  #deriveState(): Config<T>["state"] {
    if (this.#isClosed) return "closed";
    const hasFailedWatch = this.#isFromCluster && this.#sources.slots.some(({ lastError }) => lastError !== undefined);
    if (hasFailedWatch || this.#retry !== undefined) return "retrying";
    return this.#fallback === undefined ? "live" : "fallback";
  }

  // --- startup ---

  /** @internal */
  async start(options: Pick<ConfigOptions<StandardSchema>, "timeout" | "signal">): Promise<void> {
    await this.#sources.readLastGood();
    await this.#sources.readStatic();
    const arrivals = this.#sources.watch();
    const starting = new AbortController();
    using _stopReading = { [Symbol.dispose]: () => starting.abort() };
    const usable = Promise.race([arrivals, this.#sources.readSurvivors(starting.signal)]);
    const timeout = options.timeout ?? waitDefault;
    const { signal } = options;
    // On timeout, continue with the sources that have responded.
    await this.#waitFor(usable, { timeout, signal }).catch(ignoreTimeout);
    // The search for a leader starts only with the connection, so it may end later.
    if (options.timeout === undefined && this.#sources.expectsSurvivors)
      await this.#waitFor(usable, { timeout, signal }).catch(ignoreTimeout);
    // The timeout limits only the wait for the cluster, because a fallback has to be applied after it.
    const begin = () =>
      raceAbort(
        this.#enqueue(() => this.#begin()),
        signal,
      );
    let failure = await begin();
    // No valid configuration yet. Without an explicit timeout, keep waiting for the cluster unless it failed
    // permanently.
    for (const awaited of [usable, arrivals]) {
      if (failure?.code !== "CONFIG_UNAVAILABLE" || options.timeout !== undefined || this.#sources.isBlocked) break;
      if (awaited === usable) this.#warn(`waiting for the cluster to load the configuration: ${failure.message}`);
      await this.#waitFor(awaited, { signal });
      failure = await begin();
    }
    if (failure !== undefined) throw failure;
    // The first pass also loads and compiles code, which says nothing about the next.
    this.#pacer.reset();
    this.#updateState();
    if (this.#isFromCluster) await this.#waitFor(this.#outcomeHandled, { timeout, signal }).catch(ignoreTimeout);
  }

  async #waitFor(work: Promise<unknown>, options: CallOptions): Promise<void> {
    using deadline = new WaitDeadline(this.#timing, "configuration", options);
    await keepAliveDuring(raceAbort(work, deadline.signal));
  }

  /** Applies the initial state or a substitute. Returns an error if no valid configuration results. */
  async #begin(): Promise<ConfigError | undefined> {
    await this.#sources.takeUpdates();
    const outcome = await this.#converge(undefined, 1);
    this.#report(outcome?.error);
    if (outcome === undefined || this.#accepted === undefined) return outcome?.explained;
    const { error, substitute } = outcome;
    this.#fallback = substitute?.onApplied?.(this.#secrets);
    if (this.#fallback === undefined) this.#reject(error, substitute?.slot);
    else if (error.code !== "CONFIG_UNAVAILABLE") this.#rejection = { ...originOf(substitute?.slot), error };
    return undefined;
  }

  // --- the loop ---

  #enqueue<R>(work: () => Promise<R>): Promise<R> {
    const done = this.#work.then(work);
    const onHandled = (): void => this.#sources.onHandled();
    // The caller receives the error.
    this.#work = done.then(onHandled, onHandled);
    return done;
  }

  /** Resolves when a pass that starts after this call has ended. A pass serves many callers, so it has no caller's context. */
  readonly #requestPass = bindContext((): Promise<void> => {
    this.#nextPass ??= this.#enqueue(async () => {
      await yieldIfBusy(this.#timing.clock);
      this.#nextPass = undefined;
      this.#cancelTimers();
      // Until there is a configuration, `start` takes the updates.
      if (this.#isClosed || this.#accepted === undefined) return;
      // The values come from other processes, so a failure to handle them must not end this one.
      await this.#pass().catch((error: unknown) => {
        this.#failure = this.#describeFailure(false, []);
        this.#reject(invalid(reasonOf(error)), undefined);
      });
      for (const listener of this.#settledListeners) listener();
    });
    return this.#nextPass;
  });

  async #pass(): Promise<void> {
    const updated = await this.#sources.takeUpdates();
    const retry = updated === undefined ? this.#retry : undefined;
    if (updated === undefined && retry === undefined) return;
    const cause = updated ?? retry?.cause;
    const rejection = this.#rejection;
    const outcome = await this.#converge(cause, (retry?.attempt ?? 0) + 1);
    const isRepeated = retry !== undefined && outcome?.error.message === rejection?.error.message;
    if (!isRepeated || outcome?.substitute !== undefined) this.#report(outcome?.error);
    if (outcome !== undefined) {
      if (retry === undefined) this.#reject(outcome.error, cause);
      else this.#rejection = { ...originOf(cause), ...rejection, error: outcome.error };
    } else if (rejection !== undefined) {
      this.#logger?.info({ revision: String(this.revision) }, "configuration is valid again");
      this.#publish("recovered", this.revision, []);
      safeEmit(() => this.emit("recovered", rejection));
    }
    this.#updateState();
  }

  /** Applies the newest states, or else the first substitute that passes. Schedules a retry if `apply` has failed. */
  async #converge(cause: Slot | undefined, attempt: number): Promise<Divergence | undefined> {
    const failure = await this.#attempt(this.#sources.newest, cause, { isNewest: true });
    if (failure === undefined) return undefined;
    // Before the substitutes, whose validation replaces what the validator knows.
    const paths = failure.changed?.map(pathText) ?? failure.error.issues.map(({ path }) => path);
    this.#failure = this.#describeFailure(failure.changed !== undefined, paths);
    let isRetryable = failure.isRetryable && this.#sources.provisional === undefined;
    const outcome: Divergence = { error: failure.error, explained: failure.error };
    for await (const substitute of this.#sources.substitutes(failure.error, this.#options.signal)) {
      if (this.#isClosed) break;
      const next = await this.#attempt(substitute.states, cause, { isNewest: false });
      if (next === undefined) {
        outcome.substitute = substitute;
        break;
      }
      isRetryable ||= next.isRetryable;
      outcome.explained = substitute.explain?.(next.error) ?? outcome.explained;
    }
    this.#retry = undefined;
    if (isRetryable && !this.#isClosed && this.#accepted !== undefined) {
      const { clock, random } = this.#timing;
      const timer = clock.setTimer(backoffMs(this.#applyBackoff, attempt, random), () => void this.#requestPass());
      this.#retry = { attempt, cause, timer };
    }
    return outcome;
  }

  #describeFailure(hasApplyFailed: boolean, paths: readonly string[]): ConfigProblem {
    const { slots } = this.#sources;
    const settings = slots.length === 0 ? [] : this.#validator.locate(slots, paths);
    if (hasApplyFailed) return { code: "applyFailed", settings };
    const hasFallback = this.#options.lastGood !== undefined || slots.some(({ state }) => state?.startupCandidates);
    return { code: hasFallback ? "invalidWithFallback" : "invalid", settings };
  }

  /** Validates `states`, passes them to `apply` and makes them current. Returns why that failed, if it did. */
  async #attempt(states: States, cause: Slot | undefined, { isNewest }: { isNewest: boolean }) {
    for (const state of states) for (const path of state?.secrets ?? []) this.#secrets.add(path);
    const validated = this.#pacer.run(this.#validator.validate(this.#sources.slots, states));
    const valid = validated instanceof Promise ? await this.#monitor("the schema", validated) : validated;
    if (valid instanceof ConfigError) return { error: valid, isRetryable: false };
    if (this.#isClosed) return { error: invalid("the configuration was closed"), isRetryable: false };
    for (const warning of valid.warnings)
      if (!this.#schemaWarnings.includes(warning)) this.#warn(warning, invalid(warning));
    this.#schemaWarnings = valid.warnings;

    const trees = this.#treesOf(states);
    const previous = this.#accepted;
    const { next, paths } = this.#pacer.measure(() => {
      const next = freezeSettings(valid.value, trees);
      this.#followSecrets(trees, next);
      return { next, paths: changedPaths(previous, next) };
    });
    try {
      const applied = paths.length > 0 ? this.#options.apply?.(copySettings(next)) : undefined;
      if (isPromiseLike(applied)) await this.#monitor("the `apply` callback", applied);
    } catch (error) {
      return { error: applyFailure(error, this.#secretTexts(next, ...trees)), isRetryable: true, changed: paths };
    }

    const replaced = this.current;
    this.#accepted = next;
    this.#current = copySettings(next);
    this.#first ??= next;
    this.#sources.onApplied(states);
    if (isNewest) {
      this.#rejection = undefined;
      this.#retry = undefined;
    }
    if (this.#sources.haveAllResponded) this.#fallback = undefined;
    this.#updateState();
    if (previous !== undefined && paths.length > 0) {
      const differences = paths.map((path) => differenceAt(path, previous, next, this.#secrets));
      this.#notify(replaced, { ...originOf(cause), differences });
    }
    if (this.#options.lastGood !== undefined)
      await this.#sources.saveLastGood((state) => this.#validator.isEmpty(state));
    return undefined;
  }

  #report(error: ConfigError | undefined): void {
    // `apply` may have failed only because the process is shutting down, which says nothing about the state.
    if (this.#isClosed || !this.#sources.isReportWanted) return;
    const { schema, secrets = [] } = this.#options;
    const outcome = { error, schema, secrets, redact: (text: string) => this.#redact(text), warn: this.#warn };
    this.#outcomeHandled = this.#sources.report(outcome, this.#treesOf(this.#sources.newest));
  }

  #treesOf(states: States): readonly ConfigTree[] {
    return states.map((state) => (state === undefined ? {} : this.#validator.treeOf(state)));
  }

  #redact(text: string): string {
    return maskTexts(text, this.#secretTexts());
  }

  /** A message may quote a secret of the newest state or of the one in effect, before or after the schema's changes. */
  #secretTexts(...more: readonly unknown[]): string[] {
    const trees = this.#treesOf([...this.#sources.newest, ...this.statesInEffect]);
    return [...trees, this.#accepted, ...more].flatMap((tree) => secretTextsOf(tree, this.#secrets));
  }

  /** A schema can move a secret to another path, or build a connection string from it. */
  #followSecrets(trees: readonly ConfigTree[], output: unknown): void {
    if (this.#secrets.isEmpty) return;
    const texts = trees.flatMap((tree) => secretTextsOf(tree, this.#secrets));
    const isMoved = (value: unknown, path: Path): boolean =>
      trees.every((tree) => valueAt(tree, path) !== value) && quotesAny(value, texts);
    if (texts.length > 0) for (const path of findPaths(output, isMoved)) this.#secrets.add(path);
  }

  /** Warns while a callback of the application does not settle. Abandoning it before `close` would let two calls overlap. */
  async #monitor<R>(callback: string, running: PromiseLike<R>): Promise<R> {
    using _monitor = new RunMonitor({
      clock: this.#timing.clock,
      kind: "config",
      name: this.#sources.slots.at(-1)?.source.name ?? "",
      subject: `${callback} of the configuration`,
      timeoutMs: Number.POSITIVE_INFINITY,
      slowMs: slowCallbackMs,
      remedy: "All later updates wait for it, so give it a time limit",
      warn: this.#warn,
    });
    return await raceAbort(Promise.resolve(running), this.#abandoning.signal);
  }

  #reject(error: ConfigError, cause: Slot | undefined): void {
    if (this.#abandoning.signal.aborted) {
      this.#warn("closed the configuration although its schema or `apply` callback is still running");
    }
    if (this.#isClosed) return;
    const rejection = { ...originOf(cause), error };
    this.#rejection = rejection;
    this.#updateState();
    const next = this.#retry === undefined ? "" : "; retrying `apply`";
    this.#warn(`rejected a configuration update, keeping the previous configuration: ${error.message}${next}`, error);
    const paths = error.issues.map(({ path }) => path);
    this.#publish("rejected", rejection.revision, paths);
    safeEmit(() => this.emit("rejected", rejection));
  }

  #notify(previous: DeepReadonly<T>, change: ConfigChange): void {
    const changed = change.differences.map(({ path }) => path);
    this.#logger?.info({ paths: changed, revision: String(change.revision) }, "configuration changed");
    this.#publish("applied", change.revision, changed);
    safeEmit(() => this.emit("change", this.current, previous, change));
  }

  readonly #warn: Warn = (message, cause = new ConfigError("CONFIG_UNAVAILABLE", message, [])) =>
    warn({ logger: this.#logger, emitter: this }, "QuorateConfigWarning", message, cause);

  #publish(event: ConfigDiagnostics["event"], revision: bigint, paths: readonly string[]): void {
    if (configChannel.hasSubscribers) configChannel.publish({ event, revision, paths });
  }
}
