// The JSON gateway, compatible with etcd's grpc-gateway. It only translates: requests go through the same services as
// gRPC calls.

import { ServerError, Status } from "nice-grpc-common";
import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import { type MethodShape, methodShapes } from "../../../proto/gen/descriptors.ts";
import type { GrpcStatus } from "../../transport/grpc/grpc-status.ts";
import type { HttpRequest } from "../../transport/http/http-handler.ts";
import { ChunkStart, discardBody, type HttpHandler, type HttpResponse } from "../../transport/http/http-handler.ts";
import { guaranteedConnectionBytes } from "../../transport/limits.ts";
import { chargeText, HeldResponse, type HeldResponseOptions } from "../held-response.ts";
import type { HttpCallers } from "../http-callers.ts";
import { filler, type LocalCaller, type LocalCalls } from "../local-calls.ts";
import { methodAt } from "./gateway-paths.ts";
import {
  clientStatusOf,
  errorJson,
  errorResponse,
  explained,
  httpStatusOf,
  notFound,
  wrongMethod,
} from "./gateway-status.ts";
import { JsonError, JsonValues } from "./json-values.ts";
import { messageFromJson } from "./message-from-json.ts";
import { JsonWriter } from "./message-to-json.ts";

export interface GatewayOptions {
  readonly calls: LocalCalls;
  readonly callers: HttpCallers;
  /** Maximum size of a request message, once encoded as protobuf. */
  readonly maxMessageBytes: number;
  /** The memory pool for request bodies that are being read or handled. */
  readonly bodyPool: MemoryBudget;
  readonly clock: Clock;
}

/** A request that has been matched to a gRPC method. */
interface Call {
  readonly method: string;
  readonly isRequestStream: boolean;
  readonly body: JsonRequest;
  readonly caller: LocalCaller;
  readonly encoding: JsonResponseOptions;
}

const headers = { "content-type": "application/json" };

/** Creates the handler for `/v3/` and `/v3beta/`. */
export function createGateway({ calls, callers, maxMessageBytes, bodyPool, clock }: GatewayOptions): HttpHandler {
  return async (request) => {
    const method = methodAt(pathOf(request));
    if (method === undefined || request.method !== "POST") {
      await discardBody(request);
      return errorResponse(method === undefined ? notFound : wrongMethod);
    }
    const shape = methodShapes[method] as MethodShape;
    const share = request.connection.account?.shareOf("receive_buffers");
    const budget = new MemoryBudget(Number.POSITIVE_INFINITY, bodyPool, guaranteedConnectionBytes).within(share);
    const caller = callers.callerOf(request);
    const body = new JsonRequest(callers.withGuardedBody(request, caller), {
      type: shape.request,
      maxMessageBytes,
      budget,
      clock,
    });
    const { sendQuota, signal, abortResponse } = caller;
    const encoding = { type: shape.response, sendQuota, signal, abortResponse, clock };
    const call = { method, isRequestStream: shape.requestStream, body, caller, encoding };
    try {
      return shape.responseStream ? await handleStream(calls, call) : await handleUnary(calls, call);
    } catch (error) {
      body.release();
      // Drain the body so that the connection can be reused. A streaming body may never end, so skip it.
      if (!shape.requestStream) await body.finish().catch(() => undefined);
      if (error instanceof JsonError) return errorResponse({ code: Status.INVALID_ARGUMENT, details: error.message });
      return errorResponse(explained(clientStatusOf(error, request.signal), caller.connection));
    }
  };
}

async function handleUnary(calls: LocalCalls, { method, body, caller, encoding }: Call): Promise<HttpResponse> {
  const message = await body.next();
  // Discard anything after the first message.
  await body.finish();
  const response = await calls.unary(method, message ?? new Uint8Array(), caller);
  body.release();
  return { status: 200, headers, body: toBody(response, encoding) };
}

async function handleStream(calls: LocalCalls, call: Call): Promise<HttpResponse> {
  const { method, isRequestStream, body, caller } = call;
  const first = await body.next();
  const requests = isRequestStream ? remaining(first, body) : (first ?? new Uint8Array());
  // `toLine` charges each message itself.
  const responses = calls.stream(method, requests, { ...caller, heldCopies: 0 });
  try {
    // Wait for the first response, so that an early failure can still set the HTTP status.
    const response = await responses.next();
    return { status: 200, headers, body: toLines([response], responses, call) };
  } catch (error) {
    body.release();
    const status = explained(clientStatusOf(error, caller.signal), caller.connection);
    return { status: httpStatusOf(status), headers, body: errorLine(status) };
  }
}

/** Yields the request messages. As in etcd, a malformed message ends the request stream but not the response stream. */
async function* remaining(first: Uint8Array | undefined, body: JsonRequest): AsyncGenerator<Uint8Array> {
  try {
    for (let message = first; message !== undefined; message = await body.next()) yield message;
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
  } finally {
    body.release();
  }
}

/** @param first Is emptied, so that the stream does not keep its first message. */
async function* toLines(
  first: IteratorResult<Uint8Array, void>[],
  responses: AsyncGenerator<Uint8Array, void>,
  { body, caller, encoding }: Call,
): AsyncGenerator<string | ChunkStart> {
  let isWithinLine = false;
  try {
    for (let response = first.pop()!; response.done !== true; response = await responses.next()) {
      isWithinLine = true;
      yield* response.value === filler ? [] : await toLine(response.value, encoding);
      isWithinLine = false;
      // Once V8 has optimized this generator, it keeps earlier values of its variables while it waits.
      response.value = filler;
    }
  } catch (error) {
    // No error can follow half a message, so the transport must abort the response.
    if (isWithinLine) throw error;
    yield errorLine(explained(clientStatusOf(error, caller.signal), caller.connection));
  } finally {
    body.release();
    await responses.return();
  }
}

