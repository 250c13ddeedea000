// Lists a range at one revision, watches it from the next, and starts over with backoff whenever the watch fails.

import { createDeferred, raceAbort } from "../../lib/async/abort.ts";
import { ageMsOf, type Instant, instantOf } from "../../lib/time/instant.ts";
import {
  type CallOptions,
  type Client,
  ClosedError,
  type Codec,
  type KeyOrRange,
  type QuorateError,
  type Watch,
  type WatchBatch,
} from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { BackgroundTask, type FailureWarning } from "./background.ts";
import { isRetryable, waitForCluster } from "./waiting.ts";

export type ListWatchOptions<T> = FailureWarning & {
  readonly range: KeyOrRange;
  readonly codec: Codec<T, never>;
  /** Drops irrelevant values before decoding, to save memory in ranges that mostly hold other data. */
  readonly select?: ((value: Uint8Array) => boolean) | undefined;
  /** Called with the full state and then with each change. The next batch waits for a returned promise. */
  readonly onBatch: (batch: WatchBatch<T>) => unknown;
  /**
   * If set, a `lazy` client without a quorum starts with a survivor's state, provided that this function accepts its
   * revision. It must not reject. See {@link ListWatch.isUnconfirmed}.
   */
  readonly acceptsSurvivor?: ((revision: bigint) => boolean | Promise<boolean>) | undefined;
  /** Called when the watch fails. It is then retried. */
  readonly onError?: (error: QuorateError) => void;
  /** Called when the client is closed. */
  readonly onEnd?: () => void;
};

/** A new leader restarts all TTLs, so a lease that an outage cost expires up to one TTL later. Twice the default TTL. */
const recoveryPeriodMs = 30_000;
/** Shared, because creating an error is slow. */
const notNeeded = new Error("the list of a survivor is no longer needed");

export class ListWatch<T> {
  /** Resolves once the loop has stopped. */
  readonly done: Promise<void>;
  readonly #client: Client;
  readonly #options: ListWatchOptions<T>;
  readonly #task: BackgroundTask;
  readonly #first = createDeferred<void>();
  /** While a caller waits for the first batch, it reports the failures. */
  #isAwaited = false;
  #isHandling = false;
  #watch: Watch<T> | undefined;
  /** When the state was last known to be current, from a failure of the watch until its successor has delivered. */
  #currentBeforeFailure: Instant | undefined;
  /** Aborts when a survivor's state is no longer of use. */
  readonly #starting = new AbortController();
  /** The handling of a survivor's state, until the watch has delivered. */
  #unconfirmed: Promise<unknown> | undefined;
  #confirmedMs = Number.NEGATIVE_INFINITY;

  constructor(client: Client, options: ListWatchOptions<T>) {
    this.#client = client;
    this.#options = options;
    const warn: Warn = (message, error) => this.#isAwaited || options.warn?.(message, error);
    const warning = options.warn === undefined ? options : { ...options, warn };
    // The backoff is short, because the state is stale until a retry succeeds.
    this.#task = new BackgroundTask(client, { ...warning, maxBackoffMs: 1000 });
    this.done = this.#task.run(() => this.#follow());
    this.#startFromSurvivor().catch((error: unknown) => this.#first.reject(error));
  }

  /** Whether the state is from a member without a leader. It may be much older than {@link staleForMs}. */
  get isUnconfirmed(): boolean {
    return this.#unconfirmed !== undefined;
  }

  /** The revision up to which all changes were handled by `onBatch`; `0n` while it is running. */
  get revision(): bigint {
    return this.#isHandling ? 0n : (this.#watch?.horizon ?? 0n);
  }

  /** Asks the server to advance {@link revision}, which otherwise ignores changes outside the range for minutes. */
  requestProgress(): void {
    this.#watch?.requestProgress();
  }

  /** Milliseconds since the state was last known to be up to date; 0 while it is. */
  staleForMs(): number {
    return this.holdStaleness()();
  }

  /** Returns a {@link staleForMs} that later batches do not reset, for a reader that applies a batch after `onBatch`. */
  holdStaleness(): () => number {
    const currentAt = this.#currentBeforeFailure;
    if (currentAt !== undefined) return () => ageMsOf(this.#client.clock, currentAt);
    return this.#watch?.holdStaleness() ?? (() => 0);
  }

  /** Whether this client saw an outage of the cluster so recently that it can explain an expired lease. */
  get isAfterOutage(): boolean {
    if (this.isUnconfirmed || this.#client.clock.nowMs() - this.#confirmedMs < recoveryPeriodMs) return true;
    return this.#watch !== undefined && this.#watch.sinceOutageMs() < recoveryPeriodMs;
  }

  /** Waits for the first batch. Rejects immediately on a permanent error, such as permission denied. */
  async untilFirst(subject: string, options: CallOptions): Promise<void> {
    this.#isAwaited = true;
    try {
      await waitForCluster(this.#client, subject, options, ({ signal }) => raceAbort(this.#first.promise, signal));
    } finally {
      this.#isAwaited = false;
    }
  }

  async close(): Promise<void> {
    this.#task.close();
    this.#starting.abort(notNeeded);
    this.#first.reject(new ClosedError("closed before the initial list was loaded"));
    await this.#watch?.close();
  }

  async #startFromSurvivor(): Promise<void> {
    const { range, codec, select, acceptsSurvivor, onBatch, action, warn } = this.#options;
    if (acceptsSurvivor === undefined) return;
    const { signal } = this.#starting;
    const batch = await this.#client.survivorSnapshot(range, { codec, select, signal });
    if (batch === undefined || !(await acceptsSurvivor(batch.revision)) || signal.aborted) return;
    // Deferred, so that `onBatch` finds `isUnconfirmed` set.
    this.#unconfirmed = Promise.resolve(batch).then(onBatch);
    const text = `${action}: ${this.#client.leaderProblem}; using its data of revision ${batch.revision}, which may be stale`;
    warn?.(`failed to ${text}`);
    await this.#unconfirmed;
    this.#first.resolve();
  }

  async #follow(): Promise<void> {
    const { range, codec, select, onBatch, onError, onEnd } = this.#options;
    const selection = select === undefined ? {} : { select };
    const watch = this.#client.watch(range, { codec, snapshot: true, ref: false, acknowledge: true, ...selection });
    this.#watch = watch;
    try {
      for await (const batch of watch) {
        this.#isHandling = true;
        this.#starting.abort(notNeeded);
        if (this.#unconfirmed !== undefined) {
          await Promise.allSettled([this.#unconfirmed]);
          this.#unconfirmed = undefined;
          this.#confirmedMs = this.#client.clock.nowMs();
        }
        const handling = onBatch(batch);
        if (handling instanceof Promise) await handling;
        this.#isHandling = false;
        watch.acknowledge();
        this.#task.onSuccess();
        this.#currentBeforeFailure = undefined;
        this.#first.resolve();
      }
    } catch (error) {
      if (!this.#task.signal.aborted && !(error instanceof ClosedError)) {
        // The SDK retries transient errors itself, so this is a revoked permission or a store mismatch.
        this.#currentBeforeFailure ??= instantOf(this.#client.clock, watch.staleForMs());
        if (!isRetryable(error)) this.#first.reject(error);
        onError?.(error as QuorateError);
        throw error;
      }
    }
    if (!this.#task.signal.aborted) onEnd?.();
    this.#task.close();
  }
}
