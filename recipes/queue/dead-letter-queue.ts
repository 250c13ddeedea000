// The dead-letter queue holds items that failed too often, so that they do not block other items.

import { bytesCodec, type CallOptions, type Codec } from "../../sdk/index.ts";
import { checkCallOptions, checkPositiveInteger } from "../../sdk/internal/options.ts";
import { waitForCluster } from "../internal/waiting.ts";
import type { QueueContext } from "./context.ts";
import { DeadLetterSweep, requeueOps } from "./dead-letter-sweep.ts";
import { readAll } from "./listing.ts";
import { checkedId, checkRevisionLimit, type RevisionLimit, removeItem, type StoredItem } from "./lookup.ts";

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

  /**
   * Lists up to `limit` dead letters, oldest first, except for those that an earlier SDK has stored. To page through them or
   * search them, use {@link Queue.list}.
   */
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
      const letters = await readAll(this.#context, this.#codec, "dead", limit, deadline);
      return letters.map(({ id, value, priority, failures, reason = "" }) => ({
        id,
        value,
        priority,
        failures,
        reason,
      }));
    });
  }

  /** Requeues a dead letter with its failure count reset. Returns `false` if it does not exist. */
  async retry(id: string, options: CallOptions & RevisionLimit = {}): Promise<boolean> {
    const requeue = async ({ layout, info, record }: StoredItem, signal: AbortSignal) => {
      const stored = await this.#context.client.kv.get(info.key, { codec: bytesCodec, signal });
      // If the item is gone, the transaction's condition fails.
      return stored === undefined ? [] : requeueOps(layout, record, stored.value);
    };
    return this.#remove(id, options, requeue);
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
    } & CallOptions &
      RevisionLimit = {},
  ): Promise<number> {
    const { call, maxRevision } = checkRevisionLimit(options, ["onProgress"]);
    const sweep = new DeadLetterSweep(this.#context, "retry", call);
    return sweep.run(maxRevision, (retried, total) => options.onProgress?.({ retried, total }));
  }

  /** Deletes a dead letter, which frees its ID, even if the store is full. Returns `false` if it does not exist. */
  async discard(id: string, options: CallOptions & RevisionLimit = {}): Promise<boolean> {
    return this.#remove(id, options, async ({ layout, record }) => layout.forget(record));
  }

  /** Deletes all dead letters that exist now, even if the store is full, and returns their number. See {@link retryAll}. */
  async discardAll(
    options: {
      /** Called after each transaction, with the items deleted so far and the dead letters at the start. */
      readonly onProgress?: ((progress: { readonly discarded: number; readonly total: number }) => void) | undefined;
    } & CallOptions &
      RevisionLimit = {},
  ): Promise<number> {
    const { call, maxRevision } = checkRevisionLimit(options, ["onProgress"]);
    const sweep = new DeadLetterSweep(this.#context, "discard", call);
    return sweep.run(maxRevision, (discarded, total) => options.onProgress?.({ discarded, total }));
  }

  async #remove(
    id: string,
    options: CallOptions & RevisionLimit,
    getWrites: Parameters<typeof removeItem>[3],
  ): Promise<boolean> {
    const { call, maxRevision } = checkRevisionLimit(options);
    const query = { id: checkedId(id), states: ["deadLetter"], maxRevision } as const;
    return (await removeItem(this.#context, query, call, getWrites)) === "removed";
  }
}
