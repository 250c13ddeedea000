// What the application gives to a schedule, and what a run gets.

import type { Duration, RetryOptions } from "../../sdk/index.ts";
import type { SingletonContext, SingletonOptions } from "./singleton.ts";

/** Options of {@link startSchedule}. */
export interface ScheduleOptions extends SingletonOptions {
  /**
   * IANA time zone of the pattern, such as `Europe/Berlin`, or an offset. An abbreviation that the IANA database lacks, such as
   * `BST`, is refused. Default: `UTC`, so that all instances agree.
   */
  readonly timeZone?: string;
  /**
   * How to handle slots that passed while no instance was available or the previous run was still in progress.
   * - `latest` (default): run only the most recent missed slot.
   * - `all`: run every missed slot, in order.
   * - `none`: skip them and wait for the next slot.
   *
   * Slots from before the schedule was first deployed, or before its pattern or time zone changed, are never run.
   * Skipped slots are reported as a `warning`. The slots of a pause are skipped without one, except with `all`.
   */
  readonly missed?: "latest" | "all" | "none";
  /**
   * Retries a slot whose run threw or exceeded `runTimeout`, with the same `scheduledAt`, up to `maxAttempts` attempts in
   * all (default: 5). `backoff` (default: `"1s"`) doubles up to 1 hour. A pending retry survives a deploy, and waits for the
   * end of a pause. Slots that become due meanwhile count as `missed`. Each failed attempt is a result and a `failure`. A
   * requested run is never retried. Default: no retries; `{}` enables them.
   */
  readonly retry?: Pick<RetryOptions, "maxAttempts" | "backoff">;
  /**
   * Whether to rerun a slot whose instance crashed, was partitioned or exceeded `gracePeriod` during the run. After three
   * crashes, among which a shutdown does not count, the slot is recorded as failed. Default: `false`, because that run may have
   * completed or may still be in progress. The next leader then records it as failed, and emits `failure` with the code `RUN_INTERRUPTED`.
   */
  readonly retryInterrupted?: boolean;
  /** How long a run in progress may continue after `close()` before its signal aborts. Default: `"10s"`; during the shutdown of a service, as long as its grace period allows. */
  readonly gracePeriod?: Duration;
  /**
   * Time limit of a run. When it elapses, the run's signal aborts with a `TimeoutError` and the run counts as failed. The
   * next run waits up to 30 s for it to return. It has a new leadership, so the late run cannot commit once it has begun.
   * Default: no limit; a run that takes 5 minutes is reported as a `warning`.
   */
  readonly runTimeout?: Duration;
}

/** The argument of the job passed to {@link startSchedule}. */
export interface ScheduleContext extends SingletonContext {
  /**
   * The slot of this run, or the start of a requested run that has none. Only a retry or a request for a past slot repeats
   * it, so it can serve as an idempotency key.
   */
  readonly scheduledAt: Date;
  /** Counts the attempts at this slot, from 1; see {@link ScheduleOptions.retry}. */
  readonly attempt: number;
  /** Aborts when the run must stop: it exceeded `runTimeout`, leadership was lost, or the grace period of `close()` ended. */
  readonly signal: AbortSignal;
}
