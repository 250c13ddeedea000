// Items that failed too often, put aside so that they hold nobody up.
import { bytes, type Client, type Codec, compare, op } from "../../sdk/index.ts";
import { lenientText } from "../internal/ownership/contenders.ts";
import { mayPass, pauseMs, sleep } from "../internal/waiting.ts";
import { dueAtOnce, type QueueLayout } from "./layout.ts";

export interface DeadLetter<T> {
  readonly id: string;
  /** `undefined` where the value itself cannot be read. */
  readonly value: T | undefined;
  readonly priority: number;
  readonly failures: number;
  /** What it failed of last. */
  readonly reason: string;
}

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

  /** The items, `limit` at most (default 100). */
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

  /** Has an item delivered again, as if it had never failed. `false`: it is not there any more. */
  retry(id: string, options: { readonly signal?: AbortSignal } = {}): Promise<boolean> {
    return this.#move(id, options.signal, true);
  }

  /** Throws an item away. `false`: it is not there any more. */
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
        // Where an earlier try got no answer, that one may have done it.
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
        if (signal?.aborted || !mayPass(error)) throw error;
        isUnanswered ||= error.outcome === "unknown";
        await sleep(pauseMs(attempt), signal);
      }
    }
  }

  async #decode(value: Uint8Array): Promise<T | undefined> {
    try {
      return await this.#codec.decode(value);
    } catch {
      // Why it is here, most likely; `reason` says so.
      return undefined;
    }
  }
}
