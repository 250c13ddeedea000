// Reads the state of one schedule or singleton from its keys.

import type { Client } from "../../sdk/index.ts";
import { parseFields } from "../../sdk/internal/json-fields.ts";
import { ignoreDenial } from "../../sdk/internal.ts";
import { overdueAfterMs } from "../internal/run-monitor.ts";
import {
  type Contender,
  jobOf,
  jobPrefix,
  type LockContender,
  lenientText,
  toLockContender,
} from "../ownership/contenders.ts";
import { readLockState } from "../ownership/lock-state.ts";
import {
  consecutiveFailures,
  controlsVersion,
  decodeHistory,
  decodeOrder,
  historyKey,
  type JobOrder,
  type JobResult,
  pauseKey,
  type RunStart,
  requestKey,
} from "./job-records.ts";
import { decodeCandidate, decodeRecord, nextSlotOf, type ScheduleRecord, splitPattern } from "./schedule-record.ts";

/** A process that runs a job, or stands by for it. */
export interface JobInstance extends LockContender {
  /** Whether its SDK obeys {@link pauseJob} and {@link runJob}. */
  readonly isControllable: boolean;
}

/** The state of a schedule or singleton, returned by {@link inspectJob}. */
export interface JobInfo {
  readonly name: string;
  readonly kind: "schedule" | "singleton";
  /** The cron pattern of a schedule's last leader. */
  readonly pattern: string | undefined;
  readonly timeZone: string | undefined;
  /** The first slot that has not run. It is in the past if the schedule is overdue, and `undefined` while it is paused. */
  readonly nextRunAt: Date | undefined;
  /** The instance that runs the job; `undefined` if there is none. */
  readonly leader: JobInstance | undefined;
  /** All instances, the leader first. */
  readonly instances: readonly JobInstance[];
  /** The run of a schedule that is in progress. */
  readonly running: Pick<JobResult, "startedAt" | "by" | "requestedBy"> | undefined;
  readonly pause: JobOrder | undefined;
  /** A requested run that has not started. */
  readonly request: JobOrder | undefined;
  /** The last ten results, newest first. */
  readonly results: readonly JobResult[];
  /** How many of those have failed since the last success. */
  readonly failures: number;
}

/** What the commands and the tools need besides. */
export interface StoredJob {
  readonly info: JobInfo;
  /** The store revision before the first read. */
  readonly revision: bigint;
  /** The mod revision of `<name>`, if that is the record of a schedule. */
  readonly recordRevision: bigint | undefined;
  /** Whether the last slot that ended exceeded `runTimeout`. */
  readonly hasTimedOut: boolean;
  /** How long a run may take before that is worth a warning. */
  readonly overdueAfterMs: number;
}

/** Returns `undefined` unless a candidate or a history says that the name is a job. */
export async function readJob(client: Client, name: string, signal: AbortSignal): Promise<StoredJob | undefined> {
  const read = { codec: lenientText, signal };
  const { holders, waiters, revision } = await readLockState(client, name, {
    signal,
    timeout: Number.POSITIVE_INFINITY,
  });
  const { items } = await client.kv.list({ prefix: jobPrefix(name) }, { ...read, limit: 100 });
  const valueAt = (key: string): string | undefined => items.find((item) => item.key === key)?.value;
  const history = decodeHistory(valueAt(historyKey(name)));
  const candidates = [...holders, ...waiters].filter(({ kind }) => kind === "mutex");
  const kind = candidates.map(({ value }) => jobOf(value)).find((job) => job !== undefined) ?? history?.kind;
  if (kind === undefined) return undefined;
  // A role on the prefix does not cover the name.
  const stored = kind === "schedule" ? await client.kv.get(name, read).catch(ignoreDenial) : undefined;
  const record = decodeRecord(stored?.value);
  const leading = holders.find((holder) => holder.kind === "mutex");
  const instances = candidates.map(toInstance);
  const leader = leading && instances[0];
  const [pause, request] = [pauseKey, requestKey].map((keyOf) => {
    const value = valueAt(keyOf(name));
    return value === undefined ? undefined : decodeOrder(value);
  });
  const results = history?.results ?? [];
  const info: JobInfo = {
    name,
    kind,
    ...splitPattern(record.pattern),
    nextRunAt: pause === undefined ? nextSlotOf(record) : undefined,
    leader,
    instances,
    running: [history?.requested, slotRunOf(record)].find((run) => isRunOf(leader, run)),
    pause,
    request,
    results,
    failures: consecutiveFailures(results),
  };
  return {
    info,
    revision,
    recordRevision: record.pattern === undefined ? undefined : stored?.modRevision,
    hasTimedOut: record.timedOut === true,
    overdueAfterMs: overdueAfterMs(leading && decodeCandidate(leading.value)?.runTimeoutMs),
  };
}

const toInstance = (candidate: Contender): JobInstance => ({
  ...toLockContender(candidate),
  isControllable: Number(parseFields(candidate.value)["controls"]) >= controlsVersion,
});

const slotRunOf = ({ run }: ScheduleRecord): RunStart | undefined =>
  run?.state === "running" ? { startedAt: run.startedAt, by: run.by, requestedBy: undefined } : undefined;

/** The record of a run that crashed has no end either, but it is older than the leader's campaign or from another process. */
function isRunOf(leader: JobInstance | undefined, run: RunStart | undefined): boolean {
  const info = leader?.info;
  return info !== undefined && run?.by === `${info.host} ${info.pid}` && run.startedAt >= info.requestedAt;
}
