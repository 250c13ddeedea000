// Lets callers wait for an event that may never happen. A promise that they shared would retain each caller that has given
// up, until it settles.

import { TransientMap } from "../collections/transient-map.ts";
import type { Clock } from "../time/clock.ts";
import { waitAtMost } from "../time/time-limit.ts";
import { type CancelSignal, createDeferred } from "./abort.ts";

export class Waiters {
  readonly #waiting = new TransientMap<() => void>();

  /** Resolves at the next {@link wakeAll}, on timeout or on abort. The timer does not keep the process alive. */
  async wait(clock: Clock, timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    const { promise, resolve } = createDeferred<void>();
    this.#waiting.set(resolve);
    await waitAtMost(clock, promise, timeoutMs, signal);
    this.#waiting.delete(resolve);
  }

  wakeAll(): void {
    for (const wake of this.#waiting.keys()) wake();
  }
}
