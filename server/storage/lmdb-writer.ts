// The near side of the thread that writes LMDB: sends requests and matches answers, which come in order. The thread
// starts with the first request.
import type { Worker } from "node:worker_threads";
import { assert } from "../lib/assert.ts";
import { createDeferred, type Deferred } from "../lib/deferred.ts";
import { startThread } from "../lib/system-thread.ts";
import { StorageError } from "./backend.ts";
import type { WriterRequest, WriterResponse, WriterWorkerData } from "./lmdb-writer-worker.ts";

/** Part of a batch, in a buffer of its own. */
export interface Chunk {
  readonly buffer: ArrayBuffer;
  readonly length: number;
}

type ReadRequest = Extract<WriterRequest, { kind: `dump-${string}` }>;
type Success = Exclude<WriterResponse, { kind: "failed" }>;

export class LmdbWriter {
  readonly #dir: string;
  readonly #waiting: Deferred<Success>[] = [];
  #isBatchOpen = false;
  #worker: Worker | undefined;
  #isClosed = false;

  constructor(dir: string) {
    this.#dir = dir;
  }

  /**
   * Writes chunks as one transaction, all or nothing, and resolves when it is durable with the seconds that the thread
   * spent on it. While the thread is at one chunk, the next one is made. Called again only after it settled.
   * @param isReplacing The chunks take the place of all rows.
   * @param makeChunks Makes the chunks. It is given a list in which their buffers turn up again once the thread is done
   *   with them: what is left to the collector of garbage piles up, since nothing tells it how large buffers are.
   * @throws StorageError
   */
  async write(isReplacing: boolean, makeChunks: (spares: ArrayBuffer[]) => AsyncIterable<Chunk>): Promise<number> {
    assert(!this.#isBatchOpen, "a batch was begun within another one");
    this.#isBatchOpen = true;
    const spares: ArrayBuffer[] = [];
    try {
      return await this.#write(isReplacing, makeChunks(spares), spares);
    } finally {
      this.#isBatchOpen = false;
    }
  }

  async #write(isReplacing: boolean, chunks: AsyncIterable<Chunk>, spares: ArrayBuffer[]): Promise<number> {
    let seconds = await this.#change({ kind: "write-begin", isReplacing });
    try {
      let inFlight = Promise.resolve(0);
      for await (const { buffer, length } of chunks) {
        seconds += await inFlight;
        inFlight = this.#change({ kind: "write-chunk", buffer, length }, spares);
        // Awaited once the next chunk is made. Until then nobody would hear of its failure.
        inFlight.catch(() => undefined);
      }
      seconds += await inFlight;
    } catch (error) {
      // A thread that cannot even give up has ended, and the transaction with it.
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
   * Has the thread read. What a view sees does not depend on the batch that is being written.
   * @throws StorageError
   */
  read(request: ReadRequest): Promise<Success> {
    return this.#request(request);
  }

  /** A buffer in the request is handed over with it. */
  async #request(request: WriterRequest): Promise<Success> {
    if (this.#isClosed) throw new StorageError("io", "the store was closed");
    const response = createDeferred<Success>();
    this.#waiting.push(response);
    const worker = this.#startedWorker();
    worker.postMessage(request, "buffer" in request ? [request.buffer] : []);
    return response.promise;
  }

  #startedWorker(): Worker {
    if (this.#worker !== undefined) return this.#worker;
    const worker = startThread(import.meta.url, "lmdb-writer-worker", {
      workerData: { dir: this.#dir } satisfies WriterWorkerData,
      // It handles one chunk of a batch at a time and keeps nothing.
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    worker.unref();
    worker.on("message", (response: WriterResponse) => {
      const waiting = this.#waiting.shift();
      if (response.kind === "failed") waiting?.reject(new StorageError(response.code, response.message));
      else waiting?.resolve(response);
    });
    const onGone = (cause: unknown): void => {
      this.#worker = undefined;
      for (const waiting of this.#waiting.splice(0)) {
        waiting.reject(new StorageError("io", "the thread that writes the store ended", { cause }));
      }
    };
    worker.on("error", onGone);
    worker.on("exit", onGone);
    this.#worker = worker;
    return worker;
  }

  /** Waits for what is under way and ends the thread. Twice is fine. */
  async close(): Promise<void> {
    this.#isClosed = true;
    while (this.#waiting.length > 0) await this.#waiting[0]?.promise.catch(() => undefined);
    await this.#worker?.terminate();
  }
}
