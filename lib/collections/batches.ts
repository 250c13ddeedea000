/** Groups items into batches within both limits. An item that exceeds `maxBytes` is a batch of its own. */
export async function* batchesOf<T>(
  items: Iterable<T> | AsyncIterable<T>,
  { maxItems, maxBytes }: { readonly maxItems: number; readonly maxBytes: number },
  sizeOf: (item: T) => number,
): AsyncGenerator<readonly T[]> {
  let batch: T[] = [];
  let batchBytes = 0;
  for await (const item of items) {
    if (batch.length === maxItems || (batch.length > 0 && batchBytes + sizeOf(item) > maxBytes)) {
      yield batch;
      batch = [];
      batchBytes = 0;
    }
    batch.push(item);
    batchBytes += sizeOf(item);
  }
  if (batch.length > 0) yield batch;
}
