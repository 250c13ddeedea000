// Retries the calls of a long-running command with backoff while a cluster is unavailable, and logs each outage once.

import { type Backoff, backoffMs } from "../../../lib/time/backoff.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import { QuorateError } from "../../../sdk/index.ts";

export interface RetryOptions {
  /** The cluster's name in log messages, such as `source`. */
  readonly name: string;
  readonly signal: AbortSignal;
  readonly log: (text: string) => void;
}

const backoff: Backoff = { initialMs: 100, maxMs: 5_000 };

/** Writes with an unknown outcome are retryable too, because callers pass only calls that are safe to repeat. */
const isRetryable = (error: unknown): boolean =>
  error instanceof QuorateError &&
  (error.retryable || error.outcome === "unknown" || error.code === "UNAVAILABLE" || error.code === "TIMEOUT");

/** Retries `call` until it succeeds. Rejects on a non-retryable error or when the signal aborts. */
export async function retry<Result>(call: () => Promise<Result>, options: RetryOptions): Promise<Result> {
  const { name, signal, log } = options;
  for (let attempt = 0; ; attempt++) {
    try {
      const result = await call();
      if (attempt > 0) log(`${name} is available again`);
      return result;
    } catch (error) {
      if (signal.aborted || !isRetryable(error)) throw error;
      if (attempt === 0) log(`${name} is unavailable, retrying: ${(error as Error).message}`);
      await sleep(systemClock, backoffMs(backoff, attempt + 1), signal);
      signal.throwIfAborted();
    }
  }
}
