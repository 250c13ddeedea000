// Turns the reports of instances that do not follow their configuration into findings, by service.

import { patternAsPath } from "../../recipes/config/config-path.ts";
import { type ConfigProblem, maxSettings, type SettingLocation } from "../../recipes/config/config-problem.ts";
import {
  configReportInfix,
  configReportPrefix,
  readConfigReport,
} from "../../recipes/registry/records/config-report.ts";
import { truncateOutput } from "../../recipes/registry/records/state-record.ts";
import { bytesCodec, type CallOptions, type Client } from "../../sdk/index.ts";
import { mapConcurrently } from "../../sdk/internal/map-concurrently.ts";
import { shellQuotePositional } from "../../server/lib/shell-quote.ts";
import { type Finding, finding } from "./finding.ts";

const maxScannedKeys = 20_000;
const maxServices = 1000;
const maxReportsPerService = 1000;
const maxFindingsPerService = 5;
const maxConcurrentRequests = 32;

/** Checks one service. It needs read permission only on that service. */
export const checkServiceConfig = (client: Client, service: string, options: CallOptions): Promise<Finding[]> =>
  checkReports(client, configReportPrefix(client, service), options);

/** Checks the services whose names start with `startsWith`. `otherKeys` are reports that the caller has found elsewhere. */
export async function checkServiceConfigs(
  client: Client,
  { startsWith = "", otherKeys = [] }: { readonly startsWith?: string; readonly otherKeys?: readonly string[] },
  options: CallOptions,
): Promise<Finding[]> {
  const range = { prefix: client.servicePrefix + startsWith };
  const scanned = (await client.kv.keys(range, { ...options, limit: maxScannedKeys })).map(({ key }) => key);
  const keys = [...scanned, ...otherKeys].filter((key) => key.includes(configReportInfix));
  const prefixes = [...new Set(keys.map((key) => key.slice(0, key.indexOf(configReportInfix)) + configReportInfix))];
  const findings = await mapConcurrently(prefixes.slice(0, maxServices), maxConcurrentRequests, (prefix) =>
    checkReports(client, prefix, options),
  );
  const isTruncated = scanned.length === maxScannedKeys || prefixes.length > maxServices;
  return [...findings.flat(), ...(isTruncated ? [finding("note", "config.truncated", {})] : [])];
}

/** Reads the reports of one service. Instances that report the same problem share a finding. */
async function checkReports(client: Client, prefix: string, options: CallOptions): Promise<Finding[]> {
  const { items } = await client.kv.list({ prefix }, { ...options, codec: bytesCodec, limit: maxReportsPerService });
  // Without a lease, no running instance stands behind the report.
  const problems = items.flatMap(({ leaseId, value }) => (leaseId === 0n ? [] : (readConfigReport(value) ?? [])));
  const name = truncateOutput(withoutPrefix(prefix.slice(0, -configReportInfix.length), client.servicePrefix));
  return [...Map.groupBy(problems, (problem) => JSON.stringify(problem)).values()]
    .sort((a, b) => b.length - a.length)
    .slice(0, maxFindingsPerService)
    .map((same) => toFinding(client, name, same[0]!, same.length));
}

const withoutPrefix = (text: string, prefix: string): string =>
  text.startsWith(prefix) ? text.slice(prefix.length) : text;

function toFinding({ namespace }: Client, name: string, { code, settings }: ConfigProblem, count: number): Finding {
  const describe = ({ source, path, key }: SettingLocation): string => {
    const keyEnd = `/${patternAsPath(path).join("/")}`;
    const place = key === undefined ? source : withoutPrefix(key, namespace);
    return path === "" || key?.endsWith(keyEnd) || key?.endsWith(`${keyEnd}/*`) ? place : `${place} (${path})`;
  };
  const listed = settings.map((setting, index) => (index === maxSettings - 1 ? "…" : describe(setting)));
  const values = { name, count, settings: listed.join(", ") };
  // The changes that made an unchanged setting invalid come last.
  const key = settings.slice(0, maxSettings - 1).findLast((setting) => setting.key !== undefined)?.key;
  const hasHistory = code !== "unavailable" && key?.startsWith(namespace) && !/[*…]$/.test(key);
  const advice = hasHistory ? `quorate history ${shellQuotePositional(key!.slice(namespace.length))}` : undefined;
  return finding(code === "invalid" ? "problem" : "warning", `config.${code}`, values, advice);
}
