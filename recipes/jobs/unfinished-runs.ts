// Decides what a new leader does about the runs that a crash or a shutdown has cut short. Each is repeated or reported.

import { QuorateError } from "../../sdk/index.ts";
import { identifyError } from "../internal/describe-failure.ts";
import type { RetryPolicy } from "../internal/retry-policy.ts";
import { type JobHistory, type JobResult, type RunStart, withResult } from "./job-records.ts";
import type { ScheduleRecord, ScheduleRun } from "./schedule-record.ts";

/** Crashes after which a slot is abandoned. A job that kills its process would otherwise kill every instance in turn. */
const maxCrashes = 3;

/** A slot that is to be repeated, with the number of its crashes. */
export interface Retry {
  readonly slot: Date;
  readonly crashes: number;
  readonly attempt: number;
  /** The end of the backoff after a failure. A run that was cut short is repeated at once. */
  readonly at?: Date;
}

/** A run to report, and what to store, after which it no longer counts as unfinished. */
export interface LostRun {
  readonly scheduledAt: Date;
  readonly error: QuorateError;
  readonly record: ScheduleRecord;
  readonly history: JobHistory;
}

type Stored = Pick<LostRun, "record" | "history">;

export const interruptionError = (cause: string): QuorateError =>
  new QuorateError("RUN_INTERRUPTED", `failed to finish the run: ${cause}`, { outcome: "unknown" });

const describeEnd = (by: string, isShutdown: boolean): string =>
  `its instance (${by}) ${isShutdown ? "was shut down" : "crashed or lost leadership"}. Check whether its work was done`;

/** Returns the requested run that was cut short, if any. It is never repeated. */
export function lostRequest({ record, history }: Stored, now: Date): LostRun | undefined {
  const [newest] = history.results;
  const stopped = newest?.state === "interrupted" && newest.requestedBy !== undefined ? newest : undefined;
  const start = history.requested ?? stopped;
  if (start === undefined) return undefined;
  const error = interruptionError(describeEnd(start.by, start === stopped));
  return {
    scheduledAt: start.scheduledAt ?? start.startedAt,
    error,
    record,
    history: withFailure(history, start, error, now),
  };
}

/** Returns what becomes of the last slot, if its run was cut short. A shutdown does not count among its crashes. */
export function unfinishedSlot({ record, history }: Stored, mayRetry: boolean, now: Date): Retry | LostRun | undefined {
  const { run } = record;
  if (run?.state !== "running" && run?.state !== "interrupted") return undefined;
  const isShutdown = run.state === "interrupted" || record.isClosing === true;
  const crashes = record.crashes + (isShutdown ? 0 : 1);
  if (mayRetry && crashes < maxCrashes) return { slot: run.scheduledAt, crashes, attempt: record.attempt ?? 1 };
  const error = interruptionError(
    mayRetry
      ? `its instance crashed or lost leadership ${crashes} times. The slot is skipped`
      : `${describeEnd(run.by, isShutdown)}, and set retryInterrupted if such a run can be repeated safely`,
  );
  const failed = { ...run, state: "failed", finishedAt: run.finishedAt ?? now } as const;
  return {
    scheduledAt: run.scheduledAt,
    error,
    record: { ...record, crashes, timedOut: undefined, isClosing: undefined, run: failed },
    history: withFailure(history, startOf(run, record), error, now),
  };
}

export const startOf = ({ startedAt, scheduledAt, by }: ScheduleRun, { attempt }: ScheduleRecord): RunStart => ({
  startedAt,
  scheduledAt,
  attempt,
  by,
  requestedBy: undefined,
});

/** Returns the retry that the record has pending, if this instance's policy allows it. A wrong clock cannot prolong its backoff. */
export function pendingRetry(
  { run, retryAt, crashes, attempt = 1 }: ScheduleRecord,
  policy: RetryPolicy,
  now: Date,
): Retry | undefined {
  if (run?.state !== "failed" || retryAt === undefined || attempt >= policy.maxAttempts) return undefined;
  const at = new Date(Math.min(retryAt.getTime(), now.getTime() + policy.retryMs(attempt)));
  return { slot: run.scheduledAt, crashes, attempt: attempt + 1, at };
}

/** The failure replaces the result `interrupted`, if the instance lived to record that. */
function withFailure(history: JobHistory, start: RunStart, error: QuorateError, reportedAt: Date): JobHistory {
  const own = history.results.find(
    ({ state, startedAt }) => state === "interrupted" && startedAt.getTime() === start.startedAt.getTime(),
  );
  const result: JobResult = {
    ...start,
    state: "failed",
    durationMs: own?.durationMs,
    reportedAt,
    error: identifyError(error),
  };
  return withResult({ ...history, results: history.results.filter((other) => other !== own) }, result);
}
