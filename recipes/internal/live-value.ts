// A value that follows the store, as its readers see it: what it is now, the wait for the first one, and each new one.
import { ClosedError } from "../../sdk/index.ts";
import { LatestQueue } from "./latest-queue.ts";
import { whileWaiting } from "./waiting.ts";

export class LiveValue<T> {
  readonly #followers = new Set<LatestQueue<T>>();
  readonly #first: Promise<void>;
  #onFirst!: () => void;
  #onNever!: (error: ClosedError) => void;
  #current: T;
  #isEnded = false;

  /** `initial` is what is read before there is a first one. */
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

  /** Resolves with the first value and rejects when it ends before. Who waits for it keeps the process alive. */
  get ready(): Promise<void> {
    return whileWaiting(this.#first);
  }

  /** As {@link ready}, but it does not keep the process alive. */
  whenReady(onReady: () => void, onNever: (error: Error) => void): void {
    this.#first.then(onReady, onNever);
  }

  /** `isNews: false` for another form of what is shown already. */
  show(value: T, isNews: boolean): void {
    this.#current = value;
    this.#onFirst();
    if (isNews) for (const follower of this.#followers) follower.offer(value);
  }

  /** The value now and every new one. A slow reader gets the newest. */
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

  /** No more will come. `what` was closed. */
  end(what: string): void {
    this.#isEnded = true;
    this.#onNever(new ClosedError(`${what} is closed`));
    for (const follower of [...this.#followers]) follower.end();
  }
}
