// The main-thread client of export-worker.ts. Responses arrive in request order.

import type { Worker } from "node:worker_threads";
import { CodedError } from "../lib/coded-error.ts";
import { createDeferred, type Deferred } from "../lib/deferred.ts";
import { startThread } from "../lib/system-thread.ts";
import type { ExportFailure, ExportRequest, ExportResponse, ExportWorkerData } from "./export-worker.ts";

type ResponseOf<Kind extends ExportResponse["kind"]> = Extract<ExportResponse, { readonly kind: Kind }>;

/** A failure of the export thread. Code `gone` means that the thread was terminated or exited. */
export class ExportError extends CodedError<ExportFailure | "gone"> {
  override readonly name = "ExportError";
}

export class ExportThread {
  readonly #worker: Worker;
  readonly #waiting: Deferred<ExportResponse>[] = [];
  #isGone = false;
  /** A buffer that the worker returned for reuse. */
  #spare: ArrayBuffer | undefined;

  /**
   * @param path Where to create the spool file, which is unlinked before the first response. If undefined, the rows are
   *   only hashed.
   */
  constructor(path: string | undefined) {
    this.#worker = startThread(import.meta.url, "export-worker", {
      workerData: { path } satisfies ExportWorkerData,
      trackUnmanagedFds: true,
      // The worker retains no rows, so a small young generation is enough.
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

  /**
   * Sends a chunk of a dump, which is copied synchronously. Calls must not overlap.
   * @throws ExportError
   */
  async addRows(chunk: Uint8Array): Promise<void> {
    const buffer = this.#bufferOf(chunk.length);
    new Uint8Array(buffer).set(chunk);
    const response = await this.#request<"taken">({ kind: "rows", buffer, length: chunk.length });
    this.#spare = response.buffer;
  }

  /**
   * Ends a pass over the rows and returns the file size, excluding the digest. If `isSpooled` is false, the caller must
   * add the same rows and call `finish` again; {@link ExportThread.read} then returns the output as it is produced.
   * @throws ExportError
   */
  finish(): Promise<{ readonly sizeBytes: number; readonly isSpooled: boolean }> {
    return this.#request<"finished">({ kind: "rows-end" });
  }

  /**
   * Returns the hash of all rows. Only for a thread created without a path.
   * @throws ExportError
   */
  async hash(): Promise<number> {
    return (await this.#request<"hashed">({ kind: "rows-end" })).hash;
  }

  /**
   * Reads the next chunk of the file, which is valid until the next call. The last chunk includes the file's SHA-256.
   * @throws ExportError
   */
  async read(maxBytes: number): Promise<{ readonly bytes: Uint8Array; readonly digest: Uint8Array | undefined }> {
    const response = await this.#request<"chunk">({ kind: "read", buffer: this.#bufferOf(maxBytes) });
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

  /** Terminates the thread, which deletes the spool file, and rejects pending requests. Idempotent. */
  async close(): Promise<void> {
    // Reject first, because the worker may still respond while it terminates.
    this.#onGone();
    await this.#worker.terminate();
  }
}

function goneError(cause?: unknown): ExportError {
  return new ExportError("gone", "the snapshot export thread exited", { cause });
}
