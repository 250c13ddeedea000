// Keeps the process alive only while a caller awaits a result. All sockets and timers of the SDK are unreferenced; this
// timer exists while the reference count is above zero.
import { keepProcessAlive, type Timer } from "../internal/clock.ts";

export class ProcessRef {
  #count = 0;
  #timer: Timer | undefined;

  acquire(): void {
    this.#count += 1;
    if (this.#count === 1) this.#timer = keepProcessAlive();
  }

  release(): void {
    this.#count -= 1;
    if (this.#count > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Keeps the process alive until `promise` settles. */
  async during<T>(promise: Promise<T>): Promise<T> {
    this.acquire();
    try {
      return await promise;
    } finally {
      this.release();
    }
  }
}
