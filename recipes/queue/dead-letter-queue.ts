// The dead-letter queue holds items that failed too often, so that they do not block other items.

import { bytes, type Client, type Codec, compare, op } from "../../sdk/index.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { lenientText } from "../internal/ownership/contenders.ts";
import { isRetryable, retryDelayMs } from "../internal/waiting.ts";
import { dueAtOnce, type QueueLayout } from "./layout.ts";

/** An item in the {@link DeadLetterQueue}. */
export interface DeadLetter<T> {
  /** The item ID, accepted by `retry` and `discard`. */
  readonly id: string;
  /** The item's value; `undefined` if the codec cannot decode it. */
  readonly value: T | undefined;
  /** The item's priority; lower values are delivered first. */
  readonly priority: number;
  /** Number of failed deliveries. */
  readonly failures: number;
  /** The reason for the last failure. */
  readonly reason: string;
}

/** The dead letters of a queue, available as {@link Queue.deadLetters}. */
export class DeadLetterQueue<T> {
  readonly #client: Client;
  readonly #layout: QueueLayout;
  readonly #codec: Codec<T>;

  /** @internal */
  constructor(client: Client, layout: QueueLayout, codec: Codec<T>) {
    this.#client = client;
    this.#layout = layout;
    this.#codec = codec;
  }

  /** Lists up to `limit` dead letters (default: 100). */
  async list(
    options: { readonly limit?: number; readonly signal?: AbortSignal } = {},
  ): Promise<readonly DeadLetter<T>[]> {
    const { limit = 100, signal } = options;
    const { items } = await this.#client.kv.list({ prefix: this.#layout.poison }, { limit, codec: bytes, signal });
    return Promise.all(
      items.map(async ({ key, value }) => {
        const { id = key, priority = 0, failures = 0 } = this.#layout.recordOf(key) ?? {};
        const reason = await this.#client.kv.get(this.#layout.reasonKey(id), { codec: lenientText, signal });
        return { id, value: await this.#decode(value), priority, failures, reason: reason?.value ?? "" };
      }),
    );
  }

  /** Requeues a dead letter with its failure count reset. Returns `false` if it does not exist. */
  retry(id: string, options: { readonly signal?: AbortSignal } = {}): Promise<boolean> {
    return this.#move(id, options.signal, true);
  }

  /** Deletes a dead letter. Returns `false` if it does not exist. */
  discard(id: string, options: { readonly signal?: AbortSignal } = {}): Promise<boolean> {
    return this.#move(id, options.signal, false);
  }

  async #move(id: string, signal: AbortSignal | undefined, isWanted: boolean): Promise<boolean> {
    for (let attempt = 1, isUnanswered = false; ; attempt++) {
      try {
        const keys = await this.#client.kv.keys({ prefix: this.#layout.poison }, { signal });
        const info = keys.find(({ key }) => this.#layout.recordOf(key)?.id === id);
        const record = info && this.#layout.recordOf(info.key);
        const item = info && (await this.#client.kv.get(info.key, { codec: bytes, signal }));
        // An earlier attempt with an unknown outcome may have moved it.
        if (item === undefined || record === undefined) return isUnanswered;
        const fresh = this.#layout.delayedKey(dueAtOnce, { ...record, failures: 0 });
        const moving = this.#client
          .txn()
          .if(compare(item.key).modRevision("==", item.modRevision))
          .then(
            op.delete(item.key),
            op.delete(this.#layout.reasonKey(id)),
            ...(isWanted ? [op.put(fresh, item.value, { codec: bytes })] : []),
          );
        if ((await moving.commit({ signal })).succeeded) return true;
      } catch (error) {
        if (signal?.aborted || !isRetryable(error)) throw error;
        isUnanswered ||= error.outcome === "unknown";
        await sleep(retryDelayMs(attempt), signal);
      }
    }
  }

  async #decode(value: Uint8Array): Promise<T | undefined> {
    try {
      return await this.#codec.decode(value);
    } catch {
      // This is probably why the item was dead-lettered; `reason` has the details.
      return undefined;
    }
  }
}
