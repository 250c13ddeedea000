// What a member stands on: its time, its files, and the engine of its store. A program has the machine's
// (system-env.ts); a server for tests has one in memory (testing/).

import type { MemberConfig } from "../config.ts";
import type { Clock } from "../lib/clock.ts";
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import type { Metrics } from "../lib/metrics.ts";
import type { TableStore } from "../storage/backend.ts";
import type { LogStoreOptions } from "../wal/log-store.ts";

export interface Ground {
  /** The member's time. What it shares with its clients, as how long a call may take, goes by the system's clock. */
  readonly clock: Clock;
  readonly disk: Disk;
  /** How much of a lease's time it lives longer, for clients whose clocks run apart from this one. Default: a tenth. */
  readonly leaseSlack?: number;
  /** Sizes of the log's files and frames, and of its cache. */
  readonly log?: Pick<LogStoreOptions, "segmentBytes" | "frameBytes" | "cacheBytes">;
  /** Whether the process is the member's own, so that its memory and its garbage tell of the member. */
  readonly hasOwnProcess: boolean;
  /**
   * Makes the member's folders, durably by name, and keeps everybody else out of them.
   * @throws StartError FolderLockedError
   */
  openFolders(config: Pick<MemberConfig, "dataDir" | "walDir">, holder: FolderHolder): Promise<MemberFolders>;
  /**
   * Opens the engine of the store that lies below `folder`, durable by name.
   * @throws StorageError
   */
  openStore(folder: string, metrics: Metrics, logger: Logger): Promise<TableStore>;
  /** Removes stores that the open one has superseded. Called once that is known to match the WAL. */
  removeObsoleteStores?(folder: string, logger: Logger): Promise<void>;
}

export interface MemberFolders {
  /** Everything the member keeps is below it, but for the log where that has a folder of its own. */
  readonly folder: string;
  readonly logFolder: string | undefined;
  /** Where threads spool what clients ask for. Always of the machine: they know no other files. */
  readonly spoolFolder: string;
}

export interface FolderHolder {
  /** Somebody else has a folder now. */
  readonly onLost: (error: Error) => void;
  /** Gets what gives the folders free. */
  readonly onOpened: (close: () => Promise<void>) => void;
}
