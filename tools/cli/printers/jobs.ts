// The output of `job list` and `job show`.

import { goDuration } from "../../../lib/text/go-text.ts";
import {
  describeAuthor,
  type JobInfo,
  type JobInstance,
  type JobOrder,
  type JobRequest,
  type JobResult,
} from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import {
  errorText,
  lateSlotMs,
  nextStartOf,
  patternText,
  rivalPatterns,
  slotOf,
} from "../../diagnostics/doctor/jobs.ts";
import { describeHolder } from "../../diagnostics/explain/explanation.ts";
import { lines, table, timeOf } from "./report.ts";

function instanceJson({ info, leaseId, key: _key, token: _token, ...rest }: JobInstance): object {
  const { host, pid, service, label } = info ?? {};
  return { host, pid, service, label, leaseId: formatLeaseId(leaseId), ...rest };
}

export const jobJson = (job: JobInfo): object => ({
  ...job,
  leader: job.leader && instanceJson(job.leader),
  instances: job.instances.map(instanceJson),
});

const timeText = (date: Date): string => timeOf(date.getTime());
const instanceText = ({ info, leaseId }: JobInstance): string => describeHolder(info, leaseId);
const durationText = ({ durationMs }: JobResult): string =>
  durationMs === undefined ? "unknown" : goDuration(durationMs * 1e6);

const attemptText = ({ attempt }: Pick<JobResult, "attempt">): string =>
  attempt === undefined ? "" : ` (attempt ${attempt})`;
const resultText = (result: JobResult): string =>
  `${result.state} ${errorText(result)}`.trimEnd() + attemptText(result);

function slotText(run: Pick<JobResult, "scheduledAt" | "request">): string {
  const slot = slotOf(run);
  return slot === undefined ? "" : timeText(slot);
}

/** The instance and the time, by which to find a run in the logs. */
function whereText({ by, startedAt, durationMs }: JobResult): string {
  const time =
    durationMs === undefined ? `after ${timeText(startedAt)}` : `at ${timeOf(startedAt.getTime() + durationMs)}`;
  return `on ${by.replace(/ (\d+)$/, " (pid $1)")} ${time}`;
}

export const endText = (result: JobResult): string =>
  `${slotText(result) || "Run"}: ${resultText(result)} ${whereText(result)}`;

function orderText(order: JobOrder): string {
  const { by, at, reason } = order;
  return `by ${describeAuthor(order, by)}${at === undefined ? "" : ` at ${timeText(at)}`}${reason === undefined ? "" : `: ${reason}`}`;
}

export function slotsText({ from, to, runs }: Pick<JobRequest, "from" | "to" | "runs">): string {
  if (from === undefined || to === undefined) return "a run";
  return runs === 1 ? `the slot ${timeText(from)}` : `${runs} slots from ${timeText(from)} to ${timeText(to)}`;
}

export const requestText = (request: JobRequest): string =>
  `ID ${request.id}, ${slotsText({ from: request.next, to: request.to, runs: request.remainingRuns })}, ${orderText(request)}`;

function stateText({ kind, pause, leader, instances, running, retry }: JobInfo): string {
  if (running !== undefined) return pause === undefined ? "running" : "running, paused";
  if (pause !== undefined) return "paused";
  if (leader === undefined) return instances.some(({ isRestarting }) => isRestarting) ? "restarting" : "no instance";
  return kind === "singleton" ? "running" : retry === undefined ? "waiting" : "retrying";
}

function nextText(job: JobInfo, nowMs: number): string {
  const dueAt = nextStartOf(job);
  return dueAt === undefined ? "" : timeText(dueAt) + (nowMs - dueAt.getTime() > lateSlotMs ? " (overdue)" : "");
}

export function jobTable(jobs: readonly JobInfo[], nowMs: number): string {
  const lastText = ({ results: [last], consecutiveFailures: failures }: JobInfo): string =>
    last === undefined ? "" : resultText(last) + (failures > 1 ? ` (${failures} in a row)` : "");
  return table(
    ["Job", "Pattern", "State", "Next Run", "Instance", "Last Result"],
    jobs.map((job) => [
      job.name,
      job.kind === "singleton" ? "singleton" : patternText(job),
      stateText(job),
      nextText(job, nowMs),
      job.leader === undefined ? "" : instanceText(job.leader),
      lastText(job),
    ]),
  );
}

function ignoredText({ isControllable, runsPastSlots }: JobInstance, requests: readonly JobRequest[]): string {
  if (!isControllable) return ", which ignores pauses and requests";
  return !runsPastSlots && requests.some(({ from }) => from !== undefined) ? ", which ignores past slots" : "";
}

export function jobText(job: JobInfo, nowMs: number): string {
  const { running, retry, pause, requests, results } = job;
  const failure = job.consecutiveFailures > 0 ? results.find(({ state }) => state === "failed") : undefined;
  const disagree = rivalPatterns(job).length > 0;
  const facts: readonly (readonly [string, string | undefined])[] = [
    [job.kind === "schedule" ? "Schedule" : "Singleton", job.name],
    ["Pattern", patternText(job)],
    ["Warning", disagree ? "the instances disagree on the pattern, and only that of the leader runs" : undefined],
    ["State", stateText(job)],
    ["Paused", pause && orderText(pause)],
    ...requests.map((request) => ["Requested", requestText(request)] as const),
    [
      "Running",
      running &&
        `${slotText(running)}${attemptText(running)} on ${running.by} since ${timeText(running.startedAt)}`.trimStart(),
    ],
    ["Failed", failure && `${whereText(failure)}; the log of that process has the error`],
    [
      "Retry",
      retry && `attempt ${retry.attempt} of the slot ${timeText(retry.scheduledAt)}${pause ? ", after the pause" : ""}`,
    ],
    ["Next run", nextText(job, nowMs)],
    ...job.instances.map((instance) => {
      const own = disagree ? `, with ${patternText(instance) || "no pattern"}` : "";
      const text = instanceText(instance) + own + ignoredText(instance, requests);
      return [instance === job.leader ? "Leader" : instance.isRestarting ? "Backoff" : "Standby", text] as const;
    }),
  ];
  const head = lines(facts.flatMap(([label, text]) => (text ? [`${`${label}:`.padEnd(11)}${text}`] : [])));
  if (results.length === 0) return `${head}No run has ended yet.\n`;
  const rows = results.map((result) => [
    timeText(result.startedAt),
    slotText(result),
    durationText(result),
    resultText(result),
    result.by,
    result.requestedBy === undefined ? "" : describeAuthor(result.request ?? {}, result.requestedBy),
    result.reason ?? "",
  ]);
  const headings = ["Started", "Slot", "Duration", "Result", "Instance", "Requested By", "Reason"];
  const inUse = (cells: readonly string[]): readonly string[] =>
    cells.filter((_, column) => rows.some((row) => row[column] !== ""));
  return head + table(inUse(headings), rows.map(inUse));
}
