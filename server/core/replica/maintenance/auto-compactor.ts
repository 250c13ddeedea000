// Auto-compaction of the key history by age or by revision count, on etcd's schedule. Only the leader compacts, but
// every member samples revisions and saves the samples, so that a new leader or a restarted member can continue.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Metrics } from "../../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";

export type AutoCompaction =
  /**
   * Retains the history of this period, in milliseconds, unless the store approaches its quota. While an external
   * compactor is active, compacts only near the quota.
   */
  | { readonly mode: "adaptive"; readonly retentionMs: number }
  /** Retains the history of this period, in milliseconds. */
  | { readonly mode: "periodic"; readonly retentionMs: number }
  /** Retains this many revisions. */
  | { readonly mode: "revision"; readonly retentionRevisions: number };

type Sample = readonly [timeMs: number, revision: number];

/** What an auto-compactor keeps across restarts. Lists are ordered oldest first. */
export interface CompactorState {
  /** Each revision existed at its time. */
  readonly samples: readonly Sample[];
  /** When the last two compactions by clients were noticed. */
  readonly clientCompactionsMs: readonly number[];
}

export interface AutoCompactorOptions {
  readonly settings: AutoCompaction;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly isLeader: () => boolean;
  readonly currentRevision: () => number;
  /** Returns the revision of the last compaction. */
  readonly compactRevision: () => number;
  /** Returns a counter of the compactions that clients have requested. */
  readonly clientCompactions: () => number;
  /** Proposes a compaction. A failure is retried. */
  readonly compact: (revision: number) => Promise<unknown>;
  /** The last state that was passed to `save`, in Unix time. */
  readonly saved: CompactorState | undefined;
  /** Calls do not overlap, and must not reject. */
  readonly save: (state: CompactorState) => Promise<void>;
}

/** Maximum time between compactions, and the number of revision samples per period. */
const maxPeriodMs = 60 * 60 * 1000;
const samplesPerPeriod = 10;
/** A long retention is sampled less often. */
const maxSamples = 1000;
const minIntervalMs = 100;
const minSaveIntervalMs = 10_000;
const revisionModeIntervalMs = 5 * 60 * 1000;
/** Two compactions by clients within this time indicate an external compactor, which may be a nightly job. */
const maxExternalIntervalMs = 48 * 60 * 60 * 1000;
/** An external compactor is no longer active after this many of its intervals without a compaction. */
const maxMissedIntervals = 3;

export class AutoCompactor {
  readonly #options: AutoCompactorOptions;
  readonly #periodMs: number;
  readonly #intervalMs: number;
  /** Times in memory are monotonic, so that a jump of the wall clock cannot discard history. */
  #state: CompactorState;
  #savedState: CompactorState | undefined;
  #saveDueMs = Number.NEGATIVE_INFINITY;
  #saving = Promise.resolve();
  #clientCompactions: number;
  #isExternalActive = false;
  /** Earliest time of the next compaction. */
  #dueMs: number;
  #timer: Timer | undefined;
  #isClosed = false;

