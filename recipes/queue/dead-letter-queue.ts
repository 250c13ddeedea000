// The dead-letter queue holds items that failed too often, so that they do not block other items.

import { raceAbort } from "../../lib/async/abort.ts";
import { bytesCodec, type CallOptions, type Client, type Codec, op } from "../../sdk/index.ts";
import { checkCallOptions, checkPositiveInteger } from "../../sdk/internal/options.ts";
import { retryRead, waitForCluster } from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import type { QueueContext } from "./context.ts";
import type { ItemRecord, QueueLayout } from "./layout.ts";
import { removeItem, type StoredItem } from "./lookup.ts";
import { RetryAll, requeueOps } from "./retry-all.ts";

export interface StoredDeadLetter {
  readonly record: ItemRecord;
  readonly value: Uint8Array;
  readonly reasonKey: string;
  readonly reason: string;
}

/** Within the server's default of 128 operations per transaction. */
const maxReads = 100;

/** Reads up to `limit` dead letters with their reasons. */
export async function readDeadLetters(
  client: Client,
  layout: QueueLayout,
  limit: number,
  signal: AbortSignal,
): Promise<readonly StoredDeadLetter[]> {
  const { items } = await client.kv.listInPages({ prefix: layout.deadLetters }, { limit, codec: bytesCodec, signal });
  const found = items.flatMap((kv) => {
    const record = layout.recordOf(kv);
    return record === undefined ? [] : [{ record, value: kv.value, reasonKey: layout.reasonKey(record) }];
  });
  const letters: StoredDeadLetter[] = [];
  while (found.length > 0) {
    const page = found.splice(0, maxReads);
    const gets = page.map(({ reasonKey }) => op.get(reasonKey, { codec: lenientText }));
    const reasons = (
      await client
        .txn()
        .then(...gets)
        .commit({ signal })
    ).responses;
    letters.push(...page.map((letter, index) => ({ ...letter, reason: reasons[index]?.value ?? "" })));
  }
  return letters;
}

/**
 * The dead letters of a queue, available as {@link Queue.deadLetters}. All calls retry while the cluster is unavailable
 * and reject with `TimeoutError` after `timeout`. An error's `outcome` says whether a write may have been applied.
 */
export class DeadLetterQueue<T> {
  readonly #context: QueueContext;
  readonly #codec: Codec<T>;

  /** @internal */
  constructor(context: QueueContext, codec: Codec<T>) {
    this.#context = context;
    this.#codec = codec;
  }

  /** Lists up to `limit` dead letters. */
  async list(
    options: {
      /** Maximum number of dead letters, a positive integer. Default: 100. */
      readonly limit?: number | undefined;
    } & CallOptions = {},
  ): Promise<
    readonly {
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
    }[]
  > {
    const waitOptions = checkCallOptions(options, ["limit"]);
    const { limit = 100 } = options;
    checkPositiveInteger(limit, "limit");
    const { client, name } = this.#context;
    return waitForCluster(client, `queue ${name}`, waitOptions, async (deadline) => {
      const layout = await this.#context.layout.get("read", deadline);
      const letters = await retryRead(deadline, (signal) => readDeadLetters(client, layout, limit, signal));
      deadline.onError(new Error("the codec has not finished decoding a dead letter"));
      const decoding = letters.map(async ({ record: { id, priority, failures }, value, reason }) => {
        return { id, value: await this.#decode(value), priority, failures, reason };
      });
      return raceAbort(Promise.all(decoding), deadline.signal);
    });
  }

  /** Requeues a dead letter with its failure count reset. Returns `false` if it does not exist. */
  async retry(id: string, options: CallOptions = {}): Promise<boolean> {
    const requeue = async ({ layout, info, record }: StoredItem, signal: AbortSignal) => {
      const stored = await this.#context.client.kv.get(info.key, { codec: bytesCodec, signal });
      // If the item is gone, the transaction's condition fails.
      return stored === undefined ? [] : requeueOps(layout, record, stored.value);
    };
    return (await removeItem(this.#context, { id, states: ["deadLetter"] }, options, requeue)) === "removed";
  }

  /**
   * Requeues all dead letters that exist now, with their failure counts reset, and returns their number. An item that
   * fails again during the call stays a dead letter. `timeout` limits the whole call; by default, each request has 30 s.
   * If only some items were requeued, the error's `outcome` is `unknown`, and the call can be repeated.
   */
  async retryAll(
    options: {
      /** Called after each transaction, with the items requeued so far and the dead letters at the start. */
      readonly onProgress?: ((progress: { readonly retried: number; readonly total: number }) => void) | undefined;
    } & CallOptions = {},
  ): Promise<number> {
    return new RetryAll(this.#context, checkCallOptions(options, ["onProgress"])).run(options.onProgress);
  }

  /** Deletes a dead letter, which frees its ID, even if the store is full. Returns `false` if it does not exist. */
  async discard(id: string, options: CallOptions = {}): Promise<boolean> {
    const forget = async ({ layout, record }: StoredItem) => layout.forget(record);
    return (await removeItem(this.#context, { id, states: ["deadLetter"] }, options, forget)) === "removed";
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
