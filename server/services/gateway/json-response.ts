// Encodes responses as JSON. Large responses are streamed in chunks, with backpressure, yielding to the event loop
// between chunks.
import type { Clock } from "../../lib/clock.ts";
import type { SendQuota } from "../../transport/send-quota.ts";
import { JsonWriter } from "./message-to-json.ts";

export interface JsonResponseOptions {
  /** Full protobuf name of the response type. */
  readonly type: string;
  /** The quota that a large response is charged to while it is being sent. */
  readonly sendQuota: SendQuota;
  readonly clock: Clock;
}

/** Encodes a unary response as the HTTP body. */
export function toBody(message: Uint8Array, options: JsonResponseOptions): string | AsyncIterable<string> {
  const writer = new JsonWriter(options.type, message);
  const firstChunk = writer.next();
  return writer.isDone ? firstChunk : inChunks(message, firstChunk, writer, options);
}

/** Encodes one message of a stream as a line of JSON. */
export async function* toLine(
  message: Uint8Array,
  options: JsonResponseOptions,
): AsyncGenerator<string, void, undefined> {
  const writer = new JsonWriter(options.type, message);
  const firstChunk = `{"result":${writer.next()}`;
  if (writer.isDone) {
    yield `${firstChunk}}\n`;
    return;
  }
  yield* inChunks(message, firstChunk, writer, options);
  yield "}\n";
}

async function* inChunks(
  message: Uint8Array,
  firstChunk: string,
  writer: JsonWriter,
  { sendQuota, clock }: JsonResponseOptions,
): AsyncGenerator<string, void, undefined> {
  const budget = sendQuota.budgetFor(message.length);
  // The response already exists, so charge it unconditionally. This delays the client's next large read.
  budget.reserve(message.length);
  try {
    yield firstChunk;
    while (!writer.isDone) {
      await new Promise<void>((resolve) => clock.nextTurn(resolve));
      yield writer.next();
    }
  } finally {
    budget.release(message.length);
  }
}
