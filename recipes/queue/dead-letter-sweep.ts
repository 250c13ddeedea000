// Requeues or discards all dead letters of a queue, many per transaction.

import { toMs } from "../../sdk/for-recipes.ts";
import { bytesCodec, type CallOptions, compare, type KeyInfo, type Op, op } from "../../sdk/index.ts";
import { reasonOf, unconfirmedError } from "../errors.ts";
import { backoff, readTxn, retryRead, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { cleanUpSoon } from "./cleanup.ts";
import type { QueueContext } from "./context.ts";
import { dueImmediately, type ItemRecord, type QueueLayout } from "./layout.ts";
import { commitRemoval } from "./lookup.ts";

/** The server counts the whole range for each request, so the keys are listed in large pages. */
const pageSize = 2000;
/** An item takes up to four operations. Within the server's defaults of 128 operations and 1.5 MiB per transaction. */
const maxBatch = { items: 25, bytes: 2 ** 19 } as const;

/** Returns the operations that store a dead letter as a due item without failures. The caller deletes the old key. */
export function requeueOps(layout: QueueLayout, record: ItemRecord, value: Uint8Array): readonly Op<unknown>[] {
  const reset = { ...record, failures: 0 };
  return [op.delete(layout.reasonKey(record)), ...layout.store(layout.delayedKey(dueImmediately, reset), reset, value)];
}

const actions = {
  retry: { participle: "requeued", ops: requeueOps },
  discard: { participle: "discarded", ops: (layout: QueueLayout, record: ItemRecord) => layout.forget(record) },
} as const;

export class DeadLetterSweep {
  readonly #context: QueueContext;
  readonly #action: keyof typeof actions;
  readonly #signal: AbortSignal | undefined;
  /** Monotonic time at which the caller's `timeout` elapses, if there is one. */
  readonly #endMs: number | undefined;
  #moved = 0;

  constructor(context: QueueContext, action: keyof typeof actions, { signal, timeout }: CallOptions) {
    this.#action = action;
    this.#context = context;
    this.#signal = signal;
    this.#endMs = timeout === undefined ? undefined : context.client.clock.nowMs() + toMs(timeout, "timeout");
  }

  /** Returns the number of items that were requeued or discarded. */
  async run(maxRevision: bigint, onProgress: (moved: number, total: number) => unknown): Promise<number> {
    const { layout, total, revision } = await this.#step((deadline) => this.#count(deadline));
    try {
      for await (const page of this.#pages(layout, revision < maxRevision ? revision : maxRevision)) {
        while (page.length > 0) {
          const batch = page.slice(0, maxBatch.items);
          page.splice(0, await this.#step((deadline) => this.#move(layout, batch, deadline)));
          await onProgress(this.#moved, total);
        }
      }
      return this.#moved;
    } catch (error) {
      if (this.#moved === 0) throw error;
      const text = `failed to ${this.#action} all dead letters of queue ${this.#context.name}: ${reasonOf(error)}`;
      const progress = `${this.#moved} of ${total} were ${actions[this.#action].participle}`;
      throw unconfirmedError(error, `${text}; ${progress}, and a second call continues`);
    } finally {
      cleanUpSoon(this.#context);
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

  /** Moves as many of the leading `keys` as fit into a transaction. Returns how many it has dealt with. */
  async #move(layout: QueueLayout, keys: readonly KeyInfo[], deadline: WaitDeadline): Promise<number> {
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
        ...actions[this.#action].ops(layout, record, value),
      ]);
      if (await commitRemoval(this.#context, layout, { conditions, writes }, deadline)) {
        this.#moved += letters.length;
        return count;
      }
      await backoff(client, attempt, deadline.signal);
    }
  }
}
