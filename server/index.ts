// Entry point for embedding a member in another program.

/** @module quorate/server */

export type { MemberConfig } from "./config.ts";
export { type StartMemberOptions, startMember } from "./embedded.ts";
export { DataDirLockedError } from "./lifecycle/datadir/dir-lock.ts";
export { StartError } from "./lifecycle/datadir/identity.ts";
export type { RunningMember } from "./server.ts";
