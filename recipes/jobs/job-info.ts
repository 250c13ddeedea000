// Reads the state of one schedule or singleton from its keys.

import { parseFields } from "../../lib/text/json-fields.ts";
import { type Client, type KeyValue, op } from "../../sdk/index.ts";
import { readVerifiedUsers } from "../internal/authorship.ts";
import { decodeOrder } from "../internal/order.ts";
import { overdueAfterMs } from "../internal/run-monitor.ts";
import {
  type Contender,
  jobOf,
  type LockContender,
  lenientText,
  toContender,
  toLockContender,
} from "../ownership/contenders.ts";
import { readLockState } from "../ownership/lock-state.ts";
import {
  consecutiveFailures,
  controlPrefix,
  controlsVersions,
  decodeHistory,
  decodeKind,
  decodePeriod,
  historyKey,
  instancesPrefix,
  type JobOrder,
  type JobResult,
  jobKeys,
  pauseKey,
  type RunStart,
  resumedKey,
} from "./job-records.ts";
import {
  type JobRequest,
  keyOfRequest,
  maxRequests,
  requestsAmong,
  revisionOfId,
  type StoredRequest,
  withUniqueIds,
} from "./job-requests.ts";
import {
  decodeCandidate,
  decodeRecord,
  nextSlotOf,
  positionOf,
  type ScheduleRecord,
  splitPattern,
} from "./schedule-record.ts";
import { readSchedule } from "./schedule-store.ts";
import { startOf } from "./unfinished-runs.ts";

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
  /** All instances, the leader first. */
  readonly instances: readonly (LockContender & {
    /** Whether its SDK obeys a pause and a request for a run. */
    readonly isControllable: boolean;
    /** Whether its SDK runs past slots, and reports the result of a request to {@link JobHandle.run}. */
    readonly runsPastSlots: boolean;
    /** Whether it waits for its `restartDelay`, and is therefore no candidate. */
    readonly isRestarting: boolean;
    /** The cron pattern that it would run as the leader; `undefined` for a singleton. */
    readonly pattern: string | undefined;
    readonly timeZone: string | undefined;
  })[];
  /** The run of a schedule that is in progress. */
  readonly running: Omit<JobResult, "state" | "durationMs" | "reportedAt" | "error"> | undefined;
  /** A failed slot that waits for its next attempt; see {@link ScheduleOptions.retry}. No later slot starts before that. */
  readonly retry: { readonly scheduledAt: Date; readonly attempt: number; readonly at: Date } | undefined;
  readonly pause: JobOrder | undefined;
  /** The requests that have a run left to start, in the order in which they run. */
  readonly requests: readonly JobRequest[];
  /** The first of `requests`. */
  readonly request: JobRequest | undefined;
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
  /** The mod revision of the pause. */
  readonly pauseRevision: bigint | undefined;
  /** The requests of `info` in the same order, with their keys, and with their revisions as IDs. */
  readonly storedRequests: readonly StoredRequest[];
  /** As in {@link ScheduleRecord.pattern}. */
  readonly pattern: string | undefined;
  /** The first slot that the schedule may still run by itself; `undefined` if it skips those of the present pause. */
  readonly pendingFrom: Date | undefined;
  /** Whether the last run that ended exceeded `runTimeout`. */
  readonly hasTimedOut: boolean;
  /** How long a run may take before that is worth a warning. */
  readonly overdueAfterMs: number;
}

