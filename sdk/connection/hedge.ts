// Hedged attempts. Behind a load balancer, each connection or request may reach a different member. One that reaches a
// hung member gets no response and no error, whereas the next may succeed at once.

import { onAbort } from "../../lib/async/abort.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleep } from "../../lib/time/timers.ts";

export interface HedgeOptions<T> {
  readonly clock: Clock;
  /** The delay before the second attempt. Each further delay is a quarter longer. */
  readonly delayMs: number;
  /** Aborts all attempts. */
  readonly signal?: AbortSignal;
  /** Releases the result of an attempt that succeeded too late. */
  readonly discard?: (result: T) => void;
}

const delayGrowth = 1.25;
/** Limits the load on a member that is only slow. */
const maxAttempts = 8;

/**
 * Starts further attempts while none has settled, and settles like the first that does. The others are then aborted.
 *
 * @param attempt Must settle within a time limit of its own, and when its signal aborts.
 */
export async function hedge<T>(attempt: (signal: AbortSignal) => Promise<T>, options: HedgeOptions<T>): Promise<T> {
  const { clock, signal, discard } = options;
  const over = new AbortController();
  const stopListening = onAbort(signal, () => over.abort());
  const attempts: Promise<{ readonly result: T }>[] = [];
  let first: { readonly result: T } | undefined;
  try {
    for (let delayMs = options.delayMs; first === undefined; delayMs *= delayGrowth) {
      attempts.push(attempt(over.signal).then((result) => ({ result })));
      const isLast = attempts.length === maxAttempts || over.signal.aborted;
      const delay = isLast ? [] : [sleep(clock, delayMs, over.signal, { ref: false })];
      first = (await Promise.race([...attempts, ...delay])) ?? undefined;
    }
    return first.result;
  } finally {
    stopListening();
    over.abort();
    for (const other of attempts) {
      other.then(
        (late) => late !== first && discard?.(late.result),
        // It was aborted, or its error has been thrown.
        () => undefined,
      );
    }
  }
}
