// Decides whether the data volume counts as full, and keeps the reserve that deletion, compaction and defragmentation need then.
//
// The disk counts as full while there is still room for the reserve, so a store that fills its own disk stops in time. The
// reserve file keeps that room from other processes, and is deleted when it is needed.
import type { Clock } from "../lib/clock.ts";
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import type { Gauge, Metrics } from "../lib/metrics.ts";
import type { Backend } from "../storage/backend.ts";
import { ReserveFile } from "../wal/reserve-file.ts";

export interface DiskSpaceOptions {
  readonly disk: Disk;
  /** The member's directory on the data volume. */
  readonly folder: string;
  readonly backend: Pick<Backend, "sizeBytes" | "memoryBytes">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Whether a write to the store or the WAL is failing for lack of space. Covers quotas and a separate WAL volume. */
  readonly isWriteFailing: () => boolean;
  /** Called when the disk has become full, after the reserve was released: a flush now lets WAL files go. */
  readonly onFull: () => void;
}

const mebibyte = 2 ** 20;
/** The reserve is a quarter of the volume, up to this size. */
const maxReserveBytes = 128 * mebibyte;
/** With more free space than this, there is time to create the reserve later. */
const ampleBytes = 2048 * mebibyte;
const reserveRetryMs = 60_000;

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  readonly #reserve: ReserveFile;
  readonly #freeGauge: Gauge;
  #isFull = false;
  /** Whether the reserve's space is in use by a defragmentation. */
  #isLent = false;
  #nextGrowMs = 0;
  #lastError = "";

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
    this.#reserve = new ReserveFile(options.disk, `${options.folder}/reserve`);
    this.#freeGauge = options.metrics.gauge("quorate_disk_free_bytes");
    this.#reserve.adopt().catch((error: unknown) => this.#warn("failed to open the disk reserve", error));
  }

  /** While true, requests that add to the store are rejected. */
  get isFull(): boolean {
    return this.#isFull || this.#options.isWriteFailing();
  }

  /** To be called several times a second. */
  check(): void {
    const { disk, folder } = this.#options;
    let volume: { readonly freeBytes: number; readonly totalBytes: number };
    try {
      volume = { freeBytes: disk.freeBytes(folder), totalBytes: disk.totalBytes(folder) };
    } catch (error) {
      // Failing writes still reveal a full disk.
      this.#warn("failed to read the free disk space", error);
      return;
    }
    this.#freeGauge.set(volume.freeBytes);
    // Some FUSE file systems report no size at all.
    const freeBytes = volume.totalBytes === 0 ? Number.POSITIVE_INFINITY : volume.freeBytes;
    this.#update(freeBytes, Math.min(maxReserveBytes, Math.floor(volume.totalBytes / 4)));
  }

  #update(freeBytes: number, reserveBytes: number): void {
    const { backend, clock, logger, folder, isWriteFailing, onFull } = this.#options;
    const marginBytes = reserveBytes / 4;
    const wasFull = this.#isFull;
    // Twice the margin ends the state, so that it does not flap.
    const minBytes = wasFull ? 2 * marginBytes : marginBytes;
    const availableBytes = freeBytes + this.#reserve.sizeBytes;
    // Free pages inside the store's file are as good as free space for the store, but not for the WAL.
    const missingBytes = reserveBytes + minBytes + backend.memoryBytes - availableBytes;
    const size = missingBytes > 0 ? backend.sizeBytes() : undefined;
    const isStoreShort = size !== undefined && size.total - size.inUse < missingBytes;
    this.#isFull = isWriteFailing() || availableBytes < minBytes || isStoreShort;

    if (this.#isFull || this.#isLent || freeBytes < marginBytes) this.#releaseReserve();
    else if (this.#reserve.sizeBytes < reserveBytes && freeBytes < ampleBytes) {
      const fits = availableBytes >= reserveBytes + 2 * marginBytes;
      if (fits && clock.nowMs() >= this.#nextGrowMs) this.#growReserve(reserveBytes);
    }

    if (this.#isFull === wasFull) return;
    const fields = { path: folder, "free-bytes": availableBytes };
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

  /** Logs an error once, although every check meets it. */
  #warn(message: string, cause: unknown): void {
    const error = String(cause);
    if (error !== this.#lastError) this.#options.logger.log("warn", message, { error });
    this.#lastError = error;
  }

  /** Runs `work`, one at a time, with the reserve's space available to it. */
  async withReserve(work: () => Promise<void>): Promise<void> {
    this.#isLent = true;
    try {
      this.#releaseReserve();
      await work();
    } finally {
      this.#isLent = false;
    }
  }

  async close(): Promise<void> {
    await this.#reserve.close();
  }
}
