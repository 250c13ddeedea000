// Checks that the applications' queues, jobs and shards make progress, and that their services accept their configuration.
// Unlike the other checks, these read keys.

import { findRecordedJobs, maxScannedNames, NameScan, reasonOf } from "../../../recipes/for-tools.ts";
import type { Client } from "../../../sdk/index.ts";
import type { ReportOptions } from "../cluster-report.ts";
import { checkServiceConfigs } from "../config-reports.ts";
import { type Finding, finding } from "../finding.ts";
import { checkJob } from "./jobs.ts";
import { checkQueueProgress } from "./queues.ts";
import { checkShards } from "./shards.ts";

/** The time for all reads, as a multiple of the timeout of one request. */
const maxTimeouts = 3;

interface WorkloadOptions extends ReportOptions {
  /** Searches only these prefixes, for a user who cannot read all keys. Configurations are then not checked. */
  readonly prefixes?: readonly string[];
}

/** A failure, such as a missing permission, becomes a finding beside those that were made before it. */
export async function checkWorkloads(client: Client, options: WorkloadOptions): Promise<readonly Finding[]> {
  const expiry = AbortSignal.timeout(maxTimeouts * (options.timeoutMs ?? 3000));
  const signal = options.signal === undefined ? expiry : AbortSignal.any([options.signal, expiry]);
  const findings: Finding[] = [];
  let isTruncated = false;
  const scan = new NameScan(client, signal);
  const scanned = (async (): Promise<void> => {
    for (const prefix of options.prefixes ?? [""]) await scan.read(prefix);
  })();
  const queues = async (): Promise<void> => {
    await scanned;
    for (const name of [...scan.names].slice(0, maxScannedNames)) {
      findings.push(...(await checkQueueProgress({ client, name, signal, nowMs: client.clock.wallMs() })));
    }
    isTruncated ||= scan.isTruncated || scan.names.size > maxScannedNames;
  };
  const jobs = async (): Promise<void> => {
    // `queues` reports a failure of the scan, without which only the jobs that have an instance are found.
    await Promise.allSettled([scanned]);
    const found = await findRecordedJobs(client, scan.jobNames, signal);
    findings.push(...found.jobs.flatMap((job) => checkJob(job, client.clock.wallMs())));
    isTruncated ||= found.isTruncated;
    if (found.denial !== undefined) throw found.denial;
  };
  const shards = async (): Promise<void> => {
    await scanned;
    for (const name of [...scan.shardNames].slice(0, maxScannedNames)) {
      findings.push(...(await checkShards({ client, name, signal, nowMs: client.clock.wallMs() })));
    }
    isTruncated ||= scan.shardNames.size > maxScannedNames;
  };
  const configs = async (): Promise<void> => {
    if (options.prefixes !== undefined) return;
    // `queues` reports a failure of the scan. A role that may not read all keys may still read the registry.
    await Promise.allSettled([scanned]);
    findings.push(...(await checkServiceConfigs(client, { otherKeys: scan.configReports }, { signal })));
  };
  const failure = (await Promise.allSettled([queues(), jobs(), shards(), configs()])).find(
    (outcome) => outcome.status === "rejected",
  );
  options.signal?.throwIfAborted();
  if (isTruncated) findings.push(finding("note", "workloads.truncated", {}));
  if (failure !== undefined) {
    const reason = reasonOf(expiry.aborted ? expiry.reason : failure.reason);
    findings.push(finding("note", "workloads.unread", { reason }));
  }
  return findings;
}
