// A stack of cleanup functions that run in reverse order. A resource that is added after closing has begun is closed
// too, so that stopping a member during startup leaks nothing. `AsyncDisposableStack` would leave it open, and a second
// disposal would not wait for the first.
import { StartError } from "./datadir/identity.ts";

type Close = () => Promise<void> | void;

export class CleanupStack {
  readonly #closers: Close[] = [];
  #closing: Promise<void> | undefined;

  /** @throws StartError if the stack is already closing. `close` is still called. */
  add(close: Close): void {
    if (this.#closing === undefined) {
      this.#closers.push(close);
      return;
    }
    this.#closing = this.#closing.then(close);
    // The error is reported to the caller of `close()`.
    this.#closing.catch(() => undefined);
    throw new StartError("the member was stopped during startup");
  }

  /**
   * Runs all cleanup functions, even if some of them fail. Idempotent.
   *
   * @throws The first error.
   */
  close(): Promise<void> {
    this.#closing ??= this.#closeAll();
    return this.#closing;
  }

  async #closeAll(): Promise<void> {
    const failures: unknown[] = [];
    for (const close of this.#closers.splice(0).reverse()) {
      try {
        await close();
      } catch (error) {
        failures.push(error);
      }
    }
    if (failures.length > 0) throw failures[0];
  }
}
