// Reads which services call which. Only registered processes report that, so a missing call proves nothing.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { type CallReport, callReportInfix, callReportPrefix, readCallReport } from "../registry/records/call-report.ts";
import { serviceOf } from "../registry/records/endpoint-record.ts";
import { type Reports, readReports, scanReports } from "./state-scan.ts";

export interface ServiceCall {
  readonly caller: string;
  readonly callee: string;
  /** The number of the caller's running processes that have resolved the callee. */
  readonly processes: number;
}

export interface ReportedCalls {
  readonly calls: readonly ServiceCall[];
  /** The callers whose calls are not all listed. */
  readonly truncatedCallers: readonly string[];
}

export interface CallGraph extends ReportedCalls {
  /** The selected services that have an instance which receives traffic. */
  readonly available: ReadonlySet<string>;
  /** Whether there are more services than were read. */
  readonly isTruncated: boolean;
}

const kind = { infix: callReportInfix, read: readCallReport };

/** Returns the calls of the services whose names start with `startsWith`. */
export async function readCallGraph(client: Client, startsWith: string, options: CallOptions): Promise<CallGraph> {
  const { services, keys, isTruncated } = await scanReports(client, kind, { startsWith }, options);
  const available = new Set(keys.flatMap((key) => serviceOf(client, key) ?? []));
  return { ...callsOf(services), available, isTruncated };
}

/** Returns the calls of some services. `servicePrefix` is relative to the client's namespace. */
export async function readCallsOf(
  client: Client,
  servicePrefix: string,
  names: readonly string[],
): Promise<ReportedCalls> {
  const read = async (name: string) => ({
    ...(await readReports(client, kind, callReportPrefix({ servicePrefix }, name), {})),
    name,
  });
  return callsOf(await Promise.all([...new Set(names)].map(read)));
}

function callsOf(services: readonly Reports<CallReport>[]): ReportedCalls {
  const calls = services.flatMap(({ name: caller, reports }) => {
    const resolved = Map.groupBy(
      reports.flatMap((report) => [...new Set(report.calls)]),
      (callee) => callee,
    );
    return [...resolved.keys()].sort().map((callee) => ({ caller, callee, processes: resolved.get(callee)!.length }));
  });
  const truncated = services.filter(
    ({ isTruncated, reports }) => isTruncated || reports.some((report) => report.isTruncated),
  );
  return { calls, truncatedCallers: truncated.map(({ name }) => name) };
}
