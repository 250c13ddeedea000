// The near side of the thread that packs snapshots: sends requests and matches answers, which come in order.
import type { Worker } from "node:worker_threads";
import { createDeferred, type Deferred } from "../lib/deferred.ts";
import { startThread } from "../lib/system-thread.ts";
import type { PackerAnswer, PackerFailure, PackerRequest, PackerWorkerData } from "./export-worker.ts";

type AnswerTo<Kind extends PackerAnswer["kind"]> = Extract<PackerAnswer, { readonly kind: Kind }>;

/** `gone`: the thread was ended, or ended by itself. */
export class PackerError extends Error {
  override readonly name = "PackerError";
  readonly code: PackerFailure | "gone";

  constructor(code: PackerFailure | "gone", message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

export class PackerThread {
  readonly #worker: Worker;
  readonly #waiting: Deferred<PackerAnswer>[] = [];
  #isGone = false;
  /** A buffer that came back. */
  #spare: ArrayBuffer | undefined;

  /**
   * @param path Where the file is made. It has no name any more when the first answer comes. Undefined to have the rows
   *   summed up only.
   */
  constructor(path: string | undefined) {
    this.#worker = startThread(import.meta.url, "packer-worker", {
      workerData: { path } satisfies PackerWorkerData,
      trackUnmanagedFds: true,
      // It keeps nothing of what passes through.
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    this.#worker.unref();
    this.#worker.on("message", (answer: PackerAnswer) => {
      const waiting = this.#waiting.shift();
      if (answer.kind === "failed") waiting?.reject(new PackerError(answer.code, answer.message));
      else waiting?.resolve(answer);
    });
    this.#worker.on("error", (cause) => this.#onGone(cause));
    this.#worker.on("exit", () => this.#onGone());
  }

  #onGone(cause?: unknown): void {
    this.#isGone = true;
    for (const waiting of this.#waiting.splice(0)) waiting.reject(goneError(cause));
  }

  /** Takes a piece of a dump, which is copied at once. Called again only after it settled. @throws PackerError */
  async addRows(piece: Uint8Array): Promise<void> {
    const buffer = this.#bufferOf(piece.length);
    new Uint8Array(buffer).set(piece);
    const answer = await this.#request<"taken">({ kind: "rows", buffer, length: piece.length });
    this.#spare = answer.buffer;
  }

  /**
   * Finishes the file and returns its size, without the digest that follows it. Unless it `isSpooled`, the same rows must be
   * added and finished once more, and {@link PackerThread.read} returns what they have produced so far.
   * @throws PackerError
   */
  finish(): Promise<{ readonly sizeBytes: number; readonly isSpooled: boolean }> {
    return this.#request<"packed">({ kind: "rows-end" });
  }

  /** The sum of all rows, from a thread without a file. @throws PackerError */
  async sum(): Promise<number> {
    return (await this.#request<"summed">({ kind: "rows-end" })).hash;
  }

  /**
   * The next piece of the file, good until the next is asked for. With the last one comes the digest of all.
   * @throws PackerError
   */
  async read(bytesMax: number): Promise<{ readonly bytes: Uint8Array; readonly digest: Uint8Array | undefined }> {
    const answer = await this.#request<"piece">({ kind: "read", buffer: this.#bufferOf(bytesMax) });
    this.#spare = answer.buffer;
    return { bytes: new Uint8Array(answer.buffer, 0, answer.length), digest: answer.digest };
  }

  #bufferOf(bytes: number): ArrayBuffer {
    const spare = this.#spare;
    this.#spare = undefined;
    return spare !== undefined && spare.byteLength >= bytes ? spare : new ArrayBuffer(bytes);
  }

  async #request<Kind extends PackerAnswer["kind"]>(request: PackerRequest): Promise<AnswerTo<Kind>> {
    if (this.#isGone) throw goneError();
    const answer = createDeferred<PackerAnswer>();
    this.#waiting.push(answer);
    this.#worker.postMessage(request, "buffer" in request ? [request.buffer] : []);
    return (await answer.promise) as AnswerTo<Kind>;
  }

  /** Ends the thread, and with it the file. Whoever waits for an answer fails. Twice is fine. */
  async close(): Promise<void> {
    // It may still answer for a moment.
    this.#onGone();
    await this.#worker.terminate();
  }
}

function goneError(cause?: unknown): PackerError {
  return new PackerError("gone", "the thread that packs the snapshot ended", { cause });
}
