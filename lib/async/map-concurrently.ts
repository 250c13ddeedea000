/** Maps `items` in order, with at most `limit` calls in flight. Stops at the first error. */
export async function mapConcurrently<T, R>(
  items: readonly T[],
  limit: number,
  work: (item: T) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  const run = async (): Promise<void> => {
    try {
      for (let index = next++; index < items.length; index = next++) results[index] = await work(items[index]!);
    } finally {
      next = items.length;
    }
  };
  await Promise.all(Array.from({ length: limit }, run));
  return results;
}
