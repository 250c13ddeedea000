// A request body, read ahead so that a small one can be sent again. Every body that is not made from a stream gets a
// Content-Length, because some servers, such as WSGI's, read no body without one.

import { raceAbort } from "../../../lib/async/abort.ts";
import type { Timer } from "../../../lib/time/clock.ts";
import { globalClock } from "../../../lib/time/global-clock.ts";
import type { ParsedRequest } from "./request.ts";
import { formSizeOf, takeStaticBody } from "./request-size.ts";

/** The size of gRPC's retry buffer per call. A body that arrives as one chunk is in memory anyway and has no limit. */
const maxReplayBytes = 1024 * 1024;
/** How long the read-ahead may delay a stream that is produced slowly. */
const maxReadAheadMs = 50;

type Reader = ReadableStreamDefaultReader<Uint8Array>;
type Read = ReturnType<Reader["read"]>;

/** The whole body, or a stream that can be sent only once. */
export type RequestBody = Buffer | StreamedBody;

export class StreamedBody {
  readonly #head: readonly Uint8Array[];
  readonly #next: Read;
  readonly #reader: Reader;

  constructor(head: readonly Uint8Array[], next: Read, reader: Reader) {
    this.#head = head;
    this.#next = next;
    this.#reader = reader;
    // The error is reported when the body is sent, which may never happen.
    next.catch(() => undefined);
  }

  async *chunks(): AsyncGenerator<Uint8Array> {
    yield* this.#head;
    for (let read = await this.#next; !read.done; read = await this.#reader.read()) yield read.value;
  }

  /** Tells the source that no more is needed. */
  cancel(): void {
    this.#reader.cancel().catch(() => undefined);
  }
}

/** Whether the option `body` is set to something other than a stream, so that it can be encoded again. */
export const isStaticSource = (source: unknown): boolean => source != null && !(Symbol.asyncIterator in Object(source));

/**
 * Returns the body to send, and the request's headers with the length of a body that is sent in parts.
 *
 * @param source The option `body`. It is unset if the body is that of a `Request`.
 */
export async function openBody(
  request: ParsedRequest,
  source: unknown,
): Promise<{ readonly body: RequestBody | undefined; readonly headers: ParsedRequest["headers"] }> {
  const { body: given, headers, signal } = request;
  if (given === undefined || Buffer.isBuffer(given)) return { body: given, headers };
  const taken = source == null ? takeStaticBody(request.toStandard()) : undefined;
  if (taken === undefined && !isStaticSource(source)) return { body: await openStream(given, signal), headers };
  // The caller may change the form as soon as the call has returned its promise.
  const entries = source instanceof FormData ? [...source] : undefined;
  const isMeasurable = entries !== undefined || source instanceof Blob || "content-length" in headers;
  // Only reading tells the size of any other body. The global fetch holds all of it in memory too, for redirects.
  const body = await readAhead(taken ?? given, true, isMeasurable ? maxReplayBytes : Number.POSITIVE_INFINITY, signal);
  if (!(body instanceof StreamedBody)) return { body, headers };
  const size = source instanceof Blob ? source.size : entries && (await formSizeOf(entries));
  return { body, headers: size === undefined ? headers : { ...headers, "content-length": String(size) } };
}

/** Returns the whole stream if it is small and ends soon, so that it can be sent again. */
export const openStream = (stream: ReadableStream<Uint8Array>, signal: AbortSignal | undefined): Promise<RequestBody> =>
  readAhead(stream, false, maxReplayBytes, signal);

/**
 * Reads a body until it ends or has more than `maxBytes`.
 *
 * @param isStatic Whether the source is known not to be a stream, so that waiting for its end is safe.
 */
async function readAhead(
  stream: ReadableStream<Uint8Array>,
  isStatic: boolean,
  maxBytes: number,
  signal: AbortSignal | undefined,
): Promise<RequestBody> {
  const reader = stream.getReader();
  const chunks: Uint8Array[] = [];
  let timer: Timer | undefined;
  const late = isStatic
    ? []
    : [new Promise<void>((resolve) => (timer = globalClock.setTimer(maxReadAheadMs, resolve, { ref: true })))];
  try {
    for (let size = 0; ;) {
      const next = reader.read();
      const waiting = isStatic ? next : Promise.race([next, ...late]);
      const read = await raceAbort(waiting, signal);
      if (read?.done) return Buffer.concat(chunks);
      if (read === undefined || size > maxBytes) return new StreamedBody(chunks, next, reader);
      const chunk = typeof read.value === "string" ? Buffer.from(read.value) : read.value;
      chunks.push(chunk);
      // Empty chunks count too, so that the loop ends.
      size += Math.max(1, chunk.byteLength);
    }
  } catch (error) {
    reader.cancel(error).catch(() => undefined);
    throw error;
  } finally {
    timer?.cancel();
  }
}
