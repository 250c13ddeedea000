// Starts a member for a program that embeds it. Such a program logs through the same interface as with the SDK.

import { toServerLogger } from "../lib/log/logger.ts";
import type { Logger } from "../sdk/index.ts";
import { adaptLogger } from "../sdk/internal/warn.ts";
import type { MemberConfig } from "./config.ts";
import { type RunningMember, startMember as start } from "./server.ts";

/**
 * Options of {@link startMember}.
 *
 * @experimental
 */
export interface StartMemberOptions {
  /** Receives the member's log entries. Default: they are discarded. */
  readonly logger?: Logger;
  /**
   * Called once on a fatal error, or if cleanup after a failed start times out. The data on disk is safe. The process
   * should exit immediately without awaiting anything, because a worker thread may be stuck.
   */
  readonly onFailed: (error: unknown) => void;
  /** Called once if the running member is removed from its cluster. It should be closed and cannot rejoin. */
  readonly onRemoved?: () => void;
  /** Cancels the start, which otherwise waits for a quorum without a time limit. No effect on a running member. */
  readonly signal?: AbortSignal;
}

/**
 * Starts a member in this process. Resolves once it serves client requests, which requires a quorum. If the start fails,
 * everything that was opened is closed again. If LMDB has failed to open a file, the process must exit: every later start
 * in it fails.
 *
 * @throws {StartError} The configuration or the data directory is unusable.
 * @throws {DataDirLockedError} Another member is using the data directory or the WAL directory.
 * @experimental
 */
export function startMember(config: MemberConfig, options: StartMemberOptions): Promise<RunningMember> {
  return start(config, { ...options, logger: toServerLogger(options.logger && adaptLogger(options.logger)) });
}
