// The near side of the thread that packs snapshots: sends requests and matches answers, which come in order.
import type { Worker } from "node:worker_threads";
import { createDeferred, type Deferred } from "../lib/deferred.ts";
import { startThread } from "../lib/system-thread.ts";
import type { ExportFailure, ExportRequest, ExportResponse, ExportWorkerData } from "./export-worker.ts";

type ResponseOf<Kind extends ExportResponse["kind"]> = Extract<ExportResponse, { readonly kind: Kind }>;

/** `gone`: the thread was ended, or ended by itself. */
export class ExportError extends Error {
  override readonly name = "ExportError";
  readonly code: ExportFailure | "gone";

  constructor(code: ExportFailure | "gone", message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

export class ExportThread {
  readonly #worker: Worker;
  readonly #waiting: Deferred<ExportResponse>[] = [];
  #isGone = false;
  /** A buffer that came back. */
  #spare: ArrayBuffer | undefined;

  /**
   * @param path Where the file is made. It has no name any more when the first response comes. Undefined to have the rows
   *   hashed up only.
   */
  constructor(path: string | undefined) {
    this.#worker = startThread(import.meta.url, "export-worker", {
      workerData: { path } satisfies ExportWorkerData,
      trackUnmanagedFds: true,
      // It keeps nothing of what passes through.
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    this.#worker.unref();
    this.#worker.on("message", (response: ExportResponse) => {
      const waiting = this.#waiting.shift();
      if (response.kind === "failed") waiting?.reject(new ExportError(response.code, response.message));
      else waiting?.resolve(response);
    });
    this.#worker.on("error", (cause) => this.#onGone(cause));
    this.#worker.on("exit", () => this.#onGone());
  }

  #onGone(cause?: unknown): void {
    this.#isGone = true;
    for (const waiting of this.#waiting.splice(0)) waiting.reject(goneError(cause));
  }

  /** Takes a chunk of a dump, which is copied at once. Called again only after it settled. @throws ExportError */
  async addRows(chunk: Uint8Array): Promise<void> {
    const buffer = this.#bufferOf(chunk.length);
    new Uint8Array(buffer).set(chunk);
    const response = await this.#request<"taken">({ kind: "rows", buffer, length: chunk.length });
    this.#spare = response.buffer;
  }

  /**
   * Finishes the file and returns its size, without the digest that follows it. Unless it `isSpooled`, the same rows must be
   * added and finished once more, and {@link ExportThread.read} returns what they have produced so far.
   * @throws ExportError
   */
  finish(): Promise<{ readonly sizeBytes: number; readonly isSpooled: boolean }> {
    return this.#request<"finished">({ kind: "rows-end" });
  }

  /** The sum of all rows, from a thread without a file. @throws ExportError */
  async hash(): Promise<number> {
    return (await this.#request<"hashed">({ kind: "rows-end" })).hash;
  }

  /**
   * The next chunk of the file, good until the next is asked for. With the last one comes the digest of all.
   * @throws ExportError
   */
  async read(bytesMax: number): Promise<{ readonly bytes: Uint8Array; readonly digest: Uint8Array | undefined }> {
    const response = await this.#request<"chunk">({ kind: "read", buffer: this.#bufferOf(bytesMax) });
    this.#spare = response.buffer;
    return { bytes: new Uint8Array(response.buffer, 0, response.length), digest: response.digest };
  }

  #bufferOf(bytes: number): ArrayBuffer {
    const spare = this.#spare;
    this.#spare = undefined;
    return spare !== undefined && spare.byteLength >= bytes ? spare : new ArrayBuffer(bytes);
  }

  async #request<Kind extends ExportResponse["kind"]>(request: ExportRequest): Promise<ResponseOf<Kind>> {
    if (this.#isGone) throw goneError();
    const response = createDeferred<ExportResponse>();
    this.#waiting.push(response);
    this.#worker.postMessage(request, "buffer" in request ? [request.buffer] : []);
    return (await response.promise) as ResponseOf<Kind>;
  }

  /** Ends the thread, and with it the file. Whoever waits for an response fails. Twice is fine. */
  async close(): Promise<void> {
    // It may still response for a moment.
    this.#onGone();
    await this.#worker.terminate();
  }
}

function goneError(cause?: unknown): ExportError {
  return new ExportError("gone", "the thread that packs the snapshot ended", { cause });
}