  /** Starts the timer. */
  constructor(options: AutoCompactorOptions) {
    const { settings, clock, saved = { samples: [], clientCompactionsMs: [] } } = options;
    this.#options = options;
    const isByAge = settings.mode !== "revision";
    this.#periodMs = isByAge ? Math.min(settings.retentionMs, maxPeriodMs) : revisionModeIntervalMs;
    this.#intervalMs = isByAge ? Math.max(minIntervalMs, this.#periodMs / samplesPerPeriod) : revisionModeIntervalMs;
    this.#dueMs = clock.nowMs() + (isByAge ? 0 : this.#periodMs);
    this.#clientCompactions = options.clientCompactions();
    const { samples, clientCompactionsMs } = shiftTimes(saved, clock.nowMs() - clock.wallMs());
    // Times in the future were saved with a wrong clock.
    this.#state = {
      samples: samples.filter(([timeMs, revision]) => timeMs <= clock.nowMs() && revision <= options.currentRevision()),
      clientCompactionsMs: clientCompactionsMs.filter((timeMs) => timeMs <= clock.nowMs()),
    };
    // Run at once: a member that always restarts within one interval would otherwise never compact.
    this.#run();
  }

  #run(): void {
    void this.#check().finally(() => {
      if (!this.#isClosed) this.#timer = this.#options.clock.setTimer(this.#intervalMs, () => this.#run());
    });
  }

  async #check(): Promise<void> {
    const { settings, clock, isLeader, currentRevision, compactRevision } = this.#options;
    const revision =
      settings.mode === "revision"
        ? currentRevision() - settings.retentionRevisions
        : this.#sample(settings.retentionMs);
    if (settings.mode === "adaptive") this.#detectExternalCompactor();
    if (clock.nowMs() >= this.#saveDueMs) void this.#save();
    // Revision 1 is the empty store, so there is nothing to compact.
    const compacted = Math.max(1, compactRevision());
    if (!isLeader() || this.#isExternalActive || clock.nowMs() < this.#dueMs || revision <= compacted) return;
    await this.#compact(revision);
  }

  /** Samples the current revision. Returns the newest revision that is at least `retentionMs` old, or 0. */
  #sample(retentionMs: number): number {
    const [nowMs, revision] = [this.#options.clock.nowMs(), this.#options.currentRevision()];
    const { samples } = this.#state;
    const expired = samples.findLastIndex(([timeMs]) => timeMs <= nowMs - retentionMs);
    const [lastMs, lastRevision] = samples.at(-1) ?? [Number.NEGATIVE_INFINITY, 0];
    if (revision > lastRevision && nowMs - lastMs >= retentionMs / maxSamples)
      this.#state = { ...this.#state, samples: [...samples.slice(Math.max(0, expired)), [nowMs, revision]] };
    return samples[expired]?.[1] ?? 0;
  }

  /** Compactions within one interval count as one, so that an operator's retries are not mistaken for a compactor. */
  #detectExternalCompactor(): void {
    const { clock, logger, metrics, clientCompactions } = this.#options;
    const nowMs = clock.nowMs();
    if (clientCompactions() !== this.#clientCompactions)
      this.#state = { ...this.#state, clientCompactionsMs: [...this.#state.clientCompactionsMs.slice(-1), nowMs] };
    this.#clientCompactions = clientCompactions();
    const [previousMs = 0, lastMs] = this.#state.clientCompactionsMs;
    const isActive =
      lastMs !== undefined &&
      lastMs - previousMs <= maxExternalIntervalMs &&
      nowMs - lastMs <= maxMissedIntervals * (lastMs - previousMs);
    metrics.gauge("quorate_external_compactor_active").set(Number(isActive));
    if (isActive === this.#isExternalActive) return;
    this.#isExternalActive = isActive;
    if (isActive) logger.log("info", "detected an external compactor; compacting only near the storage quota");
    else logger.log("info", "the external compactor has stopped; resuming history retention");
  }

  async #compact(revision: number): Promise<void> {
    const { settings, clock, logger, compact } = this.#options;
    try {
      await compact(revision);
      logger.log("info", "completed auto-compaction", { revision, mode: settings.mode });
      this.#dueMs = clock.nowMs() + this.#periodMs;
    } catch (error) {
      if (this.#isClosed) return;
      logger.log("warn", "auto-compaction failed; retrying", { revision, error: String(error) });
    }
  }

  #save(): Promise<void> {
    const { settings, clock, save } = this.#options;
    if (settings.mode === "revision" || this.#state === this.#savedState) return this.#saving;
    this.#savedState = this.#state;
    this.#saveDueMs = clock.nowMs() + minSaveIntervalMs;
    const state = shiftTimes(this.#state, clock.wallMs() - clock.nowMs());
    this.#saving = this.#saving.then(() => save(state));
    return this.#saving;
  }

  /** Resolves once the state has been saved. Idempotent. */
  close(): Promise<void> {
    const { settings } = this.#options;
    if (!this.#isClosed && settings.mode !== "revision") this.#sample(settings.retentionMs);
    this.#isClosed = true;
    this.#timer?.cancel();
    return this.#save();
  }
}

function shiftTimes({ samples, clientCompactionsMs }: CompactorState, byMs: number): CompactorState {
  return {
    samples: samples.map(([timeMs, revision]) => [Math.round(timeMs + byMs), revision]),
    clientCompactionsMs: clientCompactionsMs.map((timeMs) => Math.round(timeMs + byMs)),
  };
}
