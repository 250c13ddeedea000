// Entry point for embedding a member in another program.
export type { BackupConfig, MemberConfig } from "./config.ts";
export { defaultApiVersion, defaultQuotaBytes } from "./config.ts";
export { DataDirLockedError } from "./datadir/dir-lock.ts";
export { StartError } from "./datadir/identity.ts";
export type { LogFields, Logger, LogLevel } from "./lib/logger.ts";
export { silentLogger } from "./lib/logger.ts";
export type { Member, StartOptions } from "./server.ts";
export { startMember } from "./server.ts";
