// An observable value: its current state, a callback for the first state, and an iterator of changes.
import { ClosedError } from "../../sdk/index.ts";
import { LatestQueue } from "./latest-queue.ts";

export class LiveValue<T> {
  readonly #followers = new Set<LatestQueue<T>>();
  readonly #first: Promise<void>;
  #onFirst!: () => void;
  #onNever!: (error: ClosedError) => void;
  #current: T;
  #isEnded = false;

  /** `initial` is returned by `current` until the first `set`. */
  constructor(initial: T) {
    this.#current = initial;
    this.#first = new Promise((resolve, reject) => {
      this.#onFirst = resolve;
      this.#onNever = reject;
    });
    this.#first.catch(() => undefined);
  }

  get current(): T {
    return this.#current;
  }

  /** Calls `onReady` on the first value, or `onNever` if it ends before that. Does not keep the process alive. */
  whenReady(onReady: () => void, onNever: (error: Error) => void): void {
    this.#first.then(onReady, onNever);
  }

  /** Sets the value. Iterators are notified only if `isChanged` is `true`. */
  show(value: T, isChanged: boolean): void {
    this.#current = value;
    this.#onFirst();
    if (isChanged) for (const follower of this.#followers) follower.offer(value);
  }

  /** Yields the current value and then each new one. A slow reader skips to the latest. */
  changes(): AsyncIterableIterator<T> {
    const queue = new LatestQueue<T>(() => this.#followers.delete(queue));
    if (this.#isEnded) queue.end();
    else {
      this.#followers.add(queue);
      this.#first.then(
        () => queue.offer(this.#current),
        () => queue.end(),
      );
    }
    return queue;
  }

  /** Ends all iterators. `what` names the closed object in the error of {@link whenReady}. */
  end(what: string): void {
    this.#isEnded = true;
    this.#onNever(new ClosedError(`${what} is closed`));
    for (const follower of [...this.#followers]) follower.end();
  }
}
