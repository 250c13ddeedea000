// Turns the reports of instances that do not follow their configuration into findings, by service.

import { shellQuotePositional } from "../../lib/text/shell-quote.ts";
import {
  type ConfigProblem,
  findServiceReports,
  maxSettings,
  patternAsPath,
  type ReportSelection,
  readServiceReports,
  type ServiceReports,
  type SettingLocation,
} from "../../recipes/for-tools.ts";
import type { CallOptions, Client } from "../../sdk/index.ts";
import { type Finding, finding } from "./finding.ts";

const maxFindingsPerService = 5;

/** Checks one service. It needs read permission only on that service. */
export const checkServiceConfig = async (client: Client, service: string, options: CallOptions): Promise<Finding[]> =>
  toFindings(client, await readServiceReports(client, service, options));

export async function checkServiceConfigs(
  client: Client,
  selection: ReportSelection,
  options: CallOptions,
): Promise<Finding[]> {
  const { services, isTruncated } = await findServiceReports(client, selection, options);
  const findings = services.flatMap((reports) => toFindings(client, reports));
  return [...findings, ...(isTruncated ? [finding("note", "config.truncated", {})] : [])];
}

/** Instances that report the same problem share a finding. */
function toFindings(client: Client, { name, problems }: ServiceReports): Finding[] {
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
