// Enqueues items exactly once. Items added while a write is in flight are batched into the next transaction.

import { randomUUID } from "node:crypto";
import { bytes, type Client, compare, type Op, op } from "../../sdk/index.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { keepProcessAlive, retryDelayMs, retryRead, WaitDeadline } from "../internal/waiting.ts";
import type { Sessions } from "../session/session-source.ts";
import { IdempotentWriter } from "../values/idempotent-writer.ts";
import type { QueueLayout } from "./layout.ts";

export interface NewItem {
  readonly value: Uint8Array;
  readonly priority: number;
  /** Due time in Unix milliseconds; `undefined` for immediate delivery. */
  readonly dueMs: number | undefined;
}

interface Waiting {
  readonly item: NewItem;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** Batch limits, within the server's defaults of 128 operations and 1.5 MiB per transaction. */
const maxBatch = { items: 100, bytes: 2 ** 19 } as const;

export class Producer {
  readonly #client: Client;
  readonly #name: string;
  readonly #layout: QueueLayout;
  readonly #writer: IdempotentWriter;
  readonly #waiting: Waiting[] = [];
  /** The last sequence number of each priority, and the revision at which it was observed. */
  readonly #last = new Map<number, { readonly number: bigint; readonly revision: bigint }>();
  #isAdding = false;

  constructor(client: Client, name: string, layout: QueueLayout, sessions: Sessions) {
    this.#client = client;
    this.#name = name;
    this.#layout = layout;
    this.#writer = new IdempotentWriter(client, sessions, name, layout.writers);
  }

  /** Resolves once the item is stored. */
  add(item: NewItem): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ item, resolve, reject });
      if (!this.#isAdding) void keepProcessAlive(this.#addAll());
    });
  }

  async #addAll(): Promise<void> {
    this.#isAdding = true;
    while (this.#waiting.length > 0) {
      const batch = this.#nextBatch();
      const deadline = new WaitDeadline(this.#name, {});
      try {
        await this.#write(
          batch.map(({ item }) => item),
          deadline,
        );
        for (const { resolve } of batch) resolve();
      } catch (error) {
        for (const { reject } of batch) reject(error);
      } finally {
        deadline.dispose();
      }
    }
    this.#isAdding = false;
  }

  /** Removes the next batch: leading items with the same priority that are either all ready or all delayed. */
  #nextBatch(): readonly Waiting[] {
    const { priority, dueMs } = this.#waiting[0]!.item;
    let size = 0;
    const end = this.#waiting.findIndex(({ item }, index) => {
      size += item.value.length;
      const fits = index < maxBatch.items && (index === 0 || size <= maxBatch.bytes);
      return !fits || item.priority !== priority || (item.dueMs === undefined) !== (dueMs === undefined);
    });
    return this.#waiting.splice(0, end === -1 ? this.#waiting.length : end);
  }

  async #write(items: readonly NewItem[], deadline: WaitDeadline): Promise<void> {
    const later = items.flatMap(({ dueMs, priority, value }) => {
      if (dueMs === undefined) return [];
      const record = { id: randomUUID(), priority, failures: 0 };
      return [op.put(this.#layout.delayedKey(dueMs, record), value, { codec: bytes })];
    });
    for (let attempt = 0; ; attempt++) {
      if (attempt > 1) await sleep(retryDelayMs(attempt - 1), deadline.signal);
      const isWritten =
        later.length > 0 ? await this.#put([], later, deadline) : await this.#writeReady(items, deadline);
      if (isWritten !== undefined) return;
    }
  }

  async #writeReady(items: readonly NewItem[], deadline: WaitDeadline): Promise<bigint | undefined> {
    const { priority } = items[0]!;
    const last = this.#last.get(priority) ?? (await this.#readLast(priority, deadline));
    const guard = this.#layout.guardOf(priority);
    const keys = items.map((_, index) => this.#layout.readyKey(priority, last.number + BigInt(index) + 1n));
    const puts = items.map(({ value }, index) => op.put(keys[index]!, value, { codec: bytes }));
    // The guard shows that no item was added to this priority since the last number was read. Also check that each key
    // is absent, in case a client does not write the guard or it was deleted.
    const isLast = compare(guard).modRevision("<", last.revision + 1n);
    const areFree = keys.map((key) => compare(key).missing());
    this.#last.delete(priority);
    const revision = await this.#put([isLast, ...areFree], [op.put(guard, ""), ...puts], deadline);
    if (revision !== undefined) this.#last.set(priority, { number: last.number + BigInt(items.length), revision });
    return revision;
  }

  async #readLast(priority: number, deadline: WaitDeadline) {
    const read = async (limit: number) => {
      const range = { prefix: this.#layout.readyOf(priority) };
      const look = this.#client.txn().then(op.keys(range, { sort: { by: "key", order: "descending" }, limit }));
      const { responses, revision } = await retryRead(deadline, (signal) => look.commit({ signal }));
      const keys = responses[0] ?? [];
      return {
        last: keys.find(({ key }) => this.#layout.hasReadyForm(key)),
        isAll: keys.length < limit || limit === 0,
        revision,
      };
    };
    const newest = await read(1);
    // If the last key is unrelated, scan the whole priority.
    const { last, revision } = newest.last !== undefined || newest.isAll ? newest : await read(0);
    return { number: last === undefined ? -1n : this.#layout.numberOf(last.key), revision };
  }

  /** Returns the revision of the write, or `undefined` if it was not applied and must be retried. */
  async #put(
    conditions: Parameters<IdempotentWriter["write"]>[0]["conditions"],
    writes: readonly Op<unknown>[],
    deadline: WaitDeadline,
  ): Promise<bigint | undefined> {
    const result = await this.#writer.write({ conditions, writes, otherwise: [] }, deadline);
    return result.kind === "written" ? result.revision : undefined;
  }
}
