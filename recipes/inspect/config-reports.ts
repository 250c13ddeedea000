// Reads the reports of instances that do not follow their configuration.

import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { bytesCodec, type CallOptions, type Client } from "../../sdk/index.ts";
import type { ConfigProblem } from "../config/config-problem.ts";
import { configReportInfix, configReportPrefix, readConfigReport } from "../registry/records/config-report.ts";
import { truncateOutput } from "../registry/records/state-record.ts";

export interface ServiceReports {
  /** For display: the service's name, or its whole path if it is under another prefix. */
  readonly name: string;
  /** One for each instance that reports a problem. */
  readonly problems: readonly ConfigProblem[];
}

export interface ReportSelection {
  /** Selects the services whose names start with this. */
  readonly startsWith?: string;
  /** The keys of reports that the caller has found elsewhere. */
  readonly otherKeys?: readonly string[];
}

const maxScannedKeys = 20_000;
const maxServices = 1000;
const maxReportsPerService = 1000;
const maxConcurrentRequests = 32;

/** Needs read permission only on that service. */
export const readServiceReports = (client: Client, service: string, options: CallOptions): Promise<ServiceReports> =>
  readReports(client, configReportPrefix(client, service), options);

export async function findServiceReports(
  client: Client,
  { startsWith = "", otherKeys = [] }: ReportSelection,
  options: CallOptions,
): Promise<{ readonly services: readonly ServiceReports[]; readonly isTruncated: boolean }> {
  const range = { prefix: client.servicePrefix + startsWith };
  const scanned = (await client.kv.keys(range, { ...options, limit: maxScannedKeys })).map(({ key }) => key);
  const keys = [...scanned, ...otherKeys].filter((key) => key.includes(configReportInfix));
  const prefixes = [...new Set(keys.map((key) => key.slice(0, key.indexOf(configReportInfix)) + configReportInfix))];
  const services = await mapConcurrently(prefixes.slice(0, maxServices), maxConcurrentRequests, (prefix) =>
    readReports(client, prefix, options),
  );
  return { services, isTruncated: scanned.length === maxScannedKeys || prefixes.length > maxServices };
}

async function readReports(client: Client, prefix: string, options: CallOptions): Promise<ServiceReports> {
  const { items } = await client.kv.list({ prefix }, { ...options, codec: bytesCodec, limit: maxReportsPerService });
  // Without a lease, no running instance stands behind the report.
  const problems = items.flatMap(({ leaseId, value }) => (leaseId === 0n ? [] : (readConfigReport(value) ?? [])));
  const start = prefix.startsWith(client.servicePrefix) ? client.servicePrefix.length : 0;
  return { name: truncateOutput(prefix.slice(start, -configReportInfix.length)), problems };
}
