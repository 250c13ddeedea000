// Checks that the applications' queues make progress. Unlike the other checks, these read keys.

import { reasonOf } from "../../../../recipes/errors.ts";
import type { Client } from "../../../../sdk/index.ts";
import type { ReportOptions } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { maxNames, NameScan, parseQueueKey } from "../name-scan.ts";
import { checkQueueProgress } from "./queues.ts";

/** The time for all reads, as a multiple of the timeout of one request. */
const maxTimeouts = 3;

/** A failure, such as a missing permission, becomes a finding beside those that were made before it. */
export async function checkWorkloads(client: Client, options: ReportOptions): Promise<readonly Finding[]> {
  const expiry = AbortSignal.timeout(maxTimeouts * (options.timeoutMs ?? 3000));
  const signal = options.signal === undefined ? expiry : AbortSignal.any([options.signal, expiry]);
  const findings: Finding[] = [];
  try {
    const scan = new NameScan(client, signal, parseQueueKey);
    await scan.read("");
    for (const name of [...scan.names].slice(0, maxNames)) {
      findings.push(...(await checkQueueProgress({ client, name, signal, nowMs: client.clock.wallMs() })));
    }
    if (scan.isTruncated || scan.names.size > maxNames) findings.push(finding("note", "workloads.truncated", {}));
  } catch (error) {
    options.signal?.throwIfAborted();
    findings.push(finding("note", "workloads.unread", { reason: reasonOf(expiry.aborted ? expiry.reason : error) }));
  }
  return findings;
}
