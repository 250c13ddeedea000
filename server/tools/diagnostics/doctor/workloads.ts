// Checks that the applications' queues and schedules make progress. Unlike the other checks, these read keys.

import { reasonOf } from "../../../../recipes/errors.ts";
import type { Client } from "../../../../sdk/index.ts";
import type { ReportOptions } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { maxNames, NameScan } from "../name-scan.ts";
import { checkQueueProgress } from "./queues.ts";
import { checkSchedules } from "./schedules.ts";

/** The time for all reads, as a multiple of the timeout of one request. */
const maxTimeouts = 3;

/** A failure, such as a missing permission, becomes a finding beside those that were made before it. */
export async function checkWorkloads(client: Client, options: ReportOptions): Promise<readonly Finding[]> {
  const expiry = AbortSignal.timeout(maxTimeouts * (options.timeoutMs ?? 3000));
  const signal = options.signal === undefined ? expiry : AbortSignal.any([options.signal, expiry]);
  const findings: Finding[] = [];
  let isTruncated = false;
  const queues = async (): Promise<void> => {
    const scan = new NameScan(client, signal);
    await scan.read("");
    for (const name of [...scan.names].slice(0, maxNames)) {
      findings.push(...(await checkQueueProgress({ client, name, signal, nowMs: client.clock.wallMs() })));
    }
    isTruncated ||= scan.isTruncated || scan.names.size > maxNames;
  };
  const schedules = async (): Promise<void> => {
    const checked = await checkSchedules(client, client.clock.wallMs(), { signal });
    findings.push(...checked.findings);
    isTruncated ||= !checked.isComplete;
  };
  const failure = (await Promise.allSettled([queues(), schedules()])).find((outcome) => outcome.status === "rejected");
  options.signal?.throwIfAborted();
  if (isTruncated) findings.push(finding("note", "workloads.truncated", {}));
  if (failure !== undefined) {
    const reason = reasonOf(expiry.aborted ? expiry.reason : failure.reason);
    findings.push(finding("note", "workloads.unread", { reason }));
  }
  return findings;
}
