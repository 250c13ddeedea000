// Finds schedules and singletons. The store has no index of them. The leases lead to those that have an instance, and a
// scan of the keys to those that have only their records.

import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { ignoreDenial } from "../../sdk/for-recipes.ts";
import { type CallOptions, type Client, op } from "../../sdk/index.ts";
import { checkCallOptions, checkType } from "../../sdk/internal/options.ts";
import { checkClient } from "../internal/check-client.ts";
import { readFromCluster } from "../internal/waiting.ts";
import { type JobInfo, readJob, type StoredJob, withVerifiedUsers } from "../jobs/job-info.ts";
import { jobPrefix } from "../ownership/contenders.ts";
import { findLocks, findLocksBelow, type LeaseScan, scanLeases } from "./lock-scan.ts";
import { NameScan } from "./name-scan.ts";

const maxJobs = 5000;
const maxKeysBelow = 20_000;
const maxConcurrentRequests = 32;

export interface JobScan {
  readonly jobs: readonly StoredJob[];
  readonly isTruncated: boolean;
}

/**
 * Finds the jobs that have a record, which all but a healthy singleton do. It reads no value of a lock.
 *
 * @param scannedNames The names that a {@link NameScan} has found.
 */
export async function findRecordedJobs(
  client: Client,
  scannedNames: Iterable<string>,
  signal: AbortSignal,
): Promise<JobScan & Pick<LeaseScan, "denial">> {
  const { candidates, isTruncated, denial } = await scanLeases(client, signal, ["lock"]);
  const recorded = await mapConcurrently(
    [...candidates.keys()].slice(0, maxJobs),
    maxConcurrentRequests,
    async (name) => {
      const read = client.txn().then(op.keys(name), op.keys({ prefix: jobPrefix(name) }, { limit: 1 }));
      const found = await read.commit({ signal }).catch(ignoreDenial);
      return found?.responses.some((keys) => keys.length > 0) ? [name] : [];
    },
  );
  const scan = await readJobs(client, [...recorded.flat(), ...scannedNames], signal);
  return { jobs: scan.jobs, isTruncated: scan.isTruncated || isTruncated || candidates.size > maxJobs, denial };
}

/** Sorts the jobs by name, and leaves out the names that are none. */
async function readJobs(client: Client, found: readonly string[], signal: AbortSignal): Promise<JobScan> {
  const names = [...new Set(found)].sort();
  const read = (name: string): Promise<StoredJob | undefined> =>
    readJob(client, name, signal)
      .then((job) => job && withVerifiedUsers(client, job, signal))
      .catch(ignoreDenial);
  const jobs = await mapConcurrently(names.slice(0, maxJobs), maxConcurrentRequests, read);
  return { jobs: jobs.filter((job) => job !== undefined), isTruncated: names.length > maxJobs };
}

/**
 * Lists the schedules and singletons whose names start with `startsWith`, sorted by name. Requires read permission on that
 * prefix. A schedule stays listed without an instance until {@link JobHandle.delete}. A singleton that has never failed or
 * returned is listed only while it has an instance or a pause.
 *
 * @returns `isTruncated` is `true` if the search skipped keys, so that jobs may be missing. Pass a longer `startsWith` then.
 * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed.
 * @example
 * const { jobs } = await listJobs(client, { startsWith: "jobs/" });
 * for (const { name, consecutiveFailures } of jobs) console.log(name, consecutiveFailures);
 */
export async function listJobs(
  client: Client,
  options: CallOptions & { readonly startsWith?: string | undefined } = {},
): Promise<{ readonly jobs: readonly JobInfo[]; readonly isTruncated: boolean }> {
  checkClient(client);
  const call = checkCallOptions(options, ["startsWith"]);
  const { startsWith = "" } = options;
  checkType(startsWith, "string", "startsWith");
  return readFromCluster(client, "the list of jobs", call, async (signal) => {
    const scan = new NameScan(client, signal);
    await scan.read(startsWith);
    const byLease = await findLocks(client, signal).catch(ignoreDenial);
    const isComplete = byLease !== undefined && byLease.denial === undefined && !byLease.isTruncated;
    const found = isComplete ? byLease : await findLocksBelow(client, [startsWith], { maxKeys: maxKeysBelow, signal });
    const running = found.locks.flatMap(({ name, use }) => (use === "schedule" || use === "singleton" ? [name] : []));
    const names = [...running, ...scan.jobNames].filter((name) => name.startsWith(startsWith));
    const { jobs, isTruncated } = await readJobs(client, names, signal);
    return { jobs: jobs.map(({ info }) => info), isTruncated: isTruncated || found.isTruncated || scan.isTruncated };
  });
}
