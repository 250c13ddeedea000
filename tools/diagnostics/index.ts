// The interface of this module, used by the CLI and the console.
export { type ClusterReport, type MemberReport, type ReportOptions, reportCluster } from "./cluster-report.ts";
export { checkServiceConfig, checkServiceConfigs } from "./config-reports.ts";
export { readDepartures } from "./deleted-keys.ts";
export type { EndpointProbes } from "./doctor/check-context.ts";
export { bySeverity, evaluateChecks, probeEndpoints, runDoctor } from "./doctor.ts";
export { type Explanation, explain, type Kind } from "./explain.ts";
export { type Finding, finding, type LanguageName, type Level, translate } from "./finding.ts";
export { readHistory, storedValue } from "./history.ts";
export type { KeyVersion } from "./history-types.ts";
export { type Histogram, type MemberMetrics, quantile } from "./member-metrics.ts";
export { type MemberRates, ratesBetween } from "./rates.ts";
