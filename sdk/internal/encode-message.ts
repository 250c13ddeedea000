// Encodes the messages of proto/gen with one shared writer, because allocating a writer's buffer takes longer than encoding
// a small message.

interface Writer {
  finish(): Uint8Array;
}

let spareWriter: Writer | undefined;
const maxSpareWriterBytes = 16 * 1024;

export function encodeMessage<Message>(
  type: { encode(message: Message, writer?: Writer): Writer },
  message: Message,
): Uint8Array {
  // A writer that has failed holds part of a message, so it is put back only after a success.
  const spare = spareWriter;
  spareWriter = undefined;
  const writer = type.encode(message, spare);
  // `finish` returns a copy and resets the writer.
  const bytes = writer.finish();
  if (bytes.length <= maxSpareWriterBytes) spareWriter = writer;
  return bytes;
}
