// Preallocates the next WAL segment, so that writes do not wait for it. A full disk is detected here, while the rest of
// the current segment is still available.
import { join } from "node:path";
import type { Disk, DiskFile } from "../../../lib/files/disk.ts";
import { isNoSpaceError } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { createZeroedFile, segmentName } from "./segment.ts";
import { WalError } from "./wal-error.ts";

export interface SegmentPoolOptions {
  readonly disk: Disk;
  readonly dir: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly segmentBytes: number;
}

export const spareName = dataFiles.spareSegment.name;
/** Delay between retries on a full disk. */
const retryMs = 1000;

export class SegmentPool {
  readonly #options: SegmentPoolOptions;
  #spare: DiskFile | undefined;
  #preparing: Promise<void> | undefined;
  #isShort = false;
  #blockedWrites = 0;
  readonly #closed = new AbortController();

  constructor(options: SegmentPoolOptions) {
    this.#options = options;
  }

  get segmentBytes(): number {
    return this.#options.segmentBytes;
  }

  /** Whether preallocating the next segment failed because the disk is full. */
  get isShort(): boolean {
    return this.#isShort;
  }

  /** Whether the next segment cannot be preallocated, or a write is waiting for free space. */
  get isOutOfSpace(): boolean {
    return this.#isShort || this.#blockedWrites > 0;
  }

  /**
   * Preallocates the first segment of a new WAL. Does not retry, so that a start on a full disk fails instead of
   * hanging.
   *
   * @throws WalError `io`
   */
  async makeFirst(): Promise<void> {
    const { disk, dir, segmentBytes } = this.#options;
    try {
      this.#spare = await createZeroedFile(disk, join(dir, spareName), segmentBytes);
    } catch (cause) {
      throw new WalError("io", `failed to create a WAL segment in ${dir}: ${(cause as Error).message}`, { cause });
    }
  }

  /** Starts preallocating the spare segment if there is none. Retries while the disk is full. */
  prepare(): void {
    if (!this.#closed.signal.aborted) this.#prepare();
  }

  #prepare(): void {
    if (this.#spare !== undefined || this.#preparing !== undefined) return;
    this.#preparing = this.#makeSpare().finally(() => {
      this.#preparing = undefined;
    });
    // `take` tries again, and reports the error if it persists.
    this.#preparing.catch((error: Error) => {
      const { dir, logger } = this.#options;
      if (!this.#closed.signal.aborted)
        logger.log("warn", `failed to preallocate the next WAL segment: ${error.message}`, { dir });
    });
  }

  async #makeSpare(): Promise<void> {
    const { disk, dir, segmentBytes, logger } = this.#options;
    const path = join(dir, spareName);
    for (let isWarned = false; ;) {
      try {
        this.#spare = await createZeroedFile(disk, path, segmentBytes);
        this.#isShort = false;
        return;
      } catch (error) {
        // Only this loop clears the flag. If it stayed set after another error, the member would reject writes, and
        // so never need the segment and never try again.
        this.#isShort = isNoSpaceError(error);
        if (!this.#isShort || this.#closed.signal.aborted) throw error;
        if (!isWarned) logger.log("error", "failed to preallocate the next WAL segment: the disk is full", { path });
        isWarned = true;
        await sleepUnref(this.#options.clock, retryMs, this.#closed.signal);
      }
    }
  }

  /**
   * Durably writes `header` to the spare segment and renames it to its final name. The file is extended if `sizeBytes`
   * exceeds the segment size.
   */
  async take(header: Buffer, sequence: number, sizeBytes: number): Promise<{ path: string; file: DiskFile }> {
    const { disk, dir, segmentBytes } = this.#options;
    // Prepare even while closing, because pending saves must still be written.
    this.#prepare();
    await this.#preparing;
    const file = this.#spare as DiskFile;
    if (sizeBytes > segmentBytes) {
      await this.retryWhileFull(join(dir, spareName), () =>
        file.writeDurably(Buffer.alloc(sizeBytes - segmentBytes), segmentBytes),
      );
    }
    this.#spare = undefined;
    // Make the header durable before the rename makes the file visible to recovery.
    await file.writeDurably(header, 0);
    const path = join(dir, segmentName(sequence));
    disk.rename(join(dir, spareName), path);
    await disk.syncDir(dir);
    return { path, file };
  }

  /** Retries `work` while the disk is full, until it succeeds or the pool is closed. */
  async retryWhileFull(path: string, work: () => Promise<void>): Promise<void> {
    for (let isBlocked = false; ; isBlocked = true) {
      try {
        await work();
        if (isBlocked) this.#blockedWrites--;
        return;
      } catch (error) {
        if (!isNoSpaceError(error) || this.#closed.signal.aborted) throw error;
        if (!isBlocked) {
          this.#blockedWrites++;
          this.#options.logger.log("error", "WAL write blocked: the disk is full; waiting for free space", { path });
        }
        await sleepUnref(this.#options.clock, retryMs, this.#closed.signal);
      }
    }
  }

  /** Makes all current and future waits for free space fail. */
  stopWaiting(): void {
    this.#closed.abort();
  }

  async close(): Promise<void> {
    this.stopWaiting();
    await this.#preparing?.catch(() => undefined);
    await this.#spare?.close();
    this.#spare = undefined;
  }
}
