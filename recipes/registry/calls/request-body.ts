// A request body, read ahead so that a small one can be sent again and has a Content-Length. A `Request` exposes every
// body as a stream, whatever it was made from.
import { raceAbort } from "../../../sdk/internal/abort.ts";
import { systemClock, type Timer } from "../../../sdk/internal/clock.ts";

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

/**
 * Reads a body up to the limits.
 *
 * @param isStatic Whether the source is known not to be a stream, so that waiting for its end is safe.
 */
export async function readAhead(
  stream: ReadableStream<Uint8Array>,
  isStatic: boolean,
  signal: AbortSignal | undefined,
): Promise<RequestBody> {
  const reader = stream.getReader();
  const chunks: Uint8Array[] = [];
  let timer: Timer | undefined;
  const late = isStatic
    ? []
    : [new Promise<void>((resolve) => (timer = systemClock.setTimer(maxReadAheadMs, resolve, { ref: true })))];
  try {
    for (let size = 0; ;) {
      const next = reader.read();
      const waiting = isStatic ? next : Promise.race([next, ...late]);
      const read = await raceAbort(waiting, signal);
      if (read?.done) return Buffer.concat(chunks);
      if (read === undefined || size > maxReplayBytes) return new StreamedBody(chunks, next, reader);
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
