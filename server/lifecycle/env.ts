// Injected dependencies of a member: clock, file system and storage engine. system-env.ts provides the real ones;
// testing/ provides in-memory ones.

import type { Disk } from "../../lib/files/disk.ts";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { MemberConfig } from "../config.ts";
import type { TableStore } from "../core/storage/backend.ts";
import type { WalOptions } from "../core/wal/wal.ts";

export interface Env {
  /** The member's clock. Timeouts shared with clients, such as call deadlines, always use the system clock. */
  readonly clock: Clock;
  readonly disk: Disk;
  /** Fraction of its TTL by which a lease is extended to allow for clock drift. Default: 0.1. */
  readonly leaseSlack?: number;
  /** Overrides the WAL's segment, frame and cache sizes. */
  readonly wal?: Pick<WalOptions, "segmentBytes" | "frameBytes" | "cacheBytes">;
  /** Whether the member has the process to itself, so that process memory and GC metrics describe the member. */
  readonly hasOwnProcess: boolean;
  /**
   * Creates, fsyncs and locks the member's directories, and migrates an earlier storage schema.
   *
   * @throws StartError, DataDirLockedError
   */
  openDirs(config: Pick<MemberConfig, "dataDir" | "walDir">, holder: DirLockHooks): Promise<MemberDirs>;
  /**
   * Opens the storage engine under `dir` and fsyncs its directory entries.
   *
   * @throws StorageError
   */
  openStore(dir: string, metrics: Metrics, logger: StructuredLogger): Promise<TableStore>;
  /** Whether the store under `dir` has a file that is not empty. Writes nothing. */
  hasStore?(dir: string): boolean;
  /**
   * Verifies the structure of the closed store under `dir`, if there is one.
   *
   * @throws StorageError `corrupt`
   */
  checkStore?(dir: string): Promise<void>;
  /** Removes superseded store generations. Called after the open store has been verified against the WAL. */
  removeObsoleteStores?(dir: string, logger: StructuredLogger): Promise<void>;
}

export interface MemberDirs {
  /** The member directory. Contains all data, except for a WAL that has its own directory. */
  readonly dir: string;
  readonly walDir: string | undefined;
  /** Where worker threads spool snapshots for clients. Always a real directory, because workers do not use `disk`. */
  readonly spoolDir: string;
}

export interface DirLockHooks {
  readonly logger: StructuredLogger;
  /** Called if another process takes over a directory lock. */
  readonly onLost: (error: Error) => void;
  /** Registers a function that releases a lock, or ends work that needs it. */
  readonly onOpened: (close: () => Promise<void>) => void;
}
