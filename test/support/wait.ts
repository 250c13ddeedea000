import { setTimeout as sleep } from "node:timers/promises";

export { sleep };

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
  const deadlineMs = performance.now() + timeoutMs;
  while (!(await condition())) {
    if (performance.now() > deadlineMs) throw new Error(`timed out after ${timeoutMs} ms waiting until ${what}`);
    await sleep(intervalMs);
  }
}
