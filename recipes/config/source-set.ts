// The sources of one configuration: their newest states, the states that are in effect, and what may replace the
// newest ones if those cannot be used.

import { ClosedError, StoreMismatchError } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { configChannel } from "../diagnostics.ts";
import { reasonOf } from "../errors.ts";
import { isRetryable } from "../internal/waiting.ts";
import { bothFailed } from "./apply-failure.ts";
import { groupSources } from "./cluster-source.ts";
import { ConfigError, type ConfigFallback } from "./config-error.ts";
import {
  type ConfigSourceState,
  type LiveFeed,
  lacksRequired,
  type Slot,
  type SourceImplementation,
  type SourceOutcome,
  type SourceUpdate,
  type StaticConfigSource,
} from "./config-sources.ts";
import { type ConfigTree, differingPaths, type PathPatterns } from "./config-tree.ts";
import { findSaved, loadLastGood, restoreState, type SavedSource, saveLastGood } from "./last-good.ts";
import type { PassPacer } from "./pass-pacer.ts";

/** One state for each source; `undefined` for a source that has not responded. */
export type States = readonly (ConfigSourceState | undefined)[];

/** States to try instead of the newest ones. */
export interface Substitute {
  readonly states: States;
  /** The source whose state is replaced, if there is only one. */
  readonly slot?: Slot;
  /** Reports that the configuration has started with these states. */
  readonly onApplied?: (secrets: PathPatterns) => ConfigFallback;
  /** Returns the error of `loadConfig` if these states have failed too. */
  readonly explain?: (failure: ConfigError) => ConfigError | undefined;
}

interface Listener {
  /** A live source has a newer state, which should be taken after the delay of `pacer`. */
  readonly onUpdate: () => void;
  readonly pacer: PassPacer;
  /** A watch has failed, or its client was closed. */
  readonly onFailure: () => void;
  readonly warn: Warn;
}

const isPermanent = (lastError: unknown): boolean => lastError !== undefined && !isRetryable(lastError);

/** Placeholder state of a source that has not responded. */
const silence: ConfigSourceState = { tree: {}, problems: [], revision: 0n };

export class SourceSet {
  readonly slots: readonly Slot[];
  readonly #staticSlots: readonly Slot[];
  readonly #lastGood: string | undefined;
  readonly #listener: Listener;
  /** By the index of the first source that each feed serves. */
  readonly #feeds = new Map<number, LiveFeed>();
  /** The newest update of each group of sources, until it is taken. */
  #pending = new Map<readonly Slot[], SourceUpdate>();
  /** The updates that were taken, until they are applied or rejected. */
  #taken: readonly SourceUpdate[] = [];
  /** Orders the reads of the static sources, so that a slow one cannot replace a later one. */
  #reading: Promise<unknown> = Promise.resolve();
  #savedAt = "";
  /** Whether the `lastGood` file holds other sources, and none of these. */
  #isLastGoodForeign = false;
  #isReadingSurvivors = false;

  constructor(sources: readonly SourceImplementation[], lastGood: string | undefined, listener: Listener) {
    this.slots = sources.map((source) => ({ source }));
    this.#staticSlots = this.slots.filter(({ source }) => source.kind === "static");
    this.#lastGood = lastGood;
    this.#listener = listener;
  }

  /** Live sources keep their substitutes until all have responded, because one may be meant to override another. */
  get newest(): States {
    const isWaiting = !this.haveAllResponded && this.#hasStarted;
    return this.slots.map(({ source, state, inEffect }) => (isWaiting && source.kind === "live" ? inEffect : state));
  }

  /** A source that withdraws its newest state if that is rejected, so that a retry must not apply it. */
  get provisional(): Slot | undefined {
    return this.slots[this.newest.findIndex((state) => state?.fallback !== undefined)];
  }

  get haveAllResponded(): boolean {
    return this.slots.every(({ state }) => state !== undefined);
  }

  /** Whether waiting for the sources that have not responded is futile. */
  get isBlocked(): boolean {
    return this.slots.some(({ state, lastError }) => state === undefined && isPermanent(lastError));
  }

  /** Set once the clients of all live sources were closed. */
  get closedError(): ClosedError | undefined {
    let first: ClosedError | undefined;
    for (const { source, lastError } of this.slots) {
      if (source.kind !== "live") continue;
      if (!(lastError instanceof ClosedError)) return undefined;
      first ??= lastError;
    }
    return first;
  }

