// Works at items for as long as there are any, several at a time.
import { EventEmitter, setMaxListeners } from "node:events";
import { ClosedError } from "../../sdk/index.ts";
import { LockLostError, reasonOf, SessionLostError } from "../errors.ts";
import { tellOrWarn } from "../internal/safe-emit.ts";
import { pauseMs, sleep } from "../internal/waiting.ts";
import type { QueueItem } from "./item.ts";

export interface ConsumerOptions {
  /** Items that are worked at at the same time. Default 1. */
  readonly concurrency?: number;
}

export interface ConsumerEvents<T> {
  /** The body threw, or the item was lost to another while it ran. The queue has it, for another delivery or as poison. */
  failure: [error: unknown, item: QueueItem<T>];
  /** No items can be had at the moment. It goes on trying. */
  warning: [error: unknown];
}

/** Gives the items of a queue to a function, from {@link Queue.consume}. */
export class Consumer<T = string> extends EventEmitter<ConsumerEvents<T>> implements AsyncDisposable {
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
      throw new RangeError(`concurrency: expected a whole number from 1 on, found ${concurrency}`);
    }
    // Each worker waits with it.
    setMaxListeners(0, this.#ending.signal);
    this.name = name;
    this.#take = take;
    this.#body = body;
    this.#workers = Promise.all(Array.from({ length: concurrency }, () => this.#work()));
  }

  /** Items that are worked at now. */
  get inFlight(): number {
    return this.#busy;
  }

  /** Takes no more items, and waits for those under way. Closing twice is fine. */
  async close(): Promise<void> {
    this.#ending.abort();
    await this.#workers;
  }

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
        // Queue or client were closed: there will be nothing to do any more.
        if (signal.aborted || error instanceof ClosedError) return;
        const isEnd = error instanceof SessionLostError;
        tellOrWarn(this, "warning", [error], `${this.name}: no items can be had: ${reasonOf(error)}`);
        // The one session that the queue may use: there will be no other.
        if (isEnd) return;
        await sleep(pauseMs(attempt++ + 3), signal, false);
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
      tellOrWarn(this, "failure", [error, item], `${this.name}: item ${item.id} is not done: ${reasonOf(error)}`);
      if (item.isSettled || error instanceof LockLostError) return;
      // If that is refused too, the item is not ours any more, or ends with the session: the queue gives it to another.
      await item.fail(error).catch(() => undefined);
    }
  }
}
