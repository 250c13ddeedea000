// Turns the reports of instances that do not follow their configuration into findings, by service.

import { patternAsPath } from "../../../recipes/config/config-path.ts";
import { type ConfigProblem, maxSettings, type SettingLocation } from "../../../recipes/config/config-problem.ts";
import {
  configReportInfix,
  configReportPrefix,
  readConfigReport,
} from "../../../recipes/registry/records/config-report.ts";
import { bytesCodec, type CallOptions, type Client, type KeyValue } from "../../../sdk/index.ts";
import { mapConcurrently } from "../../lib/map-concurrently.ts";
import { shellQuotePositional } from "../../lib/shell-quote.ts";
import { type Finding, finding } from "./finding.ts";

const maxScannedKeys = 20_000;
const maxReports = 1000;
const maxFindingsPerService = 5;
const maxConcurrentRequests = 32;

/** Checks one service. It needs read permission only on that service. */
export async function checkServiceConfig(client: Client, service: string, options: CallOptions): Promise<Finding[]> {
  const range = { prefix: configReportPrefix(client, service) };
  const { items } = await client.kv.list(range, { ...options, codec: bytesCodec, limit: maxReports });
  return findingsOf(client, items);
}

/** Checks the services whose names start with `startsWith`. `otherKeys` are reports that the caller has found elsewhere. */
export async function checkServiceConfigs(
  client: Client,
  { startsWith = "", otherKeys = [] }: { readonly startsWith?: string; readonly otherKeys?: readonly string[] },
  options: CallOptions,
): Promise<Finding[]> {
  const range = { prefix: client.servicePrefix + startsWith };
  const scanned = (await client.kv.keys(range, { ...options, limit: maxScannedKeys })).map(({ key }) => key);
  const keys = [...new Set([...scanned, ...otherKeys])].filter((key) => key.includes(configReportInfix));
  const reports = await mapConcurrently(keys.slice(0, maxReports), maxConcurrentRequests, (key) =>
    client.kv.get(key, { ...options, codec: bytesCodec }),
  );
  const isTruncated = scanned.length === maxScannedKeys || keys.length > maxReports;
  return [...findingsOf(client, reports), ...(isTruncated ? [finding("note", "config.truncated", {})] : [])];
}

/** Instances of a service that report the same problem share a finding. */
function findingsOf(client: Client, stored: readonly (KeyValue<Uint8Array> | undefined)[]): Finding[] {
  const services = new Map<string, Map<string, { readonly problem: ConfigProblem; readonly count: number }>>();
  for (const kv of stored) {
    // Without a lease, no running instance stands behind the report.
    const problem = kv !== undefined && kv.leaseId !== 0n ? readConfigReport(kv.value) : undefined;
    if (kv === undefined || problem === undefined) continue;
    const name = withoutPrefix(kv.key.slice(0, kv.key.indexOf(configReportInfix)), client.servicePrefix);
    const [problems, id] = [services.get(name) ?? new Map(), JSON.stringify(problem)];
    services.set(name, problems.set(id, { problem, count: (problems.get(id)?.count ?? 0) + 1 }));
  }
  return [...services].flatMap(([name, problems]) =>
    [...problems.values()]
      .sort((a, b) => b.count - a.count)
      .slice(0, maxFindingsPerService)
      .map(({ problem, count }) => toFinding(client, name, problem, count)),
  );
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
  const key = settings[0]?.key;
  const hasHistory = code !== "unavailable" && key?.startsWith(namespace) && !/[*…]$/.test(key);
  const advice = hasHistory ? `quorate history ${shellQuotePositional(key!.slice(namespace.length))}` : undefined;
  return finding(code === "invalid" ? "problem" : "warning", `config.${code}`, values, advice);
}
