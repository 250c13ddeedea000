// The sleep function of the SDK, the recipes and client-side programs. The server uses its injected clock instead.

/** Longest delay that `setTimeout` accepts. A longer one would fire immediately. */
export const maxTimerMs = 2 ** 31 - 1;

/**
 * Resolves after `ms`, or as soon as `signal` aborts. It never rejects: check the signal to tell the two apart. Delays
 * above {@link maxTimerMs}, including `Infinity`, are supported.
 *
 * @param options.ref Whether the timer keeps the process alive. Default `true`, as in `node:timers/promises`.
 */
export function sleep(
  ms: number,
  signal?: AbortSignal,
  { ref = true }: { readonly ref?: boolean } = {},
): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    let timer: NodeJS.Timeout;
    const done = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const start = (leftMs: number): void => {
      timer = leftMs > maxTimerMs ? setTimeout(start, maxTimerMs, leftMs - maxTimerMs) : setTimeout(done, leftMs);
      if (!ref) timer.unref();
    };
    start(ms);
    signal?.addEventListener("abort", done, { once: true });
  });
}
