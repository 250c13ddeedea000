// The parts of the recipes that the server's tools use, but that are not public. The packages do not export it.
export { requirePath } from "./config/check-paths.ts";
export { parsePath, pathText } from "./config/config-path.ts";
export { alwaysRequired, withoutSurvivor } from "./config/config-sources.ts";
export { parseConfigDocument, parseSetting } from "./config/config-value.ts";
export { maxDocumentDepth, maxYamlBytes } from "./config/document-limits.ts";
export { loadConfigWithBackoff } from "./config/load-config.ts";
export { findQuotedPath } from "./config/releases/release-edits.ts";
export { encryptionKeysVariable, splitKeys } from "./config/releases/release-secrets.ts";
export type { RequestDiagnostics } from "./diagnostics.ts";
export { isAllowed } from "./internal/denied-lease.ts";
export { classifyKey, isFlatLock, type RecipeKey } from "./inspect/key-classifier.ts";
export { waitForCluster } from "./internal/waiting.ts";
export { decodeLimit, decodeSharedLimit, sharedLimitKey } from "./ownership/permit-limit.ts";
export { type HolderInfo, jobOf, parseHolder } from "./ownership/contenders.ts";
export { inspectLeasedInstances, type LeasedInstance } from "./registry/catalog/inspection.ts";
export type { MergedInstance } from "./registry/catalog/service-instance.ts";
export { ProbeAllowList } from "./registry/persistent/allow-list.ts";
export { shardKey, shardsPrefix } from "./shards/layout.ts";
