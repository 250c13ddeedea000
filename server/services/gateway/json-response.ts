// Answers on their way out as JSON: what is short goes as it is, what is long in chunks, each when the client has taken the
// one before and others have had their turn.
import type { Clock } from "../../lib/clock.ts";
import type { SendQuota } from "../../transport/send-quota.ts";
import { JsonWriter } from "./message-to-json.ts";

export interface JsonResponseOptions {
  /** Full name of the answer's type. */
  readonly type: string;
  /** Where what waits for the client counts. */
  readonly sendQuota: SendQuota;
  readonly clock: Clock;
}

/** One message as the whole of a response. */
export function toBody(message: Uint8Array, options: JsonResponseOptions): string | AsyncIterable<string> {
  const writer = new JsonWriter(options.type, message);
  const firstChunk = writer.next();
  return writer.isDone ? firstChunk : inChunks(message, firstChunk, writer, options);
}

/** One message of a stream, as a line. */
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
  // It is there already. What it does is to keep the next one waiting.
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
