// Detects a full data volume, and maintains a reserve file for the space that deletion, compaction and defragmentation
// then need.
//
// The disk counts as full while there is still space for the reserve, so a store that fills its own disk stops in time.
// The reserve file protects that space from other processes, and is deleted when the space is needed.

import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { Backend } from "../storage/backend.ts";
import { ReserveFile } from "../wal/reserve-file.ts";

export interface DiskSpaceOptions {
  readonly disk: Disk;
  /** The member's directory on the data volume. */
  readonly dir: string;
  readonly backend: Pick<Backend, "sizeBytes" | "memoryBytes">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Whether a write to the store or the WAL is failing for lack of space. Covers quotas and a separate WAL volume. */
  readonly isWriteFailing: () => boolean;
  /**
   * Called when the disk has become full, after the reserve was released. A flush then allows deleting WAL segments.
   */
  readonly onFull: () => void;
}

const mebibyte = 2 ** 20;
/** The reserve is a quarter of the volume, up to this size. */
const maxReserveBytes = 128 * mebibyte;
/** With more free space than this, there is time to create the reserve later. */
const deferReserveAboveBytes = 2048 * mebibyte;
const reserveRetryMs = 60_000;

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  readonly #reserve: ReserveFile;
  #isFull = false;
  #totalBytes = Number.POSITIVE_INFINITY;
  /** Whether a defragmentation is using the reserve's space. */
  #isReserveInUse = false;
  #nextGrowMs = 0;
  #lastError = "";

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
    this.#reserve = new ReserveFile(options.disk, `${options.dir}/reserve`);
    this.#reserve.adopt().catch((error: unknown) => this.#warn("failed to open the disk reserve", error));
  }

  /** While true, requests that add to the store are rejected. */
  get isFull(): boolean {
    return this.#isFull || this.#options.isWriteFailing();
  }

  /** The size of the data volume; infinite if it is unknown. */
  get totalBytes(): number {
    return this.#totalBytes;
  }

  /** Call several times per second. */
  check(): void {
    const { disk, dir } = this.#options;
    let volume: { readonly freeBytes: number; readonly totalBytes: number };
    try {
      volume = { freeBytes: disk.freeBytes(dir), totalBytes: disk.totalBytes(dir) };
    } catch (error) {
      // Failing writes still reveal a full disk.
      this.#warn("failed to read the free disk space", error);
      return;
    }
    // Some FUSE file systems report no size at all.
    this.#totalBytes = volume.totalBytes || Number.POSITIVE_INFINITY;
    const freeBytes = volume.totalBytes === 0 ? Number.POSITIVE_INFINITY : volume.freeBytes;
    this.#update(freeBytes, Math.min(maxReserveBytes, Math.floor(volume.totalBytes / 4)));
  }

  #update(freeBytes: number, reserveBytes: number): void {
    const { backend, clock, logger, dir, isWriteFailing, onFull } = this.#options;
    const marginBytes = reserveBytes / 4;
    const wasFull = this.#isFull;
    // Hysteresis: leaving the full state requires twice the margin.
    const minBytes = wasFull ? 2 * marginBytes : marginBytes;
    const availableBytes = freeBytes + this.#reserve.sizeBytes;
    // Free pages in the store's file count as free space for the store, but not for the WAL.
    const missingBytes = reserveBytes + minBytes + backend.memoryBytes - availableBytes;
    const size = missingBytes > 0 ? backend.sizeBytes() : undefined;
    const isStoreShort = size !== undefined && size.total - size.inUse < missingBytes;
    this.#isFull = isWriteFailing() || availableBytes < minBytes || isStoreShort;

    if (this.#isFull || this.#isReserveInUse || freeBytes < marginBytes) this.#releaseReserve();
    else if (this.#reserve.sizeBytes < reserveBytes && freeBytes < deferReserveAboveBytes) {
      const fits = availableBytes >= reserveBytes + 2 * marginBytes;
      if (fits && clock.nowMs() >= this.#nextGrowMs) this.#growReserve(reserveBytes);
    }

    if (this.#isFull === wasFull) return;
    const fields = { path: dir, "free-bytes": availableBytes };
    if (this.#isFull) {
      logger.log(
        "error",
        "alarm NOSPACE raised: the disk is full; free disk space, or delete keys, compact and defragment",
        { ...fields, "required-bytes": reserveBytes + 2 * marginBytes },
      );
      onFull();
    } else logger.log("info", "alarm NOSPACE cleared: the disk has free space again", fields);
  }

  #growReserve(bytes: number): void {
    this.#reserve.grow(bytes).catch((error: unknown) => {
      this.#nextGrowMs = this.#options.clock.nowMs() + reserveRetryMs;
      this.#warn("failed to create the disk reserve", error);
    });
  }

  #releaseReserve(): void {
    try {
      this.#reserve.release();
    } catch (error) {
      this.#warn("failed to delete the disk reserve", error);
    }
  }

  /** Logs an error only when it changes, because it recurs on every check. */
  #warn(message: string, cause: unknown): void {
    const error = String(cause);
    if (error !== this.#lastError) this.#options.logger.log("warn", message, { error });
    this.#lastError = error;
  }

  /** Runs `work` with the reserve's space released. Calls must not overlap. */
  async withReserve(work: () => Promise<void>): Promise<void> {
    this.#isReserveInUse = true;
    try {
      this.#releaseReserve();
      await work();
    } finally {
      this.#isReserveInUse = false;
    }
  }

  async close(): Promise<void> {
    await this.#reserve.close();
  }
}
