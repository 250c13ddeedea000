// Reports a schedule or singleton that fails, makes no progress or is paused, or whose instances disagree.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { describeAuthor, type JobInfo, type JobResult, type StoredJob } from "../../../recipes/for-tools.ts";
import { describeHolder } from "../explain/explanation.ts";
import { type Finding, finding } from "../finding.ts";

/** How long a run may block the next slot. It allows for a small difference between the clocks. */
const blockedSlotMs = 10_000;
/** How late a slot may be without a run in progress. It outlasts the failover after a crash. */
export const lateSlotMs = 60_000;

/** Returns the name and code of what a run threw, as far as they are known. */
export const errorText = ({ error }: JobResult): string =>
  [error?.name, error?.code].filter((part) => part !== undefined).join(" ");

/** Returns the slot of a run. A requested run that has none has its start as `scheduledAt`. */
export const slotOf = ({ scheduledAt, request }: Pick<JobResult, "scheduledAt" | "request">): Date | undefined =>
  request !== undefined && request.from === undefined ? undefined : scheduledAt;

/** Returns when a slot is to start next. A pending retry holds back the later slots. */
export const nextStartOf = ({ nextRunAt, retry, pause }: JobInfo): Date | undefined =>
  pause === undefined ? (retry?.at ?? nextRunAt) : undefined;

/** Returns the pattern of a job or an instance with its time zone, or `""` if it has none. */
export const patternText = ({ pattern, timeZone }: Pick<JobInfo, "pattern" | "timeZone">): string =>
  pattern === undefined ? "" : `${pattern} (${timeZone})`;

/**
 * Returns what the instances would run, the leader's first, or nothing if they agree. An instance that takes no orders is of
 * an SDK that may not state its pattern.
 */
export function rivalPatterns({ instances }: JobInfo): readonly string[] {
  const known = instances.filter(({ pattern, isControllable }) => pattern !== undefined || isControllable);
  const patterns = new Set(known.map((instance) => patternText(instance) || "singleton"));
  return patterns.size > 1 ? [...patterns] : [];
}

export function checkJob(job: StoredJob, nowMs: number): readonly Finding[] {
  const advice = `quorate job show ${shellQuotePositional(job.info.name)}`;
  return [
    ...failureFindings(job, advice),
    ...progressFindings(job, nowMs, advice),
    ...pauseFindings(job.info, advice),
    ...patternFindings(job.info, advice),
  ];
}

function patternFindings(info: JobInfo, advice: string): readonly Finding[] {
  const patterns = rivalPatterns(info).join("; ");
  return patterns === "" ? [] : [finding("warning", "schedule.patternsDiffer", { name: info.name, patterns }, advice)];
}

function failureFindings({ info, hasTimedOut }: StoredJob, advice: string): readonly Finding[] {
  const { name, consecutiveFailures: count, results } = info;
  if (hasTimedOut && count < 2) return [finding("warning", "schedule.timedOut", { name }, advice)];
  const last = results.find(({ state }) => state === "failed");
  if (count === 0 || last === undefined) {
    // No leader has repeated the run yet, or recorded it as failed.
    const stopped = results[0]?.state === "interrupted" && info.running === undefined ? results[0] : undefined;
    return stopped === undefined ? [] : [finding("note", "job.interrupted", { name, who: stopped.by }, advice)];
  }
  const error = errorText(last) || "?";
  return count === 1
    ? [finding("note", "job.failed", { name, error, who: last.by }, advice)]
    : [finding("warning", "job.failing", { name, count, error, who: last.by }, advice)];
}

function progressFindings({ info, overdueAfterMs }: StoredJob, nowMs: number, advice: string): readonly Finding[] {
  const { name, running, instances } = info;
  const lateMs = nowMs - (nextStartOf(info)?.getTime() ?? Number.POSITIVE_INFINITY);
  if (running !== undefined) {
    const runningMs = nowMs - running.startedAt.getTime();
    const values = { name, who: running.by, runningSeconds: runningMs / 1000 };
    if (lateMs > blockedSlotMs) return [finding("warning", "schedule.blocked", values, advice)];
    return runningMs > overdueAfterMs ? [finding("warning", "schedule.slow", values, advice)] : [];
  }
  if (lateMs <= lateSlotMs) return [];
  const code = instances.length === 0 ? "schedule.unattended" : "schedule.late";
  return [finding("warning", code, { name, lateSeconds: lateMs / 1000 }, advice)];
}

function pauseFindings({ name, pause, instances }: JobInfo, advice: string): readonly Finding[] {
  if (pause === undefined) return [];
  const older = instances.find(({ isControllable }) => !isControllable);
  return older === undefined
    ? [finding("note", "job.paused", { name, who: describeAuthor(pause, pause.by) }, advice)]
    : [finding("warning", "job.pauseIgnored", { name, who: describeHolder(older.info, older.leaseId) })];
}