const errorLine = (status: GrpcStatus): string => `{"error":${errorJson(status)}}\n`;

function pathOf({ target }: HttpRequest): string {
  const path = target.split(/[?#]/, 1)[0] as string;
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

// Encodes responses as JSON. Large responses are streamed in chunks, with backpressure, yielding to the event loop
// between chunks.

interface JsonResponseOptions extends HeldResponseOptions {
  /** Full protobuf name of the response type. */
  readonly type: string;
}

const [head, tail] = ['{"result":', "}\n"];

/** Encodes a unary response as the HTTP body. */
function toBody(message: Uint8Array, options: JsonResponseOptions): string | AsyncIterable<string> {
  const writer = new JsonWriter(options.type, message);
  const firstChunk = writer.next();
  return writer.isDone ? firstChunk : inChunks(firstChunk, new HeldResponse(writer, message.length, options), options);
}

/**
 * Encodes one message of a stream as a line of JSON in one HTTP chunk, because clients such as etcd3gw parse each chunk.
 * A chunk starts with its size, so a large message is encoded twice, and its JSON is never held as a whole.
 * This is not a generator, because that would keep the message after it has ended.
 */
async function toLine(message: Uint8Array, options: JsonResponseOptions) {
  const writer = new JsonWriter(options.type, message);
  const json = writer.next();
  if (writer.isDone) return chargeText(head + json + tail, options.sendQuota);
  // Measuring does not wait for the client, so it must not count as a slow read of a held response.
  const charge = options.sendQuota?.charge(message.length);
  let sizeBytes = Buffer.byteLength(head + json + tail);
  try {
    while (!writer.isDone) {
      await nextTurn(options.clock);
      options.signal.throwIfAborted();
      sizeBytes += Buffer.byteLength(writer.next());
    }
    const held = new HeldResponse(new JsonWriter(options.type, message), message.length, options);
    return inOneChunk(sizeBytes, held, options);
  } finally {
    charge?.release();
  }
}

async function* inOneChunk(sizeBytes: number, held: HeldResponse<JsonWriter>, options: JsonResponseOptions) {
  yield new ChunkStart(sizeBytes);
  yield* inChunks(head, held, options);
  yield tail;
}

async function* inChunks(
  firstChunk: string,
  writer: HeldResponse<JsonWriter>,
  { clock }: JsonResponseOptions,
): AsyncGenerator<string, void, undefined> {
  try {
    yield firstChunk;
    while (!writer.content.isDone) {
      await nextTurn(clock);
      const chunk = writer.content.next();
      // Most of a large response is base64, which takes four characters per three bytes.
      writer.advance((chunk.length * 3) / 4);
      yield chunk;
    }
  } finally {
    writer.release();
  }
}

// Reads the JSON messages of a gateway request body incrementally.

interface JsonRequestOptions {
  /** Full protobuf name of the request type. */
  readonly type: string;
  /** Maximum size of a message, once encoded as protobuf. */
  readonly maxMessageBytes: number;
  /** The budget that buffered request text is charged to. */
  readonly budget: MemoryBudget;
  readonly clock: Clock;
}

/** The request exceeds a size or memory limit. */
const overLimit = (details: string): ServerError => new ServerError(Status.RESOURCE_EXHAUSTED, details);

class JsonRequest {
  readonly #options: JsonRequestOptions;
  /** Never call `return()` on this iterator: it would close the connection before the response is sent. */
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #values = new JsonValues();
  readonly #maxTextBytes: number;
  #complete: string[] = [];
  #heldBytes = 0;

  constructor(request: HttpRequest, options: JsonRequestOptions) {
    this.#options = options;
    this.#chunks = request.body[Symbol.asyncIterator]();
    // Base64 takes four characters per three bytes. The rest allows for field names and whitespace.
    this.#maxTextBytes = Math.ceil((options.maxMessageBytes * 4) / 3) + 64 * 1024;
  }

  /**
   * Returns the next message encoded as protobuf, or undefined at the end of the body. Calls must not overlap.
   *
   * @throws JsonError if the message is malformed.
   * @throws ServerError `RESOURCE_EXHAUSTED` if it exceeds a limit.
   */
  async next(): Promise<Uint8Array | undefined> {
    const json = await this.#nextValue();
    if (json === undefined) return undefined;
    const { type, maxMessageBytes, clock } = this.#options;
    const reading = messageFromJson(type, json);
    let step = reading.next();
    while (step.done !== true) {
      await nextTurn(clock);
      step = reading.next();
    }
    const message = step.value;
    if (message.length > maxMessageBytes) {
      throw overLimit(`grpc: received message larger than max (${message.length} vs. ${maxMessageBytes})`);
    }
    return message;
  }

  /** Discards the rest of the body, so that the connection can be reused. */
  async finish(): Promise<void> {
    let passedBytes = 0;
    for (let chunk = await this.#chunks.next(); chunk.done !== true; chunk = await this.#chunks.next()) {
      passedBytes += chunk.value.length;
      if (passedBytes > this.#maxTextBytes) throw this.#tooLarge();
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
    if (this.#heldBytes + bytes > this.#maxTextBytes) throw this.#tooLarge();
    if (!this.#options.budget.tryReserve(bytes)) throw overLimit("too many request bytes waiting to be processed");
    this.#heldBytes += bytes;
  }

  #tooLarge(): ServerError {
    return overLimit(`request body larger than ${this.#maxTextBytes} bytes`);
  }
}
