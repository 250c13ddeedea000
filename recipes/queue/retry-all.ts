// Requeues all dead letters of a queue, many per transaction.

import { toMs } from "../../sdk/for-recipes.ts";
import { bytesCodec, type CallOptions, compare, type KeyInfo, type Op, op } from "../../sdk/index.ts";
import { reasonOf, unconfirmedError } from "../errors.ts";
import { backoff, readTxn, retryRead, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { connectedWriter, type QueueContext } from "./context.ts";
import { dueImmediately, type ItemRecord, type QueueLayout } from "./layout.ts";

/** The server counts the whole range for each request, so the keys are listed in large pages. */
const pageSize = 2000;
/** An item takes up to four operations. Within the server's defaults of 128 operations and 1.5 MiB per transaction. */
const maxBatch = { items: 25, bytes: 2 ** 19 } as const;

export interface RetryProgress {
  readonly retried: number;
  readonly total: number;
}

/** Returns the operations that store a dead letter as a due item without failures. The caller deletes the old key. */
export function requeueOps(layout: QueueLayout, record: ItemRecord, value: Uint8Array): readonly Op<unknown>[] {
  const reset = { ...record, failures: 0 };
  return [op.delete(layout.reasonKey(record)), ...layout.store(layout.delayedKey(dueImmediately, reset), reset, value)];
}

export class RetryAll {
  readonly #context: QueueContext;
  readonly #signal: AbortSignal | undefined;
  /** Monotonic time at which the caller's `timeout` elapses, if there is one. */
  readonly #endMs: number | undefined;
  #retried = 0;

  constructor(context: QueueContext, { signal, timeout }: CallOptions) {
    this.#context = context;
    this.#signal = signal;
    this.#endMs = timeout === undefined ? undefined : context.client.clock.nowMs() + toMs(timeout, "timeout");
  }

  /** Returns the number of items that were requeued. */
  async run(onProgress: ((progress: RetryProgress) => void) | undefined): Promise<number> {
    const { layout, total, revision } = await this.#step((deadline) => this.#count(deadline));
    try {
      for await (const page of this.#pages(layout, revision)) {
        while (page.length > 0) {
          const batch = page.slice(0, maxBatch.items);
          page.splice(0, await this.#step((deadline) => this.#requeue(layout, batch, deadline)));
          await onProgress?.({ retried: this.#retried, total });
        }
      }
      return this.#retried;
    } catch (error) {
      if (this.#retried === 0) throw error;
      const text = `failed to retry all dead letters of queue ${this.#context.name}: ${reasonOf(error)}`;
      throw unconfirmedError(error, `${text}; ${this.#retried} of ${total} were requeued, and a second call continues`);
    }
  }

  /** Without the caller's `timeout`, each step has the default one, because the duration grows with the dead letters. */
  #step<T>(work: (deadline: WaitDeadline) => Promise<T>): Promise<T> {
    const { client, name } = this.#context;
    const timeout = this.#endMs === undefined ? undefined : Math.max(0, Math.ceil(this.#endMs - client.clock.nowMs()));
    return waitForCluster(client, `queue ${name}`, { signal: this.#signal, timeout }, work);
  }

  async #count(deadline: WaitDeadline) {
    const layout = await this.#context.layout.get("read", deadline);
    const { responses, revision } = await readTxn(this.#context.client, deadline, [
      op.count({ prefix: layout.deadLetters }),
    ]);
    return { layout, total: responses[0], revision };
  }

  /** Yields the dead letters that were stored up to `revision`. An item that fails again is thus not retried twice. */
  async *#pages({ deadLetters }: QueueLayout, revision: bigint): AsyncGenerator<KeyInfo[]> {
    // "0" is the byte after "/".
    const to = `${deadLetters.slice(0, -1)}0`;
    for (let from = deadLetters; ;) {
      const keys = await this.#step((deadline) =>
        retryRead(deadline, (signal) => this.#context.client.kv.keys({ from, to }, { limit: pageSize, signal })),
      );
      yield keys.filter(({ modRevision }) => modRevision <= revision);
      if (keys.length < pageSize) return;
      from = `${keys.at(-1)!.key}\0`;
    }
  }

  /** Requeues as many of the leading `keys` as fit into a transaction. Returns how many it has dealt with. */
  async #requeue(layout: QueueLayout, keys: readonly KeyInfo[], deadline: WaitDeadline): Promise<number> {
    const { client } = this.#context;
    const gets = keys.map(({ keyBytes }) => op.get(keyBytes, { codec: bytesCodec }));
    for (let attempt = 1; ; attempt++) {
      const { responses } = await readTxn(client, deadline, gets);
      const letters = [];
      let count = 0;
      let bytes = 0;
      for (const [index, kv] of responses.entries()) {
        const record = kv && layout.recordOf(kv);
        // Otherwise another process has retried or discarded the item, or the key is not an item.
        if (record !== undefined && kv?.modRevision === keys[index]!.modRevision) {
          bytes += kv.value.length;
          if (letters.length > 0 && bytes > maxBatch.bytes) break;
          letters.push({ ...kv, record });
        }
        count += 1;
      }
      if (letters.length === 0) return count;
      const conditions = letters.map(({ key, modRevision }) => compare(key).modRevision("==", modRevision));
      const writes = letters.flatMap(({ key, record, value }) => [
        op.delete(key),
        ...requeueOps(layout, record, value),
      ]);
      const writer = await connectedWriter(this.#context, layout, deadline);
      if ((await writer.write({ conditions, writes, otherwise: [] }, deadline)).kind === "written") {
        this.#retried += letters.length;
        return count;
      }
      await backoff(client, attempt, deadline.signal);
    }
  }
}
