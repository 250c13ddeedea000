// The one entry through which the tools reach the recipes: the public API, and what only they use. The packages do not
// export it.
export { requirePath } from "./config/check-paths.ts";
export { parsePath, pathText, patternAsPath } from "./config/config-path.ts";
export { type ConfigProblem, maxSettings, type SettingLocation } from "./config/config-problem.ts";
export { alwaysRequired, withoutSurvivor } from "./config/config-sources.ts";
export { isTree, masked, valueAt } from "./config/config-tree.ts";
export { parseConfigDocument, parseJson, parseSetting } from "./config/config-value.ts";
export { fold, variableName } from "./config/config-variables.ts";
export { describeDuplicateKey, describeJsonError, describeYamlMistake, lineAt } from "./config/document-errors.ts";
export { maxDocumentDepth, maxYamlBytes } from "./config/document-limits.ts";
export { loadConfigWithBackoff } from "./config/load-config.ts";
export { findQuotedPath } from "./config/releases/release-edits.ts";
export { encryptionKeysVariable, splitKeys } from "./config/releases/release-secrets.ts";
export {
  type Document,
  formatYaml,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  parseYaml,
  type Scalar,
  visit,
  type YAMLMap,
} from "./config/yaml.ts";
export { reasonOf } from "./errors.ts";
export * from "./index.ts";
export { type CallGraph, readCallGraph, readCallsOf, type ServiceCall } from "./inspect/call-graph.ts";
export { readServices } from "./inspect/candidate-service.ts";
export { findForeignKey } from "./inspect/config-name.ts";
export {
  findServiceReports,
  readServiceReports,
  type ServiceReports,
} from "./inspect/config-reports.ts";
export { type Guess, guessFromKey, identify, type Known, resolveKind } from "./inspect/identify.ts";
export { findRecordedJobs } from "./inspect/jobs.ts";
export { classifyKey } from "./inspect/key-classifier.ts";
export { checkLeaseNamespace, listKeyLeases, readLease, type VisibleLease } from "./inspect/key-leases.ts";
export {
  type FormerEntry,
  formerEntries,
  isElected,
  type LockEntry,
  type LockLine,
  useOfValue,
} from "./inspect/lock-line.ts";
export { findLocks, findLocksBelow, type NameRead, readLock } from "./inspect/lock-scan.ts";
export { maxScannedNames, NameScan } from "./inspect/name-scan.ts";
export { type QueueClaim, type QueueState, readQueueState } from "./inspect/queue-state.ts";
export { readQueueInfo, readQueues } from "./inspect/queues.ts";
export { describeRecipe, matchRecord, type RecipeRef, type RecordMatch } from "./inspect/record-match.ts";
export { type RecipeKind, recipes as recipeTable, type Tie } from "./inspect/record-table.ts";
export { isOwnerFailing, shardStatusOf } from "./inspect/shard-status.ts";
export type { ReportSelection } from "./inspect/state-scan.ts";
export { confirmRecipe, countRecords, identifyRecord } from "./inspect/stored-records.ts";
export { describeAuthor } from "./internal/authorship.ts";
export { isAllowed } from "./internal/denied-lease.ts";
export { readLeases } from "./internal/read-leases.ts";
export { recipeUses, shardsPrefix, type UseField } from "./internal/required-keys.ts";
export { retryRead, waitForCluster } from "./internal/waiting.ts";
export type { JobInstance, StoredJob } from "./jobs/job-info.ts";
export { maxResults as maxJobResults } from "./jobs/job-records.ts";
export { acquireWithin, type Contender } from "./lock/acquire-within.ts";
export { type HolderInfo, parseHolder } from "./ownership/contenders.ts";
export type { Ownership } from "./ownership/ownership.ts";
export { runOwning } from "./ownership/run-owning.ts";
export type { KeyWithLease } from "./ownership/waiter-spec.ts";
export { longWaitMs } from "./queue/backlog-monitor.ts";
export { entryStates } from "./queue/listing.ts";
export { formatDestination } from "./registry/calls/destination.ts";
export { ServiceForwarder } from "./registry/calls/service-forwarder.ts";
export { sendRequest as sendInstanceRequest } from "./registry/catalog/drain.ts";
export { inspectLeasedInstances, type LeasedInstance } from "./registry/catalog/inspection.ts";
export type { MergedInstance } from "./registry/catalog/service-instance.ts";
export { ProbeAllowList } from "./registry/persistent/allow-list.ts";
export { createProbe } from "./registry/persistent/probes.ts";
export { advertisedAddress } from "./registry/records/address.ts";
export {
  checkedChecks,
  hostProbeTtlMs,
  maxProbeTimeoutMs,
  needsRunOn,
  targetOf,
  toPersistentCheck,
  warningWeightAnnotation,
  warningWeightOf,
} from "./registry/records/check-options.ts";
export {
  checkedId,
  checkedService,
  describeAbsence,
  instancePrefix,
  isInstanceOf,
  type RegistryScope,
  readEndpoint,
  serviceOf,
} from "./registry/records/endpoint-record.ts";
export {
  type Affinity,
  checkEnvoySettings,
  type EnvoySettings,
  envoyFieldsOf,
  readEnvoySettings,
} from "./registry/records/envoy-settings.ts";
export { isRegistration, type RegistryEntry, toEntry } from "./registry/records/registry-entry.ts";
export { groupByZone, weighByShare, type ZoneGroup } from "./registry/resolver/locality.ts";
export { killAfterMsOf } from "./session/kill-deadline.ts";
export { type Entry, namedCount, ShardState, shardKey } from "./shards/layout.ts";
export { skipMessages } from "./topic/topic-position.ts";
