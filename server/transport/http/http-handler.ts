// A protocol-independent HTTP handler interface. http1-adapter.ts serves it over HTTP/1.1, and h2-http-exchange.ts over
// HTTP/2.
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { ConnectionInfo } from "../call-context.ts";
import { guaranteedConnectionBytes } from "../limits.ts";

export interface HttpRequest {
  /** The request method, in uppercase. */
  readonly method: string;
  /** The raw path and query string, starting with `/` (or `*`). */
  readonly target: string;
  /** The `Host` header or `:authority`. Empty if the client sent neither. */
  readonly host: string;
  /** Keyed by lowercase name. Repeated headers are joined with a comma. */
  readonly headers: ReadonlyMap<string, string>;
  readonly protocol: "HTTP/1.1" | "HTTP/2";
  readonly connection: ConnectionInfo;
  /** Aborted when the client disconnects, or on shutdown if the response is streaming. */
  readonly signal: AbortSignal;
  /** Cuts the response short without waiting for the client, which frees what its body holds. */
  readonly abortResponse: () => void;
  /** The request body. It can be read only once, for example with {@link readBody}. */
  readonly body: AsyncIterable<Uint8Array>;
}

export interface HttpResponse {
  readonly status: number;
  /** Names must be lowercase. The transport adds `content-length` and `date`. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Strings are sent as UTF-8. An async iterable is streamed with backpressure. It is started even if the client has left. */
  readonly body?: string | Uint8Array | AsyncIterable<string | Uint8Array | ChunkStart>;
}

/**
 * In a streamed body, makes the next `chunkBytes` bytes one HTTP/1.1 chunk, however many parts they come in. Other parts
 * are one chunk each. HTTP/2 has no chunks.
 */
export class ChunkStart {
  readonly chunkBytes: number;

  constructor(chunkBytes: number) {
    this.chunkBytes = chunkBytes;
  }
}

/** Handles a request. Throwing an {@link HttpError} responds with its status; any other error responds with 500. */
export type HttpHandler = (request: HttpRequest) => HttpResponse | Promise<HttpResponse>;

/** An error that is sent to the client as an HTTP status with a plain-text message. */
export class HttpError extends Error {
  override readonly name = "HttpError";
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/**
 * Reads the whole request body.
 *
 * @param pool The memory pool that is charged while the body is being received.
 * @throws HttpError 413 as soon as the body exceeds `maxBytes`, or 429 if the pool is exhausted.
 */
export async function readBody(request: HttpRequest, maxBytes: number, pool?: MemoryBudget): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  const share = request.connection.account?.shareOf("receive_buffers");
  const budget = new MemoryBudget(maxBytes, pool, guaranteedConnectionBytes).within(share);
  try {
    for await (const chunk of request.body) {
      if (budget.usedBytes + chunk.length > maxBytes) throw tooLarge(maxBytes);
      if (!budget.tryReserve(chunk.length)) throw new HttpError(429, "too many request bytes waiting to be processed");
      chunks.push(chunk);
    }
    return Buffer.concat(chunks);
  } finally {
    budget.release(budget.usedBytes);
  }
}

/** Reads and discards the request body. Throws {@link HttpError} 413 as soon as it exceeds `maxBytes`. */
export async function discardBody(request: HttpRequest, maxBytes = 4 * 1024 * 1024): Promise<void> {
  let sizeBytes = 0;
  for await (const chunk of request.body) {
    sizeBytes += chunk.length;
    if (sizeBytes > maxBytes) throw tooLarge(maxBytes);
  }
}

const tooLarge = (maxBytes: number): HttpError => new HttpError(413, `request body larger than ${maxBytes} bytes`);

/** Runs `handler` and converts any error that it throws into a response. */
export async function respond(
  handler: HttpHandler,
  request: HttpRequest,
  onError: (error: unknown, path: string) => void,
): Promise<HttpResponse> {
  try {
    return await handler(request);
  } catch (error) {
    if (error instanceof HttpError) return textResponse(error.status, error.message);
    if (!request.signal.aborted) onError(error, request.target);
    return textResponse(500, "internal server error");
  }
}

/** Drops a response whose client has left. A generator runs its `finally` blocks only if it has been started. */
export async function discardResponse({ body }: HttpResponse): Promise<void> {
  if (typeof body === "object" && !(body instanceof Uint8Array)) for await (const _ of body) break;
}

export function textResponse(status: number, text: string): HttpResponse {
  return { status, headers: { "content-type": "text/plain; charset=utf-8" }, body: `${text}\n` };
}

/** A response like that of Go's `http.Error`, but without an added newline. */
export function plainText(
  status: number,
  body: string,
  headers: { readonly [name: string]: string } = {},
): HttpResponse {
  return {
    status,
    headers: { "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff", ...headers },
    body,
  };
}

export const pageNotFound = plainText(404, "404 page not found\n");
