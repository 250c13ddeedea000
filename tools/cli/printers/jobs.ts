// The output of `job list` and `job show`.

import { goDuration } from "../../../lib/text/go-text.ts";
import type { JobInfo, JobInstance, JobOrder, JobResult } from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { errorText, lateSlotMs, patternText, rivalPatterns } from "../../diagnostics/doctor/jobs.ts";
import { describeHolder } from "../../diagnostics/explain/explanation.ts";
import { lines, table, timeOf } from "./report.ts";

function instanceJson({ info, leaseId, isControllable, pattern, timeZone }: JobInstance): object {
  const { host, pid, service, label } = info ?? {};
  return { host, pid, service, label, leaseId: formatLeaseId(leaseId), isControllable, pattern, timeZone };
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

const resultText = (result: JobResult): string => `${result.state} ${errorText(result)}`.trimEnd();

const orderText = ({ by, at, reason }: JobOrder): string =>
  `by ${by}${at === undefined ? "" : ` at ${timeText(at)}`}${reason === undefined ? "" : `: ${reason}`}`;

function stateText({ kind, pause, leader, running, consecutiveFailures: failures }: JobInfo): string {
  if (running !== undefined) return pause === undefined ? "running" : "running, paused";
  if (pause !== undefined) return "paused";
  // A singleton leaves the election between a failure and its restart, which looks the same as a stopped process.
  if (leader === undefined) return kind === "singleton" && failures > 0 ? "restarting or stopped" : "no instance";
  return kind === "singleton" ? "running" : "waiting";
}

const nextText = ({ nextRunAt }: JobInfo, nowMs: number): string =>
  nextRunAt === undefined ? "" : timeText(nextRunAt) + (nowMs - nextRunAt.getTime() > lateSlotMs ? " (overdue)" : "");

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

export function jobText(job: JobInfo, nowMs: number): string {
  const { running, pause, request, results } = job;
  const disagree = rivalPatterns(job).length > 0;
  const facts: readonly (readonly [string, string | undefined])[] = [
    [job.kind === "schedule" ? "Schedule" : "Singleton", job.name],
    ["Pattern", patternText(job)],
    ["Warning", disagree ? "the instances disagree on the pattern, and only that of the leader runs" : undefined],
    ["State", stateText(job)],
    ["Paused", pause && orderText(pause)],
    ["Requested", request && orderText(request)],
    ["Running", running && `on ${running.by} since ${timeText(running.startedAt)}`],
    ["Next run", nextText(job, nowMs)],
    ...job.instances.map((instance) => {
      const own = disagree ? `, with ${patternText(instance) || "no pattern"}` : "";
      const text =
        instanceText(instance) + own + (instance.isControllable ? "" : ", which ignores pauses and requests");
      return [instance === job.leader ? "Leader" : "Standby", text] as const;
    }),
  ];
  const head = lines(facts.flatMap(([label, text]) => (text ? [`${`${label}:`.padEnd(11)}${text}`] : [])));
  if (results.length === 0) return `${head}No run has ended yet.\n`;
  const rows = results.map((result) => [
    timeText(result.startedAt),
    durationText(result),
    resultText(result),
    result.by,
    result.requestedBy ?? "",
    result.reason ?? "",
  ]);
  return head + table(["Started", "Duration", "Result", "Instance", "Requested By", "Reason"], rows);
}
