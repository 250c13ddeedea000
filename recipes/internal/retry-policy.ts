// The option `retry` of queues and schedules.

import { backoffMs, noJitter } from "../../lib/time/backoff.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import type { RetryOptions } from "../../sdk/index.ts";
import { checkOptions, checkPositiveInteger } from "../../sdk/internal/options.ts";

export interface RetryPolicy {
  /** Includes the first attempt. */
  readonly maxAttempts: number;
  /** Returns the delay in milliseconds after `failures` failures. */
  readonly retryMs: (failures: number) => number;
}

const maxRetryDelayMs = 3_600_000;

/** @throws {InvalidArgumentError} An option is unknown or invalid. */
export function toRetryPolicy(options: Pick<RetryOptions, "maxAttempts" | "backoff"> | undefined): RetryPolicy {
  checkOptions(options, ["maxAttempts", "backoff"], "retry");
  const { maxAttempts = 5, backoff = "1s" } = options ?? {};
  checkPositiveInteger(maxAttempts, "retry.maxAttempts");
  const bounds = { initialMs: toMs(backoff, "retry.backoff"), maxMs: maxRetryDelayMs };
  return { maxAttempts, retryMs: (failures) => backoffMs(bounds, failures, noJitter) };
}
