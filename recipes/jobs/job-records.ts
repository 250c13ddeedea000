// The keys through which a schedule or singleton is seen and steered. They are apart from a schedule's own record, which
// a leader rewrites whole, so an SDK that does not know them leaves them alone.
//   <name>//job/history          the last results, and a requested run in progress; only the leader writes it
//   <name>//job/control/pause    who paused the job, and its kind
//   <name>//job/control/request  who asked for a run; the write that starts the run deletes it
//   <name>//job/control/resumed  when the last pause of a schedule began and ended; the write that skips its slots deletes it
//   <name>//job/control/slots/   requests for past slots; see job-requests.ts
//   <name>//job/instances/       leased keys of the instances that have had to restart; see restart-marker.ts

import { fieldsOf, parseFields, toDate } from "../../lib/text/json-fields.ts";
import { jobFailingChannel, jobRunChannel } from "../diagnostics.ts";
import { type Authorship, statedUser } from "../internal/authorship.ts";
import { identifyError } from "../internal/describe-failure.ts";
import { jobPrefix } from "../ownership/contenders.ts";
import { toCount } from "./schedule-record.ts";
import type { PausePeriod } from "./slot-cursor.ts";

export const historyKey = (name: string): string => `${jobPrefix(name)}history`;
export const controlPrefix = (name: string): string => `${jobPrefix(name)}control/`;
export const instancesPrefix = (name: string): string => `${jobPrefix(name)}instances/`;
export const slotsPrefix = (name: string): string => `${controlPrefix(name)}slots/`;
export const pauseKey = (name: string): string => `${controlPrefix(name)}pause`;
export const requestKey = (name: string): string => `${controlPrefix(name)}request`;
export const resumedKey = (name: string): string => `${controlPrefix(name)}resumed`;

/** Other keys under the prefix are not the job's, except the requests for past slots. */
export const jobKeys = (name: string): readonly string[] => [
  historyKey(name),
  pauseKey(name),
  requestKey(name),
  resumedKey(name),
];

/**
 * The field `controls` of a candidate says which control keys it obeys. With `slots`, it also runs past slots, and names the
 * request in a result.
 */
export const controlsVersions = { basic: 1, slots: 2 } as const;

/** A run of a schedule, or of a singleton's task, that has ended. */
export interface JobResult {
  /** As in {@link ScheduleRun.state}. A singleton records no run that its signal has ended. */
  readonly state: "done" | "failed" | "interrupted";
  readonly startedAt: Date;
  /** As in {@link ScheduleContext.scheduledAt}; absent for a singleton, and if an earlier SDK recorded the run. */
  readonly scheduledAt?: Date | undefined;
  /** As in {@link ScheduleContext.attempt}; absent for a first attempt. */
  readonly attempt?: number | undefined;
  /** `undefined` if its instance crashed or lost leadership. */
  readonly durationMs: number | undefined;
  /** When the next leader recorded the failure of a run that a crash or a shutdown had cut short. */
  readonly reportedAt?: Date | undefined;
  /** Host name and process ID of the instance, separated by a space. */
  readonly by: string;
  /** Who asked for the run with {@link JobHandle.requestRun}; `undefined` for any other run. */
  readonly requestedBy: string | undefined;
  /** The reason that they gave. */
  readonly reason?: string | undefined;
  /** The request that the run belongs to. */
  readonly request?: JobRequestRef | undefined;
  /** What a failed run threw. The message is not stored, because it may contain a secret. */
  readonly error: { readonly name: string | undefined; readonly code: string | undefined } | undefined;
}

/** A pause, or a request for a run. */
export interface JobOrder extends Authorship {
  /** The name of who gave it, in their own words. It is not authenticated. */
  readonly by: string;
  /** When, by their clock; `undefined` if the key was written by hand. */
  readonly at: Date | undefined;
  readonly reason: string | undefined;
}

/** Identifies a request for runs. */
export interface JobRequestRef extends Authorship {
  /** Pass it to {@link JobHandle.withdraw}. */
  readonly id: string;
  /** The first past slot; `undefined` for a further run, which has no slot. */
  readonly from: Date | undefined;
  /** The last past slot. */
  readonly to: Date | undefined;
}

export type JobKind = "schedule" | "singleton";

export type RunStart = Pick<
  JobResult,
  "startedAt" | "scheduledAt" | "attempt" | "by" | "requestedBy" | "reason" | "request"
>;

export interface JobHistory {
  readonly kind: JobKind;
  /** Newest first. */
  readonly results: readonly JobResult[];
  /** The requested run that has started and not ended. */
  readonly requested: RunStart | undefined;
}

