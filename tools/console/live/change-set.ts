// Accumulates the names of changed services until a consumer takes them.
import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";

export class ChangeSet {
  #names = new Set<string>();
  #wake: (() => void) | undefined;

  add(names: Iterable<string>): void {
    for (const name of names) this.#names.add(name);
    if (this.#names.size > 0) this.#wake?.();
  }

  /**
   * Returns the names added since the last call. If there are none, waits until one is added, `timeoutMs` elapses or
   * `signal` aborts.
   */
  async next(clock: Clock, timeoutMs: number, signal: AbortSignal): Promise<ReadonlySet<string>> {
    if (this.#names.size === 0 && !signal.aborted) {
      await waitAtMost(clock, new Promise<void>((resolve) => (this.#wake = resolve)), timeoutMs, signal);
    }
    const names = this.#names;
    this.#names = new Set();
    return names;
  }
}
