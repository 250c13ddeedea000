// Answers on their way out as JSON: what is short goes as it is, what is long in pieces, each when the client has taken the
// one before and others have had their turn.
import type { Clock } from "../../lib/clock.ts";
import type { ResponseRoom } from "../../transport/send-quota.ts";
import { JsonWriter } from "./message-to-json.ts";

export interface JsonAnswerOptions {
  /** Full name of the answer's type. */
  readonly type: string;
  /** Where what waits for the client counts. */
  readonly room: ResponseRoom;
  readonly clock: Clock;
}

/** One message as the whole of a response. */
export function toBody(answer: Uint8Array, options: JsonAnswerOptions): string | AsyncIterable<string> {
  const writer = new JsonWriter(options.type, answer);
  const beginning = writer.next();
  return writer.isDone ? beginning : inPieces(answer, beginning, writer, options);
}

/** One message of a stream, as a line. */
export async function* toLine(answer: Uint8Array, options: JsonAnswerOptions): AsyncGenerator<string, void, undefined> {
  const writer = new JsonWriter(options.type, answer);
  const beginning = `{"result":${writer.next()}`;
  if (writer.isDone) {
    yield `${beginning}}\n`;
    return;
  }
  yield* inPieces(answer, beginning, writer, options);
  yield "}\n";
}

async function* inPieces(
  answer: Uint8Array,
  beginning: string,
  writer: JsonWriter,
  { room, clock }: JsonAnswerOptions,
): AsyncGenerator<string, void, undefined> {
  const budget = room.budgetFor(answer.length);
  // It is there already. What it does is to keep the next one waiting.
  budget.reserve(answer.length);
  try {
    yield beginning;
    while (!writer.isDone) {
      await new Promise<void>((resolve) => clock.nextTurn(resolve));
      yield writer.next();
    }
  } finally {
    budget.release(answer.length);
  }
}
