// The record with which a registered process reports the services that it has resolved. It is no `RegistryEntry`, so
// resolvers and catalogs never see it.

import { type RegistryScope, stateSegment } from "./endpoint-record.ts";
import { parser, statePrefix, text } from "./state-record.ts";

export interface CallReport {
  /** The names of the services. */
  readonly calls: readonly string[];
  /** Whether the process has resolved others too. */
  readonly isTruncated: boolean;
}

/** What lies between the service and the random ID in the key of a report. */
export const callReportInfix = `/${stateSegment}/calls/`;

export const callReportPrefix = (scope: RegistryScope, service: string): string =>
  `${statePrefix(scope, service)}calls/`;

/** Every resolver of the service receives the record, and any writer of the service's keys can forge one. */
export const maxReportedCalls = 100;
export const maxReportedNameLength = 200;

export const readCallReport = parser((fields): CallReport => {
  const names = (fields["calls"] as readonly unknown[]).map(text);
  const calls = names.filter(({ length }) => length <= maxReportedNameLength).slice(0, maxReportedCalls);
  return { calls, isTruncated: fields["isTruncated"] === true || calls.length < names.length };
});
