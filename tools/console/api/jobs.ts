// API routes that show, run, pause and resume schedules and singletons.
import { z } from "zod";
import {
  describeAuthor,
  JobHandle,
  type JobInfo,
  type JobOrder,
  type JobRequest,
  type JobResult,
  maxJobResults,
} from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { errorText, nextStartOf, rivalPatterns, slotOf } from "../../diagnostics/doctor/jobs.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route } from "../http/routes.ts";
import { nonEmptyString, validate } from "../http/validate.ts";
import { acquireLockView } from "../live/lock-view.ts";
import type {
  JobDetail,
  JobList,
  JobOrderRow,
  JobRequestRow,
  JobResponse,
  JobResultRow,
  JobRow,
} from "../shared/jobs.ts";

const timeout = "10s";
/** The limit of a job's records. A user's name may be longer. */
const maxAuthorLength = 200;

const named = z.object({ name: nonEmptyString });
const orderSchema = named.extend({
  action: z.enum(["run", "pause", "resume", "withdraw"]),
  id: z.string().optional(),
  reason: z.string().optional(),
  pausedAt: z.string().optional(),
});

export const jobRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/jobs",
    async read({ client, user, clock }): Promise<JobList> {
      using pooled = await acquireLockView(client, user, clock);
      const { jobs, ...scan } = await pooled.view.jobs.get();
      return { ...scan, jobs: jobs.map(toRow).map((row) => ({ ...row, results: row.results.slice(0, 1) })) };
    },
  },
  {
    method: "GET",
    path: "/jobs/detail",
    async read({ client, query, signal }): Promise<JobDetail> {
      const { name } = validate(named, Object.fromEntries(query));
      const job = await new JobHandle(client, name).inspect({ timeout, signal });
      return { job: job && toRow(job) };
    },
  },
  {
    method: "POST",
    path: "/jobs/order",
    async write({ client, user = "console", body, signal }): Promise<JobResponse> {
      const { name, action, reason, pausedAt, id } = validate(orderSchema, body);
      const job = new JobHandle(client, name);
      if (action === "resume") return { isChanged: await resume(job, pausedAt, signal) };
      if (action === "withdraw")
        return { isChanged: await job.withdraw(validate(nonEmptyString, id), { timeout, signal }) };
      const options = { by: user.slice(0, maxAuthorLength), reason: reason || undefined, timeout, signal } as const;
      return { isChanged: await (action === "run" ? job.requestRun(options) : job.pause(options)) };
    },
    async findOutcome({ client, body, signal }): Promise<JobResponse | undefined | "unknown"> {
      const { name, action, id } = validate(orderSchema, body);
      const job = await new JobHandle(client, name).inspect({ timeout, signal });
      const isDone = job === undefined ? "unknown" : hasEffect(job, action, id);
      return isDone === "unknown" ? isDone : isDone ? { isChanged: true } : undefined;
    },
  },
];

function hasEffect(
  job: JobInfo,
  action: z.output<typeof orderSchema>["action"],
  id: string | undefined,
): boolean | "unknown" {
  switch (action) {
    case "pause":
      return job.pause !== undefined;
    case "resume":
      return job.pause === undefined;
    case "run":
      // A request that is gone may have run already, so it is never repeated.
      return job.requests.some(({ from }) => from === undefined) || "unknown";
    case "withdraw":
      if (job.requests.some((request) => request.id === id)) return false;
      // Its last run may have started before the withdrawal arrived.
      return ![job.running, ...job.results].some((run) => run?.request?.id === id) || "unknown";
  }
}

async function resume(job: JobHandle, pausedAt: string | undefined, signal: AbortSignal): Promise<boolean> {
  // A pause that was written by hand has no time.
  if (await job.resume({ pausedAt: pausedAt ? new Date(pausedAt) : undefined, timeout, signal })) return true;
  const pause = (await job.inspect({ timeout, signal }))?.pause;
  if (pause === undefined) return false;
  const cause = `${toOrderRow(pause).by} has paused it again; close this dialog to see that pause`;
  throw new ApiError("CONFLICT", `failed to resume job ${job.name}: ${cause}`);
}

function toRow(job: JobInfo): JobRow {
  const { name, kind, pattern, timeZone, leader } = job;
  const info = leader?.info;
  return {
    name,
    kind,
    pattern,
    timeZone,
    rivalPatterns: rivalPatterns(job),
    nextRunAt: nextStartOf(job)?.toJSON(),
    leader: leader && {
      leaseId: formatLeaseId(leader.leaseId),
      ...(info && { host: info.host, processId: info.pid, service: info.service }),
    },
    instances: job.instances.length,
    restarting: job.instances.filter(({ isRestarting }) => isRestarting).length,
    retry: job.retry && { slot: job.retry.scheduledAt.toJSON(), attempt: job.retry.attempt },
    runningSince: job.running?.startedAt.toJSON(),
    pause: job.pause && toOrderRow(job.pause),
    requests: job.requests.map(toRequestRow),
    results: job.results.map(toResultRow),
    failures: job.consecutiveFailures,
    mayHaveMoreFailures: job.results.length >= maxJobResults && job.results.every(({ state }) => state !== "done"),
  };
}

const toOrderRow = (order: JobOrder): JobOrderRow => ({
  by: describeAuthor(order, order.by),
  at: order.at?.toJSON() ?? "",
  reason: order.reason,
});

function toRequestRow(request: JobRequest): JobRequestRow {
  const { id, next, to, remainingRuns: count } = request;
  return { ...toOrderRow(request), id, slots: next && to && { next: next.toJSON(), last: to.toJSON(), count } };
}

function toResultRow(result: JobResult): JobResultRow {
  const { state, attempt, durationMs, by, requestedBy, request = {} } = result;
  return {
    state,
    startedAt: result.startedAt.toJSON(),
    slot: slotOf(result)?.toJSON(),
    attempt,
    durationMs,
    by,
    requestedBy: requestedBy === undefined ? undefined : describeAuthor(request, requestedBy),
    error: errorText(result) || undefined,
  };
}
