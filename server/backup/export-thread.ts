// The main-thread client of export-worker.ts. Responses arrive in request order.

import type { Worker } from "node:worker_threads";
import { CodedError } from "../../lib/coded-error.ts";
import { startThread } from "../../lib/process/system-thread.ts";
import type { TableDump } from "../core/storage/backend.ts";
import type { ExportFailure, ExportRequest, ExportResponse, ExportWorkerData } from "./export-worker.ts";

type ResponseOf<Kind extends ExportResponse["kind"]> = Extract<ExportResponse, { readonly kind: Kind }>;

/** A failure of the export thread. Code `gone` means that the thread was terminated or exited. */
export class ExportError extends CodedError<ExportFailure | "gone"> {
  override readonly name = "ExportError";
}

export class ExportThread {
  readonly #worker: Worker;
  readonly #waiting: PromiseWithResolvers<ExportResponse>[] = [];
  #isGone = false;
  /** Buffers that the worker returned, for reuse. */
  readonly #spares: ArrayBuffer[] = [];

  constructor(product: ExportWorkerData["product"]) {
    this.#worker = startThread(import.meta.url, "export-worker", {
      workerData: { product } satisfies ExportWorkerData,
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
    this.#worker.on("error", (cause) => this.#onExit(cause));
    this.#worker.on("exit", () => this.#onExit());
  }

  #onExit(cause?: unknown): void {
    this.#isGone = true;
    for (const waiting of this.#waiting.splice(0)) waiting.reject(exitError(cause));
  }

  /**
   * Returns the hash of the rows. Only for the product `hash`.
   * @throws ExportError
   */
  async hash(dump: TableDump): Promise<number> {
    for await (const _ of this.#convert(dump));
    return (await this.#request<"hashed">({ kind: "rows-end" })).hash;
  }

  /**
   * Runs the first pass, and returns the file size, excluding the digest.
   * @throws ExportError
   */
  async measure(dump: TableDump): Promise<number> {
    for await (const _ of this.#convert(dump));
    return (await this.#request<"measured">({ kind: "rows-end" })).sizeBytes;
  }

  /**
   * Runs the second pass over the same rows. Yields the file in chunks, each valid until the next is requested, and
   * then its SHA-256.
   * @throws ExportError
   */
  async *export(dump: TableDump): AsyncIterable<Uint8Array> {
    yield* this.#convert(dump);
    const { buffer, length, digest } = await this.#request<"finished">({ kind: "rows-end" });
    yield new Uint8Array(buffer, 0, length);
    yield digest;
  }

  /** Passes the rows of a dump through the worker and yields the output. The worker always has a request queued. */
  async *#convert(dump: TableDump): AsyncIterable<Uint8Array> {
    let previous: Promise<ResponseOf<"output">> | undefined;
    for await (const request of this.#requestsFor(dump)) {
      const next = this.#request<"output">(request);
      // The promise is awaited after the next request; a rejection before then must not count as unhandled.
      next.catch(() => undefined);
      const output = await previous;
      previous = next;
      if (output === undefined) continue;
      yield* this.#outputOf(output);
      if (request.kind === "pages" && output.length === 0) break;
    }
    if (previous !== undefined) yield* this.#outputOf(await previous);
  }

  async *#requestsFor(dump: TableDump): AsyncIterable<ExportRequest> {
    const { pages } = dump;
    while (pages !== undefined) yield { kind: "pages", buffer: this.#bufferOf(0), pages };
    for await (const chunk of dump.chunks()) {
      const buffer = this.#bufferOf(chunk.length);
      new Uint8Array(buffer).set(chunk);
      yield { kind: "rows", buffer, length: chunk.length };
    }
  }

  #bufferOf(minBytes: number): ArrayBuffer {
    const spare = this.#spares.pop();
    return spare !== undefined && spare.byteLength >= minBytes ? spare : new ArrayBuffer(minBytes);
  }

  *#outputOf({ buffer, length }: ResponseOf<"output">): Iterable<Uint8Array> {
    if (length > 0) yield new Uint8Array(buffer, 0, length);
    this.#spares.push(buffer);
  }

  async #request<Kind extends ExportResponse["kind"]>(request: ExportRequest): Promise<ResponseOf<Kind>> {
    if (this.#isGone) throw exitError();
    const response = Promise.withResolvers<ExportResponse>();
    this.#waiting.push(response);
    this.#worker.postMessage(request, "buffer" in request ? [request.buffer] : []);
    return (await response.promise) as ResponseOf<Kind>;
  }

  /** Terminates the thread and rejects pending requests. Idempotent. */
  async close(): Promise<void> {
    // Reject first, because the worker may still respond while it terminates.
    this.#onExit();
    await this.#worker.terminate();
  }
}

function exitError(cause?: unknown): ExportError {
  return new ExportError("gone", "the snapshot export thread exited", { cause });
}
