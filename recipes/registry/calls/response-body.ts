// The body of a response, between its socket and its one reader. The socket holds this object, which holds the reader only
// while a read waits. Garbage collection therefore frees an abandoned body, and with it the connection.
import type { IncomingMessage } from "node:http";
import type { Readable } from "node:stream";
import type { ReadableByteStreamController } from "node:stream/web";
import { decoded } from "./content-encoding.ts";
import { FetchError } from "./fetch-error.ts";
import type { OutgoingRequest } from "./transport.ts";

/** A body up to this size is received even if it is never read, which frees its connection. */
const bufferBytes = 64 * 1024;

const abandonedBodies = new FinalizationRegistry<ResponseBody>((body) => body.cancel());

export class ResponseBody {
  readonly #message: IncomingMessage;
  readonly #source: Readable;
  readonly #signal: AbortSignal | undefined;
  /** Received, and not yet passed to the reader. */
  #chunks: Buffer[] = [];
  #size = 0;
  /** The size at which the source pauses. */
  #limit = bufferBytes;
  #failure: { readonly error: unknown } | undefined;
  /** Set while a read waits. */
  #onProgress: (() => void) | undefined;
  /** A stream reports a failure even while no read waits. */
  #controller: WeakRef<ReadableByteStreamController> | undefined;

  /** @throws {TypeError} The body has too many encodings. */
  constructor(message: IncomingMessage, { url, signal }: OutgoingRequest) {
    const source = decoded(message);
    this.#message = message;
    this.#source = source;
    this.#signal = signal;
    // It is in memory anyway, and its connection is freed only once it has been consumed.
    if (source === message && message.complete) this.#limit = Number.POSITIVE_INFINITY;
    const onError = (error: Error): void => {
      const reason = `the response body is incomplete: ${error.message}`;
      this.#fail(signal?.aborted ? signal.reason : new FetchError("CONNECTION_FAILED", url, reason, true, error));
    };
    source.on("error", onError);
    source.on("end", () => this.#report());
    source.on("data", (chunk: Buffer) => {
      this.#chunks.push(chunk);
      this.#size += chunk.length;
      this.#report();
      if (this.#size >= this.#limit) source.pause();
    });
    if (source.errored) onError(source.errored);
  }

  /** Cancels the body if `owner` is garbage collected before its end. It replaces the previous owner. */
  belongTo(owner: object): void {
    // Without a limit, the body ends by itself.
    if (this.#limit === Number.POSITIVE_INFINITY || this.#source.destroyed) return;
    abandonedBodies.unregister(this);
    abandonedBodies.register(owner, this, this);
    this.#source.once("close", () => abandonedBodies.unregister(this));
  }

  /** Closes the connection, unless the body has ended. */
  cancel(): void {
    this.#onProgress = this.#controller = undefined;
    // Otherwise a decoder's pipeline aborts the request, which looks like a reset by the instance.
    this.#message.destroy();
    this.#source.destroy();
  }

  /** Resolves with the whole body, whose memory may be shared with other data. */
  readAll(): Promise<Buffer> {
    abandonedBodies.unregister(this);
    this.#limit = Number.POSITIVE_INFINITY;
    return new Promise((resolve, reject) => {
      this.#wait(() => {
        if (this.#failure !== undefined) reject(this.#failure.error);
        else if (this.#source.readableEnded) resolve(this.#take());
      });
    });
  }

  toStream(): ReadableStream<Uint8Array> {
    // With the default high-water mark of 0, `pull` means that a read waits.
    return new ReadableStream({
      type: "bytes",
      start: (controller) => {
        this.#controller = new WeakRef(controller);
        this.belongTo(controller);
        if (this.#failure !== undefined) controller.error(this.#failure.error);
      },
      pull: (controller) => this.#wait(() => this.#feed(controller)),
      cancel: () => this.cancel(),
    });
  }

  #feed(controller: ReadableByteStreamController): void {
    if (this.#size > 0) {
      this.#onProgress = undefined;
      // A byte stream takes over the chunk's memory, which Node.js may share with other data, so it gets a copy.
      controller.enqueue(new Uint8Array(this.#take()));
    } else if (this.#failure === undefined && this.#source.readableEnded) {
      this.#onProgress = undefined;
      controller.close();
      (controller.byobRequest as { respond(bytes: number): void } | null | undefined)?.respond(0);
    }
  }

  /** Calls `onProgress` at once, and after each chunk, the end or a failure. */
  #wait(onProgress: () => void): void {
    this.#onProgress = onProgress;
    this.#source.resume();
    this.#report();
  }

  #report(): void {
    // The transport stops listening to the signal once the body has been received, which is before it is decoded or read.
    if (this.#signal?.aborted) this.#fail(this.#signal.reason);
    else this.#onProgress?.();
  }

  #take(): Buffer {
    const bytes = this.#chunks.length === 1 ? this.#chunks[0]! : Buffer.concat(this.#chunks, this.#size);
    this.#chunks = [];
    this.#size = 0;
    return bytes;
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#chunks = [];
    this.#size = 0;
    this.#controller?.deref()?.error(this.#failure.error);
    this.#onProgress?.();
    this.cancel();
  }
}
