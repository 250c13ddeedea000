// Streams chunks from a source that must not stay open for long, such as a read transaction, to a reader that may be
// slow. At first the reader gets the chunks directly, with backpressure. After a delay the rest of the source is
// drained into a temporary file, from which the reader continues. Without disk space, backpressure stays in effect.

import { type Disk, type DiskFile, isNoSpaceError } from "../../lib/files/disk.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { nextTurn } from "../../lib/time/timers.ts";

export interface SpoolSource {
  /** Each chunk must stay valid until the next is requested. */
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Called once, as soon as no more chunks are needed. */
  release(): Promise<void>;
}

export interface SpoolOptions {
  readonly disk: Disk;
  /** The directory that contains `path`. */
  readonly dir: string;
  /** Where to create the file. It is unlinked at once, so that it disappears however the process exits. */
  readonly path: string;
  readonly clock: Clock;
}

/** How long a slow reader may pin the source before it is spooled. One flush interval keeps few extra store pages. */
export const spoolDelayMs = 5000;
/** Free disk space that the file must leave. It is more than the member needs to avoid a NOSPACE alarm. */
const reserveBytes = 256 * 1024 * 1024;

export class Spool {
  readonly #options: SpoolOptions;
  readonly #timer: Timer;
  readonly #draining: Promise<void>;
  #isSpilling = false;
  #file: DiskFile | undefined;
  #fileBytes = 0;
  /** The lengths of the unread chunks in the file. They precede `#offered`. */
  readonly #spilled: number[] = [];
  /** The source's current chunk, until it is read or spilled. */
  #offered: Uint8Array | undefined;
  #isDrained = false;
  #failure: { readonly error: unknown } | undefined;
  #changed = Promise.withResolvers<void>();

  constructor(source: SpoolSource, options: SpoolOptions) {
    this.#options = options;
    this.#timer = options.clock.setTimer(spoolDelayMs, () => {
      this.#isSpilling = true;
      this.#notify();
    });
    this.#draining = this.#drain(source).catch((error: unknown) => this.#fail(error));
  }

  async #drain(source: SpoolSource): Promise<void> {
    try {
      for await (const chunk of source.chunks) {
        await this.#deliver(chunk);
        if (this.#failure !== undefined) return;
      }
    } finally {
      this.#timer.cancel();
      await source.release();
    }
    this.#isDrained = true;
    this.#notify();
  }

  /** Resolves when the chunk has been read or spilled, or the spool has failed. */
  async #deliver(chunk: Uint8Array): Promise<void> {
    while (this.#failure === undefined) {
      if (this.#isSpilling) this.#isSpilling = await this.#spill(chunk);
      if (!this.#isSpilling) this.#offered = chunk;
      this.#notify();
      while (this.#offered !== undefined && !this.#isSpilling && this.#failure === undefined)
        await this.#changed.promise;
      if (this.#offered === undefined) return;
      this.#offered = undefined;
    }
  }

  /** Returns false if the disk has no space for the chunk. */
  async #spill(chunk: Uint8Array): Promise<boolean> {
    const { disk, dir, path } = this.#options;
    if (disk.freeBytes(dir) < reserveBytes + chunk.length) return false;
    try {
      if (this.#file === undefined) {
        this.#file = disk.open(path, "create");
        disk.remove(path);
      }
      await this.#file.write(chunk, this.#fileBytes);
    } catch (error) {
      if (isNoSpaceError(error)) return false;
      throw error;
    }
    this.#fileBytes += chunk.length;
    this.#spilled.push(chunk.length);
    return true;
  }

  /**
   * Yields the source's chunks, each valid until the next is requested. Call it once.
   * @throws The error of the source or the file, or the reason given to {@link Spool.close}.
   */
  async *chunks(): AsyncIterable<Uint8Array> {
    // Chunks are copied, so that the source can proceed while the reader uses them.
    let memory = Buffer.alloc(0);
    for (let offset = 0; ;) {
      if (this.#failure !== undefined) throw this.#failure.error;
      const length = this.#spilled[0] ?? this.#offered?.length;
      if (length === undefined) {
        if (this.#isDrained) return;
        await this.#changed.promise;
        continue;
      }
      if (memory.length < length) memory = Buffer.allocUnsafe(length + (length >>> 3));
      if (this.#spilled.shift() === undefined) {
        memory.set(this.#offered as Uint8Array);
        this.#offered = undefined;
        this.#notify();
        yield memory.subarray(0, length);
        continue;
      }
      const chunk = (this.#file as DiskFile).read(offset, length, memory);
      if (chunk.length < length) throw new Error(`failed to read ${this.#options.path}: the file is truncated`);
      offset += length;
      yield chunk;
      // Reading the file never waits, so a fast reader would otherwise block the event loop.
      await nextTurn(this.#options.clock);
    }
  }

  /** Releases the source and deletes the file. Later reads fail with `reason`. Idempotent. */
  async close(reason: Error): Promise<void> {
    this.#fail(reason);
    await this.#draining;
    await this.#file?.close();
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#notify();
  }

  #notify(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}
