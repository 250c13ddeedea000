// Retries of work that has no caller's deadline: `keepTrying` for one call, and `BackgroundTask` for a task that runs until
// it is closed. Calls with a deadline use `retry` of waiting.ts.

import { onAbort } from "../../lib/async/abort.ts";
import { backoffMs } from "../../lib/time/backoff.ts";
import { sleep } from "../../lib/time/timers.ts";
import { type Client, ClosedError, type QuorateError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { reasonOf, SessionLostError } from "../errors.ts";
import { anySignal, type CombinedSignal, isRetryable, retryBackoff, warningDelayMs } from "./waiting.ts";

/** For errors that last until an operator acts, such as permission denied. Each attempt may cost a login. */
const blockedBackoff = { initialMs: 160, maxMs: 5000 };
/** Failures that are further apart are unrelated. A watch without events gives no other sign that it worked. */
const seriesGapMs = 60_000;

/** The warning about a lasting failure: `failed to <action>: <cause>; <effect>`. The default effect is "retrying". */
export type FailureWarning =
  | { readonly warn: Warn; readonly action: string; readonly effect?: string }
  /** Only for work whose failures are reported in another way. */
  | { readonly warn: undefined; readonly action?: never; readonly effect?: never };

type RetryOptions = FailureWarning & {
  /** Ends the retries. */
  readonly signal?: AbortSignal | undefined;
  /** Called with each failure. */
  readonly shouldRetry?: (error: unknown) => boolean;
  /** Default: 1 s after a transient error, and 5 s after any other. */
  readonly maxBackoffMs?: number;
  /** Whether the backoff keeps the process alive. Default: `false`. */
  readonly ref?: boolean;
};

/** Whether an error goes away without an operator. A lost session is replaced. */
const isTransient = (error: unknown): boolean => isRetryable(error) || error instanceof SessionLostError;

/** Consecutive failures of one piece of work. */
export class FailureSeries {
  readonly #client: Client;
  readonly #options: RetryOptions;
  #current: { readonly sinceMs: number; readonly warned: Set<unknown>; attempts: number } | undefined;
  #lastMs = 0;

  constructor(client: Client, options: RetryOptions) {
    this.#client = client;
    this.#options = options;
  }

  end(): void {
    this.#current = undefined;
  }

  /**
   * Records a failure, and returns the backoff in milliseconds. Transient errors cause one warning when they have lasted
   * for 5 s. Any other error causes one immediately, once for each code.
   */
  add(error: unknown): number {
    const { action, effect = "retrying", warn, maxBackoffMs } = this.#options;
    const nowMs = this.#client.clock.nowMs();
    if (nowMs - this.#lastMs > seriesGapMs) this.end();
    this.#lastMs = nowMs;
    const series = (this.#current ??= { sinceMs: nowMs, warned: new Set(), attempts: 0 });
    const kind = isTransient(error) ? "transient" : (error as QuorateError | undefined)?.code;
    if (!series.warned.has(kind) && (kind !== "transient" || nowMs - series.sinceMs >= warningDelayMs.first)) {
      series.warned.add(kind);
      warn?.(`failed to ${action}: ${reasonOf(error)}; ${effect}`, error);
    }
    const { initialMs, maxMs } = kind === "transient" ? retryBackoff : blockedBackoff;
    return backoffMs({ initialMs, maxMs: maxBackoffMs ?? maxMs }, ++series.attempts, this.#client.random);
  }
}

/**
 * Repeats an idempotent call until it succeeds.
 *
 * @throws The call's last error, if `shouldRetry` (default: `isRetryable`) returns `false` or `signal` aborts.
 */
export async function keepTrying<T>(client: Client, call: () => Promise<T>, options: RetryOptions): Promise<T> {
  const { signal, shouldRetry = isRetryable, ref = false } = options;
  let failures: FailureSeries | undefined;
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!shouldRetry(error) || signal?.aborted) throw error;
      failures ??= new FailureSeries(
        client,
        options.warn ? { ...options, warn: limitDuringOutage(client, options.warn) } : options,
      );
      await sleep(client.clock, failures.add(error), signal, { ref });
      if (signal?.aborted) throw error;
    }
  }
}

/** An outage can fail the cleanup of thousands of locks and sessions, so a client reports one of them per minute. */
function limitDuringOutage(client: Client, warn: Warn): Warn {
  return (message, error) => {
    if (isTransient(error)) {
      const next = sharedState(client, "next outage warning", () => ({ atMs: Number.NEGATIVE_INFINITY }));
      if (client.clock.nowMs() < next.atMs) return;
      next.atMs = client.clock.nowMs() + warningDelayMs.next;
    }
    warn(message, error);
  };
}

/** Repeats a step until it is closed. By default it retries every error, because no caller could start it again. */
export class BackgroundTask {
  readonly #client: Client;
  readonly #options: RetryOptions;
  readonly #closing: CombinedSignal;
  readonly #failures: FailureSeries;
  #sleeping: CombinedSignal | undefined;
  #isWoken = false;

  constructor(client: Client, options: RetryOptions) {
    this.#client = client;
    this.#options = options;
    this.#closing = anySignal(options.signal);
    this.#failures = new FailureSeries(client, options);
  }

  /** Aborts on {@link close}, or with the option `signal`. */
  get signal(): AbortSignal {
    return this.#closing.signal;
  }

  /**
   * Calls `step` again whenever it settles, after a backoff if it has failed. Resolves when the task is closed, when
   * `step` fails because the client is closed, or when `shouldRetry` returns `false`.
   */
  async run(step: () => Promise<unknown>): Promise<void> {
    while (!this.#closing.aborted) {
      this.#isWoken = false;
      try {
        await step();
        this.onSuccess();
      } catch (error) {
        if (this.#closing.aborted || this.#options.shouldRetry?.(error) === false) break;
        if (error instanceof ClosedError) break;
        await this.#sleep(this.#failures.add(error));
      }
    }
    this.#closing.stop();
  }

  /** Ends a step: waits for {@link wake}, unless that was called during the step, or for `timeoutMs` or `signal`. */
  async idle({ timeoutMs = Infinity, signal }: { timeoutMs?: number; signal?: AbortSignal | undefined } = {}) {
    if (!this.#isWoken) await this.#sleep(timeoutMs, signal);
  }

  /** Ends {@link idle} or a backoff, because there is new work. */
  wake(): void {
    this.#isWoken = true;
    this.#sleeping?.abort(null);
  }

  /** Records the progress of a step that runs for long, such as a watch. */
  onSuccess(): void {
    this.#failures.end();
  }

  /** Records a failure that the step retries itself. */
  onFailure(error: unknown): void {
    this.#failures.add(error);
  }

  close(): void {
    this.#closing.abort();
  }

  async #sleep(ms: number, signal?: AbortSignal): Promise<void> {
    using sleeping = anySignal(this.#closing, signal);
    this.#sleeping = sleeping;
    // A timer would retain a task that is never woken again.
    if (ms === Infinity) await new Promise<void>((resolve) => onAbort(sleeping, resolve));
    else await sleep(this.#client.clock, ms, sleeping, { ref: this.#options.ref ?? false });
  }
}
