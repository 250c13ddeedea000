// Lets callers wait for a state that somebody else brings about. Whoever changes it calls `look`.

export class AwaitedState {
  readonly #waiting = new Set<() => void>();

  /** Something has changed: whoever waits for that is told. */
  look(): void {
    for (const look of [...this.#waiting]) look();
  }

  /**
   * Resolves when `isReached` says so. Rejects with the reason of `signal` when that aborts first, and with what `failure` returns
   * when it cannot be reached any more.
   */
  async until(isReached: () => boolean, signal: AbortSignal | undefined, failure: () => unknown): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const settle = (end: () => void): void => {
        this.#waiting.delete(look);
        signal?.removeEventListener("abort", look);
        end();
      };
      const look = (): void => {
        if (isReached()) settle(resolve);
        else if (signal?.aborted) settle(() => reject(signal.reason));
        else if (failure() !== undefined) settle(() => reject(failure()));
      };
      this.#waiting.add(look);
      signal?.addEventListener("abort", look, { once: true });
      look();
    });
  }
}
