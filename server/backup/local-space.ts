// Keeps the default backups, which are on the data volume, out of the space that the store needs.
// See "Default backups" in DESIGN.md.
import { existsSync } from "node:fs";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { goSize } from "../../lib/text/go-text.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { groupByCluster } from "./clusters.ts";
import type { BackupLocation, StoredBackup } from "./location.ts";

export interface LocalSpaceOptions {
  /** A directory that no other member uses. */
  readonly location: BackupLocation;
  /** The free space of the volume beyond what the store needs. Negative if the store lacks some. */
  readonly spareBytes: () => number;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

const checkIntervalMs = 500;
/** The newest backups are kept up to this size. Deleting them would gain next to nothing, and the reserve of a full disk is far larger. */
const keptBytes = 16 * 2 ** 20;

export class LocalSpace {
  readonly #options: LocalSpaceOptions;
  readonly #closed = new AbortController();
  #yieldedCount = 0;

  /** Starts to watch the free space. */
  constructor(options: LocalSpaceOptions) {
    this.#options = options;
    void this.#run();
  }

  /** The number of backups that were deleted because the store needed their space. */
  get yieldedCount(): number {
    return this.#yieldedCount;
  }

  /**
   * Deletes old backups until a new one fits. It keeps the latest of each cluster, since the new one may still fail.
   *
   * @throws Error if that is not enough. Nothing has been deleted then.
   */
  async makeRoom(sizeBytes: number, signal: AbortSignal): Promise<void> {
    const missingBytes = sizeBytes - this.#options.spareBytes();
    if (missingBytes <= 0) return;
    const { older } = await this.#list(signal);
    const stillMissingBytes = older.reduce((rest, backup) => rest - backup.sizeBytes, missingBytes);
    if (stillMissingBytes > 0) {
      throw new Error(
        `the data volume needs ${goSize(stillMissingBytes)} more to hold a backup beside the store; ` +
          "enlarge it, or set --backup-location",
      );
    }
    await this.#release(older, missingBytes, signal);
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { clock, logger, location, spareBytes } = this.#options;
    const { signal } = this.#closed;
    let lastError = "";
    while (!signal.aborted) {
      try {
        const missingBytes = existsSync(location.url) ? -spareBytes() : 0;
        if (missingBytes > 0) {
          const { older, latest } = await this.#list(signal);
          this.#yieldedCount += await this.#release(withoutKept([...older, ...latest]), missingBytes, signal);
        }
      } catch (cause) {
        const error = (cause as Error).message;
        // The error recurs on every check.
        if (!signal.aborted && error !== lastError) logger.log("warn", "failed to free space for the store", { error });
        lastError = error;
      }
      await sleepUnref(clock, checkIntervalMs, signal);
    }
  }

  /** Returns the latest backup of each cluster and all others, each oldest first. */
  async #list(signal: AbortSignal): Promise<{ older: StoredBackup[]; latest: StoredBackup[] }> {
    const { location } = this.#options;
    const all = existsSync(location.url) ? await location.list(signal) : [];
    const latest = new Set(groupByCluster(all).map((backups) => backups.at(-1)));
    return { older: all.filter((one) => !latest.has(one)), latest: all.filter((one) => latest.has(one)) };
  }

  /** Deletes backups in order, and returns how many. It adds up their sizes, because a file system may free space late. */
  async #release(backups: readonly StoredBackup[], bytes: number, signal: AbortSignal): Promise<number> {
    const { location, logger } = this.#options;
    let [count, freedBytes] = [0, 0];
    for (const backup of backups) {
      if (freedBytes >= bytes) break;
      await location.remove(backup, signal);
      logger.log("warn", "deleted a backup to leave space for the store", {
        audit: "backup.prune",
        url: backup.url,
        advice: "Enlarge the data volume, or set --backup-location.",
      });
      count++;
      freedBytes += backup.sizeBytes;
    }
    return count;
  }

  /** Idempotent. */
  close(): void {
    this.#closed.abort();
  }
}

/** Leaves out the last of `backups` that fit into {@link keptBytes}. */
function withoutKept(backups: readonly StoredBackup[]): readonly StoredBackup[] {
  let bytes = 0;
  return backups.slice(0, backups.findLastIndex(({ sizeBytes }) => (bytes += sizeBytes) > keptBytes) + 1);
}