  get #hasStarted(): boolean {
    return this.slots.some(({ inEffect }) => inEffect !== undefined);
  }

  staleForMs(): number {
    const parts = [...this.#feeds.values(), ...this.#pending.values(), ...this.#taken];
    return Math.max(0, ...parts.map((part) => part.staleForMs()));
  }

  async close(): Promise<void> {
    await Promise.all([...this.#feeds.values()].map((feed) => feed.close()));
  }

  /** Reads all static sources as one update. If one of them fails, there is no update. */
  readStatic(): Promise<void> {
    const reading = this.#reading.then(async () => {
      const states = await Promise.all(this.#staticSlots.map(({ source }) => read(source as StaticConfigSource)));
      if (states.length > 0) this.#pending.set(this.#staticSlots, { read: async () => states, staleForMs: () => 0 });
    });
    // The caller receives the error.
    this.#reading = reading.catch(() => undefined);
    return reading;
  }

  /**
   * Watches the live sources, and resolves once each has a state. Rejects on a permanent error: unlike an outage, wrong
   * credentials do not pass, so no fallback may hide them.
   */
  watch(): Promise<unknown> {
    const arrivals = groupSources(this.slots.map(({ source }) => source)).map(({ indexes, watch }) => {
      const slots = indexes.map((index) => this.slots[index]!);
      const action = `read ${slots.map(({ source }) => source.name).join(", ")}`;
      const fail = (error: unknown): void => {
        for (const slot of slots) slot.lastError = error;
        this.#listener.onFailure();
      };
      return new Promise<void>((resolve, reject) => {
        const onUpdate = (update: SourceUpdate): void => {
          // The configuration is as stale as the oldest update that it has not handled.
          const { staleForMs } = this.#pending.get(slots) ?? update;
          this.#pending.set(slots, { read: update.read, staleForMs });
          for (const slot of slots) slot.lastError = undefined;
          this.#listener.onUpdate();
          resolve();
        };
        const onError = (cause: unknown): void => {
          const text = `failed to ${action}: ${reasonOf(cause)}`;
          if (cause instanceof StoreMismatchError) resolve();
          else if (isPermanent(cause)) reject(new ConfigError("CONFIG_UNAVAILABLE", text, [], { cause }));
          fail(cause);
        };
        const onEnd = (): void => fail(new ClosedError("failed to watch the configuration: the client was closed"));
        // Until there is a configuration, `loadConfig` reports the failure.
        const warn: Warn = (message, cause) => this.#hasStarted && this.#listener.warn(message, cause);
        const delayMs = (): number => this.#listener.pacer.delayMs;
        this.#feeds.set(indexes[0]!, watch({ onUpdate, delayMs, onError, onEnd, action, warn }));
      });
    });
    return Promise.all(arrivals);
  }

  /** Resolves once a member without a leader has responded for each live source, which may be never. */
  async readSurvivors(signal: AbortSignal): Promise<void> {
    const live = this.slots.flatMap((slot) => (slot.source.kind === "live" ? [{ slot, source: slot.source }] : []));
    const reads = live.map(async ({ slot, source }) => {
      const state = await source.readSurvivor?.(signal);
      if (state === undefined) return false;
      // Behind a proxy, the sources of one client may reach different members, and so get parts of a transaction.
      const siblings = live.filter((other) => other.source.timing === source.timing);
      const isSplit = siblings.some(({ slot: { survivor = state } }) => survivor.revision !== state.revision);
      if (!isSplit && state.revision >= (slot.saved?.revision ?? 0n)) slot.survivor = state;
      return true;
    });
    this.#isReadingSurvivors = true;
    const haveResponded = (await Promise.all(reads)).every(Boolean);
    this.#isReadingSurvivors = false;
    if (!haveResponded) await new Promise(() => undefined);
  }

  /** Whether {@link readSurvivors} is about to resolve. */
  get expectsSurvivors(): boolean {
    return (
      this.#isReadingSurvivors && this.slots.some(({ source }) => source.kind === "live" && source.isLeaderless?.())
    );
  }

  /** Makes the pending updates part of {@link newest}. Returns the source to attribute them to, if there were any. */
  async takeUpdates(): Promise<Slot | undefined> {
    const updates = this.#pending;
    this.#pending = new Map();
    this.#taken = [...updates.values()];
    let first: Slot | undefined;
    let changed: Slot | undefined;
    for (const [slots, update] of updates) {
      let states: readonly ConfigSourceState[];
      try {
        states = await this.#listener.pacer.measure(update.read);
      } catch (error) {
        states = slots.map(() => ({ ...silence, problems: [{ path: [], message: reasonOf(error) }] }));
      }
      const hasRivals = updates.size > 1 || slots.length > 1;
      slots.forEach((slot, index) => {
        const previous = slot.state;
        const state = states[index]!;
        if (previous === undefined) this.#warnIfOlder(slot, state);
        slot.state = state;
        const { tree, warning } = state;
        if (warning !== undefined && warning !== previous?.warning) this.#listener.warn(warning);
        first ??= slot;
        if (hasRivals && changed === undefined && differingPaths(previous?.tree, tree).length > 0) changed = slot;
      });
    }
    return changed ?? first;
  }

  /** The store's values are used nevertheless, because an instance without the file would load them too. */
  #warnIfOlder({ source, saved }: Slot, { revision }: ConfigSourceState): void {
    if (saved === undefined || revision >= saved.revision) return;
    const cause = `${source.name} is at revision ${revision}, but ${this.#lastGood} is from revision ${saved.revision}`;
    this.#listener.warn(`the store was reset, restored or replaced: ${cause}; check that its values are current`);
  }

  /** Records that the updates that were taken have been applied or rejected. */
  onHandled(): void {
    this.#taken = [];
  }

  /** Yields what may replace the newest states, which have failed with `error`; best first. */
  async *substitutes(error: ConfigError, signal: AbortSignal | undefined): AsyncIterable<Substitute> {
    const slot = this.provisional;
    if (slot !== undefined) yield { states: this.newest.map((state) => state?.fallback ?? state), slot };
    // The values in effect are better than any of the following.
    if (this.#hasStarted) return;
    if (error.code !== "CONFIG_UNAVAILABLE") yield* this.#startupCandidates(error, signal);
    const hasSurvivors =
      error.code === "CONFIG_UNAVAILABLE" && this.slots.every(({ state, survivor }) => state ?? survivor);
    if (hasSurvivors) yield this.#withSurvivors(error);
    const isRequiredSilent = this.slots.some(({ source, state }) => source.required && state === undefined);
    // A file that has none of the sources was written for another configuration, such as that of another namespace.
    if (this.slots.some(({ saved }) => saved !== undefined)) yield this.#withLastGood(error);
    // A source with invalid values is never skipped, because it may be meant to override the others.
    else if (error.code === "CONFIG_UNAVAILABLE" && !hasSurvivors && !isRequiredSilent)
      yield this.#withoutSilent(error);
  }

  async *#startupCandidates(error: ConfigError, signal: AbortSignal | undefined): AsyncIterable<Substitute> {
    // There are many candidates, so only a failure that a retry may overcome is worth reporting.
    const explain = (failure: ConfigError): ConfigError | undefined =>
      failure.retryable && !error.retryable ? bothFailed(error, "an earlier release", failure) : undefined;
    for (const slot of this.slots) {
      // Earlier values of an empty source were removed on purpose.
      if (slot.state === undefined || lacksRequired(slot.source, slot.state)) continue;
      for await (const candidate of slot.state.startupCandidates?.(signal) ?? []) {
        const states = this.slots.map((other) => (other === slot ? candidate : other.state));
        const onApplied = (secrets: PathPatterns) => candidate.onApplied(error, secrets, this.#listener.warn);
        yield { states, slot, onApplied, explain };
      }
    }
  }

  #withSurvivors(error: ConfigError): Substitute {
    const onApplied = (): ConfigFallback => {
      this.#listener.warn(
        `using the configuration of a member without a leader, which may be stale: ${error.message}`,
        error,
      );
      configChannel.publish({ event: "survivor", revision: this.revision, paths: [] });
      return { kind: "survivor", error };
    };
    const explain = (failure: ConfigError): ConfigError | undefined =>
      failure.retryable ? bothFailed(error, "the configuration of a member without a leader", failure) : undefined;
    return { states: this.slots.map(({ state, survivor }) => state ?? survivor), onApplied, explain };
  }

  #withLastGood(error: ConfigError): Substitute {
    const onApplied = (): ConfigFallback => {
      this.#listener.warn(`using the last good configuration, saved at ${this.#savedAt}: ${error.message}`, error);
      configChannel.publish({ event: "last-good", revision: this.revision, paths: [] });
      return { kind: "lastGood", savedAt: new Date(this.#savedAt), error };
    };
    const explain = (failure: ConfigError): ConfigError => bothFailed(error, "the last good configuration", failure);
    const states = this.slots.map(({ source, state, saved }) =>
      source.kind === "static" ? state : (saved ?? silence),
    );
    return { states, onApplied, explain };
  }

  #withoutSilent(error: ConfigError): Substitute {
    const onApplied = (): ConfigFallback => {
      this.#listener.warn(`starting without the configuration from the cluster: ${error.message}`);
      configChannel.publish({ event: "incomplete", revision: this.revision, paths: [] });
      const missing = this.slots.filter(({ state }) => state === undefined).map(({ source }) => source.name);
      return { kind: "incomplete", missing, error };
    };
    const explain = (failure: ConfigError): ConfigError => {
      const { code, message, issues } = failure;
      if (code === "CONFIG_APPLY_FAILED") return bothFailed(error, "the remaining sources", failure);
      const text = `${error.message}; the remaining sources are not sufficient: ${message}`;
      return new ConfigError("CONFIG_UNAVAILABLE", text, issues, { cause: error, retryable: error.retryable });
    };
    return { states: this.slots.map(({ state }) => state ?? silence), onApplied, explain };
  }

  /** The highest revision of the states in effect. */
  get revision(): bigint {
    return this.slots.reduce((max, { inEffect = silence }) => (inEffect.revision > max ? inEffect.revision : max), 0n);
  }

  /** Records which state of each source `current` was built from. */
  onApplied(states: States): void {
    this.slots.forEach((slot, index) => {
      slot.inEffect = states[index]!;
    });
  }

  /** Whether {@link report} has a receiver. */
  get isReportWanted(): boolean {
    for (const feed of this.#feeds.values()) if (feed.onOutcome !== undefined) return this.haveAllResponded;
    return false;
  }

  /** Tells the feeds what became of their newest states, whose values are `trees`. Resolves once they have handled that. */
  async report(
    outcome: Omit<SourceOutcome, "latest" | "applied" | "below" | "above">,
    trees: readonly ConfigTree[],
  ): Promise<void> {
    const handled = [...this.#feeds].map(([at, feed]) => {
      const { state, inEffect: applied } = this.slots[at]!;
      const [below, above] = [trees.slice(0, at), trees.slice(at + 1)];
      return feed.onOutcome?.({ ...outcome, latest: state!, applied, below, above });
    });
    await Promise.all(handled);
  }

  async readLastGood(): Promise<void> {
    if (this.#lastGood === undefined) return;
    // Treat an unreadable file as missing, but warn now rather than during the next outage.
    const saved = await loadLastGood(this.#lastGood).catch((error: unknown) => {
      this.#listener.warn(`failed to read the last good configuration: ${String(error)}`);
    });
    if (saved === undefined) return;
    this.#savedAt = saved.savedAt;
    for (const slot of this.slots) {
      if (slot.source.kind === "static") continue;
      const entry = findSaved(saved, slot.source);
      slot.saved = entry && (await restoreState(entry, slot.source));
    }
    this.#isLastGoodForeign = saved.sources.length > 0 && this.slots.every((slot) => slot.saved === undefined);
  }

  /** Saves the states in effect, unless one of them lacks the cluster's values. */
  async saveLastGood(isEmpty: (state: ConfigSourceState) => boolean): Promise<void> {
    if (this.#lastGood === undefined || !this.slots.every(isFromSource)) return;
    const sources: SavedSource[] = [];
    for (const { source, inEffect } of this.slots) {
      if (source.kind === "static") continue;
      // A state with a fallback is not saved: it may have been withdrawn by the time the file is used.
      const state = inEffect!.fallback ?? inEffect!;
      if (source.required && isEmpty(state)) return;
      const { cached, tree, texts, isDocument, revision } = state;
      sources.push({
        name: source.name,
        namespace: source.namespace,
        revision,
        tree: cached ?? tree,
        texts,
        isDocument,
      });
    }
    // Sources that may be empty record that their own settings were deleted, which would otherwise return in an outage.
    // They never replace the settings of other sources, as they would after a mistyped name.
    const areAllEmpty = this.slots.every(({ source, inEffect }) => source.kind === "static" || isEmpty(inEffect!));
    if (areAllEmpty && this.#isLastGoodForeign) return;
    try {
      await saveLastGood(this.#lastGood, sources);
      this.#isLastGoodForeign = false;
    } catch (error) {
      this.#listener.warn(`failed to save the last good configuration: ${String(error)}`, error);
    }
  }
}

const isFromSource = ({ inEffect, saved, survivor }: Slot): boolean => ![saved, survivor, silence].includes(inEffect);

async function read(source: StaticConfigSource): Promise<ConfigSourceState> {
  try {
    return await source.read();
  } catch (cause) {
    throw new ConfigError("CONFIG_UNAVAILABLE", `failed to read ${source.name}: ${reasonOf(cause)}`, [], { cause });
  }
}
