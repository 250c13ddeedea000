// Request and response types of the jobs API. Times are ISO 8601, from the clock of the process that wrote them.
import type { HolderIdentity } from "./coordination.ts";

/** A pause, or a request for a run. */
export interface JobOrderRow {
  /** The user, whether that is only stated, and any name that they added. */
  readonly by: string;
  readonly at: string;
  readonly reason: string | undefined;
}

export interface JobRequestRow extends JobOrderRow {
  readonly id: string;
  /** The past slots that have not started. Absent for a further run, which has no slot. */
  readonly slots: { readonly next: string; readonly last: string; readonly count: number } | undefined;
}

export interface JobResultRow {
  readonly state: "done" | "failed" | "interrupted";
  readonly startedAt: string;
  /** Absent for a singleton, and for a requested run that has none. */
  readonly slot: string | undefined;
  /** Absent for a first attempt. */
  readonly attempt: number | undefined;
  /** Absent if the instance crashed or lost leadership. */
  readonly durationMs: number | undefined;
  /** The host name and process ID of the instance. */
  readonly by: string;
  readonly requestedBy: string | undefined;
  /** The name and code of what a failed run threw. Its message is not stored. */
  readonly error: string | undefined;
}

/** A schedule or singleton. */
export interface JobRow {
  readonly name: string;
  readonly kind: "schedule" | "singleton";
  readonly pattern: string | undefined;
  readonly timeZone: string | undefined;
  /** What the instances would run, the leader's first. Empty if they agree. */
  readonly rivalPatterns: readonly string[];
  /** In the past if the schedule is overdue. Absent while it is paused. */
  readonly nextRunAt: string | undefined;
  readonly leader: HolderIdentity | undefined;
  /** The number of instances, including the leader. */
  readonly instances: number;
  /** How many of those wait for their `restartDelay`. */
  readonly restarting: number;
  /** A failed slot that is to be attempted again. `nextRunAt` is then the time of that attempt. */
  readonly retry: { readonly slot: string; readonly attempt: number } | undefined;
  /** The start of the run in progress. */
  readonly runningSince: string | undefined;
  readonly pause: JobOrderRow | undefined;
  /** The requests that have a run left to start, in order. */
  readonly requests: readonly JobRequestRow[];
  /** Newest first: the last ten, and in a list only the last. */
  readonly results: readonly JobResultRow[];
  /** How many of the last ten runs have failed since the last success. */
  readonly failures: number;
  /** True if no stored result is a success and earlier ones were dropped, so that `failures` is a lower bound. */
  readonly mayHaveMoreFailures: boolean;
}

export interface JobList {
  readonly jobs: readonly JobRow[];
  /** True if the search skipped keys. */
  readonly isTruncated: boolean;
  /** True if permissions may have hidden some jobs. */
  readonly isHidden: boolean;
}

export interface JobDetail {
  /** Absent if there is no job of the name. */
  readonly job: JobRow | undefined;
}

export type JobAction = "run" | "pause" | "resume" | "withdraw";

export interface JobRequest {
  readonly name: string;
  readonly action: JobAction;
  readonly reason?: string | undefined;
  /** When the pause that the user saw was set. A later pause is not resumed. */
  readonly pausedAt?: string | undefined;
  /** The request to withdraw. */
  readonly id?: string | undefined;
}

export interface JobResponse {
  /** False if the job was paused already, was not paused, had an equal request, or no longer had the one to withdraw. */
  readonly isChanged: boolean;
}
