// Reads the reports of instances that do not follow their configuration.

import type { CallOptions, Client } from "../../sdk/index.ts";
import type { ConfigProblem } from "../config/config-problem.ts";
import { configReportInfix, configReportPrefix, readConfigReport } from "../registry/records/config-report.ts";
import { truncateOutput } from "../registry/records/state-record.ts";
import { type ReportSelection, type Reports, readReports, scanReports } from "./state-scan.ts";

export interface ServiceReports {
  /** For display: the service's name, or its whole path if it is under another prefix. */
  readonly name: string;
  /** One for each instance that reports a problem. */
  readonly problems: readonly ConfigProblem[];
}

const kind = { infix: configReportInfix, read: readConfigReport };

const toServiceReports = ({ name, reports }: Reports<ConfigProblem>): ServiceReports => ({
  name: truncateOutput(name),
  problems: reports,
});

/** Needs read permission only on that service. */
export const readServiceReports = async (
  client: Client,
  service: string,
  options: CallOptions,
): Promise<ServiceReports> =>
  toServiceReports(await readReports(client, kind, configReportPrefix(client, service), options));

export async function findServiceReports(
  client: Client,
  selection: ReportSelection,
  options: CallOptions,
): Promise<{ readonly services: readonly ServiceReports[]; readonly isTruncated: boolean }> {
  const { services, isTruncated } = await scanReports(client, kind, selection, options);
  return { services: services.map(toServiceReports), isTruncated };
}