export const maxResults = 10;

export const emptyHistory = (kind: JobKind): JobHistory => ({ kind, results: [], requested: undefined });

export const withResult = ({ kind, results }: JobHistory, result: JobResult): JobHistory => ({
  kind,
  results: [result, ...results].slice(0, maxResults),
  requested: undefined,
});

/** A singleton records no success while it runs, so this long without a failure counts as one. */
const singletonRecoveryMs = 10 * 60_000;

const endMsOf = ({ startedAt, durationMs = 0 }: JobResult): number => startedAt.getTime() + durationMs;

/** Counts the failures since the last success. An interrupted run counts only once it is known not to be repeated. */
export function consecutiveFailures(kind: JobKind, results: readonly JobResult[], nowMs: number): number {
  let count = 0;
  let laterMs = nowMs;
  for (const result of results) {
    if (result.state === "done") break;
    if (kind === "singleton" && laterMs - endMsOf(result) > singletonRecoveryMs) break;
    if (result.state === "failed") count += 1;
    laterMs = endMsOf(result);
  }
  return count;
}

/** Publishes when the job last failed twice in a row, unless it has succeeded since. */
export function publishFailing(name: string, { kind, results }: JobHistory, nowMs: number): void {
  const last = results.find(({ state }) => state === "failed");
  if (last === undefined || consecutiveFailures(kind, results, nowMs) < 2) return;
  jobFailingChannel.publish({ kind, name, failedAt: last.reportedAt ?? new Date(endMsOf(last)) });
}

/** Publishes the newest result of `history`. */
export function publishResult(name: string, history: JobHistory): void {
  const { kind, results } = history;
  const newest = results[0]!;
  const failures = consecutiveFailures(kind, results, endMsOf(newest));
  jobRunChannel.publish({ kind, name, state: newest.state, durationMs: newest.durationMs, failures });
  publishFailing(name, history, endMsOf(newest));
}

const textOf = (value: unknown): string | undefined => (typeof value === "string" ? value : undefined);

function toStart(value: unknown): RunStart | undefined {
  const { startedAt, scheduledAt, attempt, by, requestedBy, reason, request } = fieldsOf(value);
  const date = toDate(startedAt);
  if (date === undefined) return undefined;
  return {
    startedAt: date,
    scheduledAt: toDate(scheduledAt),
    attempt: toCount(attempt),
    by: textOf(by) ?? "",
    requestedBy: textOf(requestedBy),
    reason: textOf(reason),
    request: toOrigin(request),
  };
}

function toOrigin(value: unknown): JobResult["request"] {
  const { id, from, to, user } = fieldsOf(value);
  const isId = typeof id === "string" && /^\d{1,18}$/.test(id);
  return isId ? { id, from: toDate(from), to: toDate(to), ...statedUser(user) } : undefined;
}

function toResult(value: unknown): JobResult | undefined {
  const start = toStart(value);
  const { state, durationMs, error } = fieldsOf(value);
  const reportedAt = toDate(fieldsOf(value)["reportedAt"]);
  if (start === undefined || (state !== "done" && state !== "failed" && state !== "interrupted")) return undefined;
  return {
    ...start,
    state,
    durationMs: typeof durationMs === "number" ? durationMs : undefined,
    ...(reportedAt && { reportedAt }),
    error: error === undefined ? undefined : identifyError(error),
  };
}

/** Returns the kind of job that a history or an order names. */
export function decodeKind(text = ""): JobKind | undefined {
  const { kind } = parseFields(text);
  return kind === "schedule" || kind === "singleton" ? kind : undefined;
}

/** Returns `undefined` for a value that is no history. */
export function decodeHistory(text = ""): JobHistory | undefined {
  const kind = decodeKind(text);
  const { results, requested } = parseFields(text);
  if (kind === undefined || !Array.isArray(results)) return undefined;
  const known = results.slice(0, maxResults).flatMap((result) => toResult(result) ?? []);
  return { kind, results: known, requested: toStart(requested) };
}

/** The kind identifies a paused singleton that has neither an instance nor a history. */
export const encodeOrder = (order: JobOrder, kind: JobKind): string => JSON.stringify({ ...order, kind });

/** Returns `undefined` for a value that is no {@link PausePeriod}. */
export function decodePeriod(text: string): PausePeriod | undefined {
  const fields = parseFields(text);
  const resumedAt = toDate(fields["resumedAt"]);
  return resumedAt && { pausedAt: toDate(fields["pausedAt"]), resumedAt };
}
