// Finds the reports that running processes store beside their registrations.

import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { bytesCodec, type CallOptions, type Client } from "../../sdk/index.ts";

const maxScannedKeys = 20_000;
const maxServices = 1000;
const maxReportsPerService = 1000;
const maxConcurrentRequests = 32;

/** One kind of report. */
export interface ReportKind<T> {
  /** What lies between the service and the ID in its key. */
  readonly infix: string;
  readonly read: (stored: Uint8Array) => T | undefined;
}

export interface Reports<T> {
  /** The service's name, or its whole path if it is under another prefix. */
  readonly name: string;
  readonly reports: readonly T[];
  readonly isTruncated: boolean;
}

export interface ReportSelection {
  /** Selects the services whose names start with this. */
  readonly startsWith?: string;
  /** The keys of reports that the caller has found elsewhere. */
  readonly otherKeys?: readonly string[];
}

/** `keys` are all those of the selected services, of any kind. */
export async function scanReports<T>(
  client: Client,
  kind: ReportKind<T>,
  { startsWith = "", otherKeys = [] }: ReportSelection,
  options: CallOptions,
): Promise<{
  readonly services: readonly Reports<T>[];
  readonly keys: readonly string[];
  readonly isTruncated: boolean;
}> {
  const { infix } = kind;
  const range = { prefix: client.servicePrefix + startsWith };
  const keys = (await client.kv.keys(range, { ...options, limit: maxScannedKeys })).map(({ key }) => key);
  const found = [...keys, ...otherKeys].filter((key) => key.includes(infix));
  const prefixes = [...new Set(found.map((key) => key.slice(0, key.indexOf(infix)) + infix))];
  const services = await mapConcurrently(prefixes.slice(0, maxServices), maxConcurrentRequests, (prefix) =>
    readReports(client, kind, prefix, options),
  );
  return { services, keys, isTruncated: keys.length === maxScannedKeys || prefixes.length > maxServices };
}

/** `prefix` ends with the infix of the kind. */
export async function readReports<T>(
  client: Client,
  { infix, read }: ReportKind<T>,
  prefix: string,
  options: CallOptions,
): Promise<Reports<T>> {
  const { items } = await client.kv.list({ prefix }, { ...options, codec: bytesCodec, limit: maxReportsPerService });
  // Without a lease, no running instance stands behind the report.
  const reports = items.flatMap(({ leaseId, value }) => (leaseId === 0n ? [] : (read(value) ?? [])));
  const start = prefix.startsWith(client.servicePrefix) ? client.servicePrefix.length : 0;
  return { name: prefix.slice(start, -infix.length), reports, isTruncated: items.length === maxReportsPerService };
}
