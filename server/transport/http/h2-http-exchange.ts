// Serves one non-gRPC request over HTTP/2 by connecting its stream to an HttpHandler.
import type { StreamEnvironment } from "../grpc/grpc-call.ts";
import { CallAborted } from "../grpc/grpc-status.ts";
import { RequestQueue } from "../grpc/request-queue.ts";
import type { RequestHead } from "../hpack/request-head.ts";
import type { AbortCause, H2Stream, StreamOwner } from "../http2/h2-stream.ts";
import { errorCode } from "../http2-constants.ts";
import {
  ChunkStart,
  discardResponse,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
  respond,
  textResponse,
} from "./http-handler.ts";

export class H2HttpExchange implements StreamOwner {
  readonly #options: StreamEnvironment;
  readonly #stream: H2Stream;
  readonly #head: RequestHead;
  readonly #body: RequestQueue;
  readonly #controller = new AbortController();
  #hasResponded = false;
  #isFinished = false;
  /** Set if the transport has rejected the request while its handler was running. */
  #rejection: CallAborted | undefined = undefined;
  #waitingSinceMs: number | undefined = undefined;
  #wake: (() => void) | undefined = undefined;

  constructor(options: StreamEnvironment, stream: H2Stream, head: RequestHead) {
    this.#options = options;
    this.#stream = stream;
    this.#head = head;
    this.#body = new RequestQueue({
      receiveBudget: options.receiveBudget,
      compression: options.compression,
      connection: options.connection,
      // Unused, because HTTP bodies are never decompressed.
      maxMessageBytes: options.limits.maxReceiveMessageBytes,
      encoding: "identity",
      decode: (bytes, start, end) => bytes.subarray(start, end),
      onTaken: (bytes) => stream.consumed(bytes),
      onFailure: () => this.#reject(400, "failed to read the request body"),
    });
  }

  start(handler: HttpHandler): void {
    this.#stream.isBusy = true;
    const done = (): void => this.#stream.onHandlerDone();
    this.#run(handler).then(done, (error: unknown) => {
      this.#fail(error);
      done();
    });
  }

  onData(bytes: Buffer, start: number, end: number, isLast: boolean): void {
    if (end > start && !this.#body.push(false, bytes, start, end)) {
      this.#reject(503, "too many request bytes waiting to be processed");
    } else if (isLast) this.#body.end();
  }

  onEnd(): void {
    this.#body.end();
  }

  onAbort(cause: AbortCause): void {
    this.#close(new CallAborted(cause === "protocol" ? "rejected" : cause));
  }

  onDrain(): void {
    this.#wake?.();
    this.#wake = undefined;
  }

  onShutdown(): void {
    // Abort streaming responses, which may never end. Other requests are allowed to finish.
    if (this.#hasResponded) this.#controller.abort(new CallAborted("shutdown"));
  }

  onSweep(nowMs: number): void {
    if (this.#hasResponded || !this.#stream.isReceiving) return;
    this.#waitingSinceMs ??= nowMs;
    if (nowMs - this.#waitingSinceMs >= this.#options.limits.requestTimeoutMs) {
      this.#reject(408, "timed out waiting for the request body");
    }
  }

  async #run(handler: HttpHandler): Promise<void> {
    const response = await respond(handler, this.#request(), this.#options.onError);
    if (this.#isFinished) return discardResponse(response);
    const { body } = response;
    if (body === undefined || typeof body === "string" || body instanceof Uint8Array) {
      this.#end(response);
      return;
    }
    this.#sendHead(response, undefined);
    for await (const chunk of body) {
      if (this.#isFinished) return;
      if (chunk instanceof ChunkStart || chunk.length === 0) continue;
      this.#send(typeof chunk === "string" ? Buffer.from(chunk) : chunk);
      if (this.#stream.waitingBytes > 0) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
    if (!this.#isFinished) this.#finish();
  }

  /** Ends the exchange and aborts the handler, which would otherwise take a truncated body for a complete one. */
  #reject(status: number, text: string): void {
    if (this.#isFinished) return;
    this.#rejection = new CallAborted("rejected");
    if (this.#hasResponded) this.#stream.reset(errorCode.enhanceYourCalm);
    else this.#end(textResponse(status, text));
    this.#close();
  }

  /** Resets the stream after the response body has failed. */
  #fail(error: unknown): void {
    if (this.#isFinished) return;
    this.#options.onError(error, this.#head.path);
    this.#stream.reset(errorCode.internalError);
    this.#close(new CallAborted("rejected"));
  }

  #request(): HttpRequest {
    const { method, path, authority, fields } = this.#head;
    const headers = new Map<string, string>();
    for (const { name, value } of fields) {
      const before = headers.get(name);
      headers.set(name, before === undefined ? value : `${before}, ${value}`);
    }
    return {
      method,
      target: path,
      host: authority,
      headers,
      protocol: "HTTP/2",
      connection: this.#options.connection,
      signal: this.#controller.signal,
      abortResponse: () => this.#reject(503, "the response is read too slowly"),
      body: this.#body as AsyncIterable<unknown> as AsyncIterable<Uint8Array>,
    };
  }

  /** Sends a non-streaming response. */
  #end(response: HttpResponse): void {
    if (this.#isFinished || this.#hasResponded) return;
    const body = typeof response.body === "string" ? Buffer.from(response.body) : (response.body as Uint8Array);
    const isBodiless = body === undefined || body.length === 0 || this.#head.method === "HEAD";
    this.#sendHead(response, body?.length ?? 0, isBodiless);
    if (isBodiless) this.#close();
    else {
      this.#send(body);
      if (!this.#isFinished) this.#finish();
    }
  }

  #sendHead(response: HttpResponse, bodyBytes: number | undefined, endsStream = false): void {
    this.#hasResponded = true;
    const fields = Object.entries(response.headers ?? {});
    if (bodyBytes !== undefined && response.status >= 200 && response.status !== 204) {
      fields.push(["content-length", String(bodyBytes)]);
    }
    fields.push(["date", new Date(this.#options.clock.wallMs()).toUTCString()]);
    this.#stream.sendHeaders(response.status, fields, endsStream);
  }

  #send(bytes: Uint8Array): void {
    if (this.#stream.send([bytes])) return;
    this.#stream.reset(errorCode.enhanceYourCalm);
    this.#close(new CallAborted("rejected"));
  }

  #finish(): void {
    this.#close();
    this.#stream.end("bare");
  }

  /** Finishes the exchange, and aborts its signal if there is an error. */
  #close(error = this.#rejection): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#body.close(error);
    if (error !== undefined) this.#controller.abort(error);
    this.onDrain();
  }
}
