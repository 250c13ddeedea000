// Lists the schedules and singletons that a user can read.
import { JobHandle, type JobInfo, listJobs } from "../../../recipes/for-tools.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { hasRange, keyText, prefixesOf, readableRoots } from "../rbac/readable-roots.ts";

export interface JobScan {
  readonly jobs: readonly JobInfo[];
  readonly isTruncated: boolean;
  /** True if permissions may have hidden some jobs. */
  readonly isHidden: boolean;
}

const timeout = "10s";

/** `user` is empty if auth is disabled. */
export async function scanJobs(client: Client, user: string, signal: AbortSignal): Promise<JobScan> {
  const options = { signal, timeout } as const;
  try {
    return { ...(await listJobs(client, options)), isHidden: false };
  } catch (error) {
    if (!isDenied(error) || user === "") throw error;
  }
  const roots = await readableRoots(client, user, signal);
  const jobs = new Map<string, JobInfo>();
  let isTruncated = hasRange(roots);
  for (const startsWith of prefixesOf(roots)) {
    const found = await listJobs(client, { ...options, startsWith });
    for (const job of found.jobs) jobs.set(job.name, job);
    isTruncated ||= found.isTruncated;
  }
  // A permission for one job starts at its name, or at the prefix below it, which a listing does not count as a match.
  for (const name of new Set(roots.map(({ from }) => keyText(from).replace(/\/$/, "")))) {
    const inspect = async (): Promise<JobInfo | undefined> => new JobHandle(client, name).inspect(options);
    const job = await inspect().catch(ignoreCodes("PERMISSION_DENIED", "INVALID_ARGUMENT"));
    if (job !== undefined) jobs.set(name, job);
  }
  return { jobs: [...jobs.values()].sort((a, b) => (a.name < b.name ? -1 : 1)), isTruncated, isHidden: true };
}
