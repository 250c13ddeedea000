export const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

/** Makes `count` concurrent calls. */
export const times = <T>(count: number, make: (index: number) => Promise<T>): Promise<T[]> =>
  Promise.all(range(count).map(make));

/** Returns the milliseconds that `work` takes. */
export async function timeOnce(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
