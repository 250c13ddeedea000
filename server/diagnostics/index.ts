// The interface of this module, used by the CLI and the console.
export {
  type AddressReport,
  type AlarmReport,
  type ClockReport,
  type ClusterReport,
  type Failure,
  type MemberReport,
  type ReportOptions,
  reportCluster,
  type StatusReport,
} from "./cluster-report.ts";
export { type Departure, type Departures, type DeparturesOptions, readDepartures } from "./deleted-keys.ts";
export type { EndpointProbes } from "./doctor/check-context.ts";
export { examine, judge, probeEndpoints } from "./doctor.ts";
export { type ExplainOptions, type Explanation, explain, type Kind, kinds, type Participant } from "./explain.ts";
export { type Finding, type LanguageName, type Level, translate } from "./finding.ts";
export { type HistoryOptions, type KeyHistory, type KeyVersion, readHistory, type StoredValue } from "./history.ts";
export { type Histogram, type MemberMetrics, quantile } from "./member-metrics.ts";
export { type MemberRates, ratesBetween } from "./rates.ts";
