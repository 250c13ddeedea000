// A pool of workers that process queue items.

import { EventEmitter, setMaxListeners } from "node:events";
import { ClosedError } from "../../sdk/index.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { LockLostError, reasonOf, SessionLostError } from "../errors.ts";
import { emitOrWarn } from "../internal/safe-emit.ts";
import { retryDelayMs } from "../internal/waiting.ts";
import type { QueueItem } from "./item.ts";

/** Options of {@link Queue.consume}. */
export interface ConsumerOptions {
  /** Number of items processed concurrently, a positive integer. Default: 1. */
  readonly concurrency?: number;
}

/** Events of a {@link Consumer}. */
export interface ConsumerEvents<T> {
  /**
   * The handler threw, or the item was lost while it ran. The item is redelivered or dead-lettered. Without a listener,
   * this becomes a process warning.
   */
  failure: [error: unknown, item: QueueItem<T>];
  /**
   * Taking an item failed. It is retried unless the queue's fixed session was lost. Without a listener, this becomes a
   * process warning.
   */
  warning: [error: unknown];
}

/** Delivers the items of a queue to a handler. Returned by {@link Queue.consume}. */
export class Consumer<T = string> extends EventEmitter<ConsumerEvents<T>> implements AsyncDisposable {
  /** The queue name. */
  readonly name: string;
  readonly #take: (signal: AbortSignal) => Promise<QueueItem<T>>;
  readonly #body: (item: QueueItem<T>) => unknown;
  readonly #ending = new AbortController();
  readonly #workers: Promise<unknown>;
  #busy = 0;

  /** @internal */
  constructor(
    name: string,
    take: (signal: AbortSignal) => Promise<QueueItem<T>>,
    body: (item: QueueItem<T>) => unknown,
    { concurrency = 1 }: ConsumerOptions,
  ) {
    super();
    if (!Number.isInteger(concurrency) || concurrency < 1) {
      throw new RangeError(`invalid concurrency: expected a positive integer, got ${concurrency}`);
    }
    // Every worker adds a listener to this signal.
    setMaxListeners(0, this.#ending.signal);
    this.name = name;
    this.#take = take;
    this.#body = body;
    this.#workers = Promise.all(Array.from({ length: concurrency }, () => this.#work()));
  }

  /** Number of items currently being processed. */
  get inFlight(): number {
    return this.#busy;
  }

  /** Stops taking items and waits for those in flight. Idempotent. */
  async close(): Promise<void> {
    this.#ending.abort();
    await this.#workers;
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #work(): Promise<void> {
    const { signal } = this.#ending;
    for (let attempt = 1; !signal.aborted; ) {
      let item: QueueItem<T>;
      try {
        item = await this.#take(signal);
        attempt = 1;
      } catch (error) {
        // The consumer, queue or client was closed.
        if (signal.aborted || error instanceof ClosedError) return;
        const isEnd = error instanceof SessionLostError;
        emitOrWarn(this, "warning", [error], `failed to take an item from queue ${this.name}: ${reasonOf(error)}`);
        // The queue was given a fixed session, which cannot be replaced.
        if (isEnd) return;
        await sleep(retryDelayMs(attempt++ + 3), signal, { ref: false });
        continue;
      }
      this.#busy += 1;
      await this.#handle(item);
      this.#busy -= 1;
    }
  }

  async #handle(item: QueueItem<T>): Promise<void> {
    try {
      await this.#body(item);
      if (!item.isSettled) await item.done();
    } catch (error) {
      emitOrWarn(
        this,
        "failure",
        [error, item],
        `failed to process item ${item.id} of queue ${this.name}: ${reasonOf(error)}`,
      );
      if (item.isSettled || error instanceof LockLostError) return;
      // If this also fails, the claim is already gone or expires with the session, and the item is redelivered.
      await item.fail(error).catch(() => undefined);
    }
  }
}