/** Returns `undefined` unless a candidate, a history or a pause says that the name is a job. */
export async function readJob(client: Client, name: string, signal: AbortSignal): Promise<StoredJob | undefined> {
  const call = { signal, timeout: Number.POSITIVE_INFINITY };
  const { holders, waiters, revision } = await readLockState(client, name, call);
  const read = client
    .txn()
    .then(
      op.list({ prefix: controlPrefix(name) }, { codec: lenientText, limit: jobKeys(name).length + maxRequests }),
      op.list({ prefix: instancesPrefix(name) }, { codec: lenientText }),
      op.get(historyKey(name), { codec: lenientText }),
    );
  const [controlList, markers, storedHistory] = (await read.commit({ signal })).responses;
  const controls = controlList?.items ?? [];
  const controlAt = (key: string): KeyValue | undefined => controls.find((kv) => kv.key === key);
  const storedPause = controlAt(pauseKey(name));
  const [historyText, pauseText, resumedText] = [storedHistory, storedPause, controlAt(resumedKey(name))].map(
    (kv) => kv?.value,
  );
  const candidates = [...holders, ...waiters].filter(({ kind }) => kind === "mutex");
  const everyone = [...candidates, ...restartingAmong(markers?.items ?? [], candidates)];
  const kinds = [...everyone.map(({ value }) => jobOf(value)), decodeKind(historyText), decodeKind(pauseText)];
  const kind = kinds.find((each) => each !== undefined);
  if (kind === undefined) return undefined;
  // The history is read again, so that it is of the same revision as the record.
  const schedule = kind === "schedule" ? await readSchedule(client, name, call) : undefined;
  const history = schedule === undefined ? decodeHistory(historyText) : schedule.history;
  const record = schedule?.record ?? decodeRecord(undefined);
  const leading = holders.find((holder) => holder.kind === "mutex");
  const instances = everyone.map((each, index) => toInstance(each, index >= candidates.length));
  const leader = leading && instances[0];
  const pause = pauseText === undefined ? undefined : decodeOrder(pauseText);
  const results = history?.results ?? [];
  const storedRequests = requestsAmong(name, controls);
  const requests = withUniqueIds(storedRequests);
  const { run, retryAt, attempt = 1 } = record;
  const runsAllMissed = everyone.some(({ value }) => decodeCandidate(value)?.runsAllMissed);
  const info: JobInfo = {
    name,
    kind,
    ...splitPattern(record.pattern),
    nextRunAt: pause === undefined ? nextSlotOf(afterPause(record, resumedText, client.clock.wallMs())) : undefined,
    leader,
    instances,
    running: [history?.requested, slotRunOf(record)].find((run) => isRunOf(leader, run)),
    retry:
      run?.state === "failed" && retryAt
        ? { scheduledAt: run.scheduledAt, attempt: attempt + 1, at: retryAt }
        : undefined,
    pause,
    requests,
    request: requests[0],
    results,
    consecutiveFailures: consecutiveFailures(kind, results, client.clock.wallMs()),
  };
  const isRecord = record.pattern !== undefined && record.since !== undefined;
  return {
    info,
    revision,
    recordRevision: isRecord ? schedule?.revision : undefined,
    pauseRevision: storedPause?.modRevision,
    storedRequests,
    pattern: record.pattern,
    pendingFrom: runsAllMissed ? nextSlotOf(record) : info.nextRunAt,
    hasTimedOut: record.timedOut === true,
    overdueAfterMs: overdueAfterMs(leading && decodeCandidate(leading.value)?.runTimeoutMs),
  };
}

/** Replaces the stated users of the pause and the requests by those that the server has recorded. */
export async function withVerifiedUsers(client: Client, job: StoredJob, signal: AbortSignal): Promise<StoredJob> {
  const { info, pauseRevision } = job;
  const origins = [...info.requests, ...[info.running, ...info.results].flatMap((run) => run?.request ?? [])];
  const writes = origins.map((origin) => ({ key: keyOfRequest(info.name, origin), revision: revisionOfId(origin.id) }));
  if (pauseRevision !== undefined) writes.push({ key: pauseKey(info.name), revision: pauseRevision });
  const userAt = await readVerifiedUsers(client, writes, signal);
  const verify = <T extends { readonly id: string }>(request: T): T => ({
    ...request,
    ...userAt(revisionOfId(request.id)),
  });
  const verifyRun = <T extends RunStart>(run: T): T => ({ ...run, request: run.request && verify(run.request) });
  const requests = info.requests.map(verify);
  const pause = info.pause && { ...info.pause, ...userAt(pauseRevision) };
  const running = info.running && verifyRun(info.running);
  return {
    ...job,
    info: { ...info, pause, requests, request: requests[0], running, results: info.results.map(verifyRun) },
  };
}

/** An instance keeps its marker while it campaigns again. Like the candidates, instances that share a session count once. */
function restartingAmong(markers: readonly KeyValue[], candidates: readonly Contender[]): readonly Contender[] {
  const known = markers.filter(({ value }) => jobOf(value) !== undefined);
  const byLease = new Map(known.map((kv) => [kv.leaseId, toContender(kv)]));
  for (const leaseId of [0n, ...candidates.map((candidate) => candidate.leaseId)]) byLease.delete(leaseId);
  return [...byLease.values()];
}

/** Leaves out the slots of a pause that has ended without a leader. One that runs `all` of them is not known to do so yet. */
function afterPause(record: ScheduleRecord, resumedText: string | undefined, nowMs: number): ScheduleRecord {
  const resumedMs = decodePeriod(resumedText ?? "")?.resumedAt.getTime() ?? 0;
  return { ...record, since: new Date(Math.max(positionOf(record).getTime(), Math.min(resumedMs, nowMs))) };
}

function toInstance(candidate: Contender, isRestarting: boolean): JobInstance {
  const version = Number(parseFields(candidate.value)["controls"]);
  return {
    ...toLockContender(candidate),
    ...splitPattern(decodeCandidate(candidate.value)?.pattern),
    isControllable: version >= controlsVersions.basic,
    runsPastSlots: version >= controlsVersions.slots,
    isRestarting,
  };
}

const slotRunOf = (record: ScheduleRecord): RunStart | undefined =>
  record.run?.state === "running" ? startOf(record.run, record) : undefined;

/** The record of a run that crashed has no end either, but it is older than the leader's campaign or from another process. */
function isRunOf(leader: JobInstance | undefined, run: RunStart | undefined): boolean {
  const info = leader?.info;
  return info !== undefined && run?.by === `${info.host} ${info.pid}` && run.startedAt >= info.requestedAt;
}
