// The main-thread client of lmdb-writer-worker.ts. Responses arrive in request order. The worker starts on the first
// request.
import type { Worker } from "node:worker_threads";
import { assert } from "../../../lib/assert.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { startThread } from "../../../lib/process/system-thread.ts";
import { StorageError } from "./backend.ts";
import type { WriterRequest, WriterResponse, WriterWorkerData } from "./lmdb-writer-worker.ts";
import { announceOpen, isFailedOpen, recordFailedOpen } from "./open-guard.ts";

/** A part of a batch, in a transferable buffer. */
export interface Chunk {
  readonly buffer: ArrayBuffer;
  readonly length: number;
}

type ReadRequest = Extract<WriterRequest, { kind: `dump-${string}` }>;
type Success = Exclude<WriterResponse, { kind: "failed" }>;

export class LmdbWriter {
  readonly #dir: string;
  readonly #logger: StructuredLogger;
  readonly #waiting: PromiseWithResolvers<Success>[] = [];
  #isBatchOpen = false;
  #worker: Worker | undefined;
  /** Set when the worker has exited. It is not replaced, because the read transactions of open dumps ended with it. */
  #failure: StorageError | undefined;
  #isClosed = false;

  constructor(dir: string, logger: StructuredLogger) {
    this.#dir = dir;
    this.#logger = logger;
  }

  /**
   * Writes chunks as one atomic transaction. Resolves when it is durable, with the time that the worker spent on it in
   * seconds. The next chunk is prepared while the worker writes the previous one. Calls must not overlap.
   * @param makeChunks Produces the chunks. Buffers that the worker has finished with are added to `spares` for reuse,
   *   because the garbage collector underestimates transferred buffers and lets them accumulate.
   * @throws StorageError
   */
  async write(
    makeChunks: (spares: ArrayBuffer[]) => AsyncIterable<Chunk>,
    spares: ArrayBuffer[] = [],
  ): Promise<number> {
    assert(!this.#isBatchOpen, "a write batch is already open");
    this.#isBatchOpen = true;
    try {
      return await this.#write(makeChunks(spares), spares);
    } finally {
      this.#isBatchOpen = false;
    }
  }

  async #write(chunks: AsyncIterable<Chunk>, spares: ArrayBuffer[]): Promise<number> {
    let seconds = await this.#change({ kind: "write-begin" });
    try {
      let inFlight = Promise.resolve(0);
      for await (const { buffer, length } of chunks) {
        seconds += await inFlight;
        inFlight = this.#change({ kind: "write-chunk", buffer, length }, spares);
        // Avoid an unhandled rejection; the promise is awaited once the next chunk is ready.
        inFlight.catch(() => undefined);
      }
      seconds += await inFlight;
    } catch (error) {
      // If the abort fails too, the worker has exited, which also ends the transaction.
      await this.#change({ kind: "write-end", isComplete: false }).catch(() => undefined);
      throw error;
    }
    return seconds + (await this.#change({ kind: "write-end", isComplete: true }));
  }

  async #change(request: Exclude<WriterRequest, ReadRequest>, spares: ArrayBuffer[] = []): Promise<number> {
    const response = await this.#request(request);
    if (response.kind !== "done") return 0;
    if (response.spare !== undefined) spares.push(response.spare);
    return response.seconds;
  }

  /**
   * Sends a dump request. A write batch in progress does not affect an open dump.
   * @throws StorageError
   */
  read(request: ReadRequest): Promise<Success> {
    return this.#request(request);
  }

  /** Sends a request. Its buffer, if any, is transferred to the worker. */
  async #request(request: WriterRequest): Promise<Success> {
    if (this.#isClosed) throw new StorageError("io", "the store is closed");
    if (this.#failure !== undefined) throw this.#failure;
    const worker = this.#startedWorker();
    const response = Promise.withResolvers<Success>();
    this.#waiting.push(response);
    worker.postMessage(request, "buffer" in request ? [request.buffer] : []);
    return response.promise;
  }

  #startedWorker(): Worker {
    if (this.#worker !== undefined) return this.#worker;
    announceOpen(this.#dir, this.#logger);
    const worker = startThread(import.meta.url, "lmdb-writer-worker", {
      workerData: { dir: this.#dir } satisfies WriterWorkerData,
      // The worker handles one chunk at a time and retains nothing, so a small young generation is enough.
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    worker.unref();
    worker.on("message", (response: WriterResponse) => {
      const waiting = this.#waiting.shift();
      if (response.kind === "failed") waiting?.reject(new StorageError(response.code, response.message));
      else waiting?.resolve(response);
    });
    const onExit = (cause: unknown): void => {
      if (isFailedOpen(cause)) this.#failure = recordFailedOpen(cause, this.#logger);
      this.#failure ??= new StorageError("io", "the store's writer thread exited", { cause });
      for (const waiting of this.#waiting.splice(0)) waiting.reject(this.#failure);
    };
    worker.on("error", onExit);
    worker.on("exit", onExit);
    this.#worker = worker;
    return worker;
  }

  /** Waits for pending requests and terminates the worker. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    while (this.#waiting.length > 0) await this.#waiting[0]?.promise.catch(() => undefined);
    await this.#worker?.terminate();
  }
}
