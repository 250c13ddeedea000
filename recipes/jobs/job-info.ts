// Reads the state of one schedule or singleton from its keys.

import { parseFields } from "../../lib/text/json-fields.ts";
import { type Client, op } from "../../sdk/index.ts";
import { overdueAfterMs } from "../internal/run-monitor.ts";
import { type Contender, jobOf, type LockContender, lenientText, toLockContender } from "../ownership/contenders.ts";
import { readLockState } from "../ownership/lock-state.ts";
import {
  consecutiveFailures,
  controlsVersion,
  decodeHistory,
  decodeKind,
  decodeOrder,
  decodePeriod,
  type JobOrder,
  type JobResult,
  jobKeys,
  type RunStart,
} from "./job-records.ts";
import {
  decodeCandidate,
  decodeRecord,
  nextSlotOf,
  positionOf,
  type ScheduleRecord,
  splitPattern,
} from "./schedule-record.ts";
import { readSchedule } from "./schedule-store.ts";

/** A process that runs a job, or stands by for it. */
export type JobInstance = JobInfo["instances"][number];

/** The state of a schedule or singleton, returned by {@link JobHandle.inspect}. */
export interface JobInfo {
  readonly name: string;
  readonly kind: "schedule" | "singleton";
  /** The cron pattern of a schedule's last leader. */
  readonly pattern: string | undefined;
  readonly timeZone: string | undefined;
  /** The first slot that has not run. It is in the past if the schedule is overdue, and `undefined` while it is paused. */
  readonly nextRunAt: Date | undefined;
  /** The instance that runs the job; `undefined` if there is none. */
  readonly leader: JobInfo["instances"][number] | undefined;
  /** All instances, the leader first. One that waits for its `restartDelay` is missing. */
  readonly instances: readonly (LockContender & {
    /** Whether its SDK obeys a pause and a request for a run. */
    readonly isControllable: boolean;
    /** The cron pattern that it would run as the leader; `undefined` for a singleton. */
    readonly pattern: string | undefined;
    readonly timeZone: string | undefined;
  })[];
  /** The run of a schedule that is in progress. */
  readonly running: Pick<JobResult, "startedAt" | "by" | "requestedBy" | "reason"> | undefined;
  readonly pause: JobOrder | undefined;
  /** A requested run that has not started. */
  readonly request: JobOrder | undefined;
  /** The last ten results, newest first. */
  readonly results: readonly JobResult[];
  /** How many of those have failed since the last success. For a singleton, ten minutes without a failure are one. */
  readonly consecutiveFailures: number;
}

/** What the commands and the tools need besides. */
export interface StoredJob {
  readonly info: JobInfo;
  /** The store revision before the first read. */
  readonly revision: bigint;
  /** The mod revision of `<name>`, if that is the record of a schedule. */
  readonly recordRevision: bigint | undefined;
  /** Whether the last run that ended exceeded `runTimeout`. */
  readonly hasTimedOut: boolean;
  /** How long a run may take before that is worth a warning. */
  readonly overdueAfterMs: number;
}

/** Returns `undefined` unless a candidate, a history or a pause says that the name is a job. */
export async function readJob(client: Client, name: string, signal: AbortSignal): Promise<StoredJob | undefined> {
  const call = { signal, timeout: Number.POSITIVE_INFINITY };
  const { holders, waiters, revision } = await readLockState(client, name, call);
  const read = client.txn().then(...jobKeys(name).map((key) => op.get(key, { codec: lenientText })));
  const [historyText, pauseText, requestText, resumedText] = (await read.commit({ signal })).responses.map(
    (kv) => kv?.value,
  );
  const candidates = [...holders, ...waiters].filter(({ kind }) => kind === "mutex");
  const kinds = [...candidates.map(({ value }) => jobOf(value)), decodeKind(historyText), decodeKind(pauseText)];
  const kind = kinds.find((each) => each !== undefined);
  if (kind === undefined) return undefined;
  // The history is read again, so that it is of the same revision as the record.
  const schedule = kind === "schedule" ? await readSchedule(client, name, call) : undefined;
  const history = schedule === undefined ? decodeHistory(historyText) : schedule.history;
  const record = schedule?.record ?? decodeRecord(undefined);
  const leading = holders.find((holder) => holder.kind === "mutex");
  const instances = candidates.map(toInstance);
  const leader = leading && instances[0];
  const pause = pauseText === undefined ? undefined : decodeOrder(pauseText);
  const results = history?.results ?? [];
  const info: JobInfo = {
    name,
    kind,
    ...splitPattern(record.pattern),
    nextRunAt: pause === undefined ? nextSlotOf(afterPause(record, resumedText, client.clock.wallMs())) : undefined,
    leader,
    instances,
    running: [history?.requested, slotRunOf(record)].find((run) => isRunOf(leader, run)),
    pause,
    request: requestText === undefined ? undefined : decodeOrder(requestText),
    results,
    consecutiveFailures: consecutiveFailures(kind, results, client.clock.wallMs()),
  };
  const isRecord = record.pattern !== undefined && record.since !== undefined;
  return {
    info,
    revision,
    recordRevision: isRecord ? schedule?.revision : undefined,
    hasTimedOut: record.timedOut === true,
    overdueAfterMs: overdueAfterMs(leading && decodeCandidate(leading.value)?.runTimeoutMs),
  };
}

/** Leaves out the slots of a pause that has ended without a leader. One that runs `all` of them is not known to do so yet. */
function afterPause(record: ScheduleRecord, resumedText: string | undefined, nowMs: number): ScheduleRecord {
  const resumedMs = decodePeriod(resumedText ?? "")?.resumedAt.getTime() ?? 0;
  return { ...record, since: new Date(Math.max(positionOf(record).getTime(), Math.min(resumedMs, nowMs))) };
}

const toInstance = (candidate: Contender): JobInstance => ({
  ...toLockContender(candidate),
  ...splitPattern(decodeCandidate(candidate.value)?.pattern),
  isControllable: Number(parseFields(candidate.value)["controls"]) >= controlsVersion,
});

const slotRunOf = ({ run }: ScheduleRecord): RunStart | undefined =>
  run?.state === "running" ? { startedAt: run.startedAt, by: run.by, requestedBy: undefined } : undefined;

/** The record of a run that crashed has no end either, but it is older than the leader's campaign or from another process. */
function isRunOf(leader: JobInstance | undefined, run: RunStart | undefined): boolean {
  const info = leader?.info;
  return info !== undefined && run?.by === `${info.host} ${info.pid}` && run.startedAt >= info.requestedAt;
}
