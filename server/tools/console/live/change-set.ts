// Accumulates the names of changed services until a consumer takes them.
import type { Clock } from "../../../lib/clock.ts";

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
    if (this.#names.size === 0 && !signal.aborted) await this.#waitForWake(clock, timeoutMs, signal);
    const names = this.#names;
    this.#names = new Set();
    return names;
  }

  /** Always removes its abort listener, because the signal of a stream can live for days. */
  #waitForWake(clock: Clock, timeoutMs: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        signal.removeEventListener("abort", end);
        this.#wake = undefined;
        resolve();
      };
      const timer = clock.setTimer(timeoutMs, end);
      this.#wake = end;
      signal.addEventListener("abort", end);
    });
  }
}
