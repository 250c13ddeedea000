// Schedules flushes of the store's write buffer. Requests never wait for a flush, because acknowledged writes are in
// the WAL. Flushes are frequent enough to bound memory and replay time, and rare enough to batch many changes per page.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import { type Backend, StorageError, type WaitForCommandBoundary } from "../../storage/backend.ts";

export interface FlusherOptions {
  readonly backend: Backend;
  /** Above this buffer size, applying pauses until a flush completes. Default: 256 MiB. */
  readonly maxMemoryBytes?: number | undefined;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /**
   * Called when a flush seals the buffer. Records the applied position and returns the index that the flush makes
   * durable.
   */
  readonly onSeal: () => number;
  readonly waitForCommandBoundary: WaitForCommandBoundary;
  /** Called with the index from `onSeal` once the flush is durable. */
  readonly onFlushed: (appliedIndex: number) => void;
  /** Called once on a permanent storage failure. The process must exit. */
  readonly onFailed: (error: unknown) => void;
}

/**
 * A flush starts when the buffer reaches this size or age. That limits WAL replay at startup to tens of thousands of
 * entries, or a fraction of a second.
 */
const flushBytes = 8 * 1024 * 1024;
const flushDelayMs = 5000;
/** Delay between retries on a full disk. */
const retryMs = 1000;
const defaultMaxMemoryBytes = 256 * 1024 * 1024;

export class Flusher {
  readonly #options: FlusherOptions;
  readonly #maxMemoryBytes: number;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #isDiskFull = false;
  #isClosed = false;

  constructor(options: FlusherOptions) {
    this.#options = options;
    this.#maxMemoryBytes = options.maxMemoryBytes ?? defaultMaxMemoryBytes;
  }

  /** Whether the last flush found the disk full. No data is lost, but requests that add data should be rejected. */
  get isDiskFull(): boolean {
    return this.#isDiskFull;
  }

  /** Whether the buffer is so large that applying should pause until {@link FlusherOptions.onFlushed} is called. */
  get isOverfull(): boolean {
    return this.#options.backend.memoryBytes > this.#maxMemoryBytes;
  }

  /** Call after writing rows. Starts or schedules a flush. */
  onWrites(): void {
    if (this.#isClosed || this.#running !== undefined || this.#isDiskFull) return;
    // Start at a quarter of the limit: a flush keeps its rows in memory, and as much again in LMDB's dirty pages.
    if (this.#options.backend.bufferedBytes >= Math.min(flushBytes, this.#maxMemoryBytes / 4)) this.flushSoon();
    else this.#timer ??= this.#options.clock.setTimer(flushDelayMs, () => this.flushSoon());
  }

  /** Starts a flush without waiting for it, unless one is running. */
  flushSoon(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#running !== undefined || this.#isClosed) return;
    this.#running = this.flush().then(
      () => {
        this.#running = undefined;
        if (this.#options.backend.bufferedBytes > 0) this.onWrites();
      },
      () => {
        // `flush` has already handled the error.
        this.#running = undefined;
      },
    );
  }

  /**
   * Flushes immediately.
   *
   * @throws StorageError
   */
  async flush(): Promise<void> {
    let index = 0;
    try {
      await this.#options.backend.flush(() => {
        index = this.#options.onSeal();
      }, this.#options.waitForCommandBoundary);
    } catch (error) {
      this.#onError(error);
      throw error;
    }
    if (this.#isDiskFull)
      this.#options.logger.log("info", "flushed the store after the disk was full; accepting writes again");
    this.#isDiskFull = false;
    if (!this.#isClosed) this.#options.onFlushed(index);
  }

  #onError(error: unknown): void {
    if (this.#isClosed) return;
    if (!(error instanceof StorageError) || error.code !== "no-space") {
      this.#options.onFailed(error);
      return;
    }
    if (!this.#isDiskFull) {
      this.#options.logger.log(
        "error",
        "failed to flush the store: the disk is full; rejecting writes until space is freed",
        {
          error: error.message,
        },
      );
    }
    this.#isDiskFull = true;
    this.#timer?.cancel();
    this.#timer = this.#options.clock.setTimer(retryMs, () => this.flushSoon());
  }

  /** Stops automatic flushing. The caller is responsible for the final flush. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#running;
  }
}
