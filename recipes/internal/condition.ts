// A condition variable: callers wait for a predicate, and code that changes the state calls `notifyAll`.

export class Condition {
  readonly #waiting = new Set<() => void>();

  /** Re-evaluates the predicates of all waiters. */
  notifyAll(): void {
    for (const notifyAll of [...this.#waiting]) notifyAll();
  }

  /**
   * Resolves when `isReached` returns `true`. Rejects with the reason of `signal` if it aborts first, or with the
   * result of `failure` once that is not `undefined`.
   */
  async until(isReached: () => boolean, signal: AbortSignal | undefined, failure?: () => unknown): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const settle = (end: () => void): void => {
        this.#waiting.delete(notifyAll);
        signal?.removeEventListener("abort", notifyAll);
        end();
      };
      const notifyAll = (): void => {
        if (isReached()) settle(resolve);
        else if (signal?.aborted) settle(() => reject(signal.reason));
        else if (failure?.() !== undefined) settle(() => reject(failure()));
      };
      this.#waiting.add(notifyAll);
      signal?.addEventListener("abort", notifyAll, { once: true });
      notifyAll();
    });
  }
}
