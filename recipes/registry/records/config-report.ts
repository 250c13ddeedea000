// The record with which an instance reports a problem of its configuration. It is no `RegistryEntry`, so resolvers and
// catalogs never see it.

import { type ConfigProblem, maxSettings, type ProblemCode } from "../../config/config-problem.ts";
import { type RegistryScope, stateSegment } from "./endpoint-record.ts";
import { type Fields, optionalText, parser, statePrefix, text, truncateOutput } from "./state-record.ts";

/** What lies between the service and the random ID in the key of a report. */
export const configReportInfix = `/${stateSegment}/config/`;

export const configReportPrefix = (scope: RegistryScope, service: string): string =>
  `${statePrefix(scope, service)}config/`;

/** Every resolver of the service receives the record, and any writer of the service's keys can forge one. */
export const boundedProblem = ({ code, settings }: ConfigProblem): ConfigProblem => ({
  code,
  settings: settings.slice(0, maxSettings).map(({ source, path, key }) => ({
    source: truncateOutput(source),
    path: truncateOutput(path),
    key: key && truncateOutput(key),
  })),
});

const codes: readonly ProblemCode[] = ["invalid", "invalidWithFallback", "applyFailed", "unavailable"];

export const readConfigReport = parser((fields) => {
  const code = codes.find((known) => known === fields["code"]);
  const settings = (fields["settings"] as readonly Fields[]).map(({ source, path, key }) => ({
    source: text(source),
    path: text(path),
    key: optionalText(key),
  }));
  return code && boundedProblem({ code, settings });
});
