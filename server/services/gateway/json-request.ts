// Reads the JSON messages of a gateway request body incrementally.
import { byteStringFrom } from "../../lib/byte-string.ts";
import type { Clock } from "../../lib/clock.ts";
import type { MemoryBudget } from "../../lib/memory-budget.ts";
import { type GrpcStatus, statusCode } from "../../transport/grpc/grpc-status.ts";
import type { HttpRequest } from "../../transport/http/http-handler.ts";
import { JsonValues } from "./json-values.ts";
import { messageFromJson } from "./message-from-json.ts";

export interface JsonRequestOptions {
  /** Full protobuf name of the request type. */
  readonly type: string;
  /** Maximum size of a message, once encoded as protobuf. */
  readonly messageBytesMax: number;
  /** The budget that buffered request text is charged to. */
  readonly budget: MemoryBudget;
  readonly clock: Clock;
}

/** The request exceeds a size or memory limit. */
export class RequestTooLargeError extends Error {
  override readonly name = "RequestTooLargeError";
  readonly status: GrpcStatus;

  constructor(details: string) {
    super(details);
    this.status = { code: statusCode.resourceExhausted, details };
  }
}

export class JsonRequest {
  readonly #options: JsonRequestOptions;
  /** Never call `return()` on this iterator: it would close the connection before the response is sent. */
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #values = new JsonValues();
  readonly #textBytesMax: number;
  #complete: string[] = [];
  #heldBytes = 0;

  constructor(request: HttpRequest, options: JsonRequestOptions) {
    this.#options = options;
    this.#chunks = request.body[Symbol.asyncIterator]();
    // Base64 takes four characters per three bytes. The rest allows for field names and whitespace.
    this.#textBytesMax = Math.ceil((options.messageBytesMax * 4) / 3) + 64 * 1024;
  }

  /**
   * Returns the next message encoded as protobuf, or undefined at the end of the body. Calls must not overlap.
   *
   * @throws JsonError if the message is malformed.
   * @throws RequestTooLargeError if it exceeds a limit.
   */
  async next(): Promise<Uint8Array | undefined> {
    const json = await this.#nextValue();
    if (json === undefined) return undefined;
    const { type, messageBytesMax, clock } = this.#options;
    const reading = messageFromJson(type, json);
    let step = reading.next();
    while (step.done !== true) {
      await new Promise<void>((resolve) => clock.nextTurn(resolve));
      step = reading.next();
    }
    const message = step.value;
    if (message.length > messageBytesMax) {
      throw new RequestTooLargeError(
        `grpc: received message larger than max (${message.length} vs. ${messageBytesMax})`,
      );
    }
    return message;
  }

  /** Discards the rest of the body, so that the connection can be reused. */
  async finish(): Promise<void> {
    let passedBytes = 0;
    for (let chunk = await this.#chunks.next(); chunk.done !== true; chunk = await this.#chunks.next()) {
      passedBytes += chunk.value.length;
      if (passedBytes > this.#textBytesMax) throw this.#tooLarge();
    }
  }

  /** Releases the request's memory. */
  release(): void {
    this.#options.budget.release(this.#heldBytes);
    this.#heldBytes = 0;
  }

  async #nextValue(): Promise<string | undefined> {
    while (this.#complete.length === 0) {
      if (!this.#values.hasBegun) this.release();
      const chunk = await this.#chunks.next();
      if (chunk.done === true) return this.#values.end();
      this.#hold(chunk.value.length);
      this.#complete = this.#values.push(byteStringFrom(chunk.value));
    }
    return this.#complete.shift();
  }

  #hold(bytes: number): void {
    if (this.#heldBytes + bytes > this.#textBytesMax) throw this.#tooLarge();
    if (!this.#options.budget.tryReserve(bytes))
      throw new RequestTooLargeError("too many request bytes waiting to be processed");
    this.#heldBytes += bytes;
  }

  #tooLarge(): RequestTooLargeError {
    return new RequestTooLargeError(`request body larger than ${this.#textBytesMax} bytes`);
  }
}
