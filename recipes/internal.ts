// The parts of the recipes that the server's tools use, but that are not public. The packages do not export it.
export { parseConfigDocument, parseValue } from "./config/config-value.ts";
export type { RequestDiagnostics } from "./diagnostics.ts";
export { type HolderInfo, parseHolder } from "./ownership/contenders.ts";
export { ProbeAllowList } from "./registry/persistent/allow-list.ts";
