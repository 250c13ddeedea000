import { setTimeout as realSleep } from "node:timers/promises";

export let sleep = realSleep;
let nowMs = (): number => performance.now();

/** Makes `sleep` and `waitFor` use virtual time until the result is disposed of. */
export function useVirtualTime(time: { readonly nowMs: number; sleep(ms: number): Promise<void> }): Disposable {
  const real = [sleep, nowMs] as const;
  [sleep, nowMs] = [time.sleep.bind(time) as typeof sleep, () => time.nowMs];
  return { [Symbol.dispose]: () => void ([sleep, nowMs] = real) };
}

/**
 * Polls until `condition` returns true. The timeout only bounds a hung test, so keep it far above the expected time.
 * @param what The condition in words, for the error message.
 * @throws Error on timeout, or whatever `condition` throws.
 */
export async function waitFor(
  what: string,
  condition: () => boolean | Promise<boolean>,
  timeoutMs = 30_000,
  intervalMs = 5,
): Promise<void> {
  const deadlineMs = nowMs() + timeoutMs;
  while (!(await condition())) {
    if (nowMs() > deadlineMs) throw new Error(`timed out after ${timeoutMs} ms waiting until ${what}`);
    await sleep(intervalMs);
  }
}
