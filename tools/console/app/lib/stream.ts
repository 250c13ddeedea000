/** Iterates over the chunks of a stream. Some browsers do not support async iteration of `ReadableStream`. */
export async function* chunksOf<T>(stream: ReadableStream<T>): AsyncGenerator<T> {
  const reader = stream.getReader();
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
  } finally {
    // Cancel the stream if the consumer stops early.
    await reader.cancel().catch(() => undefined);
  }
}
