// Adds items to a queue, each exactly once. Those that come while others are on their way travel together.

import { randomUUID } from "node:crypto";
import { bytes, type Client, compare, type Op, op } from "../../sdk/index.ts";
import { Patience, pauseMs, sleep, untilRead, whileWaiting } from "../internal/waiting.ts";
import type { Sessions } from "../session/session-source.ts";
import { ExactWriter } from "../values/idempotent-writer.ts";
import type { QueueLayout } from "./layout.ts";

export interface NewItem {
  readonly value: Uint8Array;
  readonly priority: number;
  /** When it is due, in milliseconds since 1970; `undefined`: now. */
  readonly dueMs: number | undefined;
}

interface Waiting {
  readonly item: NewItem;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** What one transaction may hold: a server takes 128 operations and 1.5 MiB unless it is told otherwise. */
const batchMax = { items: 100, bytes: 2 ** 19 } as const;

export class Producer {
  readonly #client: Client;
  readonly #name: string;
  readonly #layout: QueueLayout;
  readonly #writer: ExactWriter;
  readonly #waiting: Waiting[] = [];
  /** The last number given in each priority, and the revision at which that was so. */
  readonly #last = new Map<number, { readonly number: bigint; readonly revision: bigint }>();
  #isAdding = false;

  constructor(client: Client, name: string, layout: QueueLayout, sessions: Sessions) {
    this.#client = client;
    this.#name = name;
    this.#layout = layout;
    this.#writer = new ExactWriter(client, sessions, name, layout.writers);
  }

  /** Resolves when the item is in the queue. */
  add(item: NewItem): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ item, resolve, reject });
      if (!this.#isAdding) void whileWaiting(this.#addAll());
    });
  }

  async #addAll(): Promise<void> {
    this.#isAdding = true;
    while (this.#waiting.length > 0) {
      const batch = this.#nextBatch();
      const patience = new Patience(this.#name, {});
      try {
        await this.#write(
          batch.map(({ item }) => item),
          patience,
        );
        for (const { resolve } of batch) resolve();
      } catch (error) {
        for (const { reject } of batch) reject(error);
      } finally {
        patience.dispose();
      }
    }
    this.#isAdding = false;
  }

  /** Those at the head that can go together: of one priority, and either all due now or all later. */
  #nextBatch(): readonly Waiting[] {
    const { priority, dueMs } = this.#waiting[0]!.item;
    let size = 0;
    const end = this.#waiting.findIndex(({ item }, index) => {
      size += item.value.length;
      const fits = index < batchMax.items && (index === 0 || size <= batchMax.bytes);
      return !fits || item.priority !== priority || (item.dueMs === undefined) !== (dueMs === undefined);
    });
    return this.#waiting.splice(0, end === -1 ? this.#waiting.length : end);
  }

  async #write(items: readonly NewItem[], patience: Patience): Promise<void> {
    const later = items.flatMap(({ dueMs, priority, value }) => {
      if (dueMs === undefined) return [];
      const record = { id: randomUUID(), priority, failures: 0 };
      return [op.put(this.#layout.delayedKey(dueMs, record), value, { codec: bytes })];
    });
    for (let attempt = 0; ; attempt++) {
      if (attempt > 1) await sleep(pauseMs(attempt - 1), patience.signal);
      const isWritten =
        later.length > 0 ? await this.#put([], later, patience) : await this.#writeReady(items, patience);
      if (isWritten !== undefined) return;
    }
  }

  async #writeReady(items: readonly NewItem[], patience: Patience): Promise<bigint | undefined> {
    const { priority } = items[0]!;
    const last = this.#last.get(priority) ?? (await this.#readLast(priority, patience));
    const guard = this.#layout.guardOf(priority);
    const keys = items.map((_, index) => this.#layout.readyKey(priority, last.number + BigInt(index) + 1n));
    const puts = items.map(({ value }, index) => op.put(keys[index]!, value, { codec: bytes }));
    // Nobody has added to this priority since the last number was seen; and if somebody has who does not write the guard, or it
    // was deleted, nothing is overwritten.
    const isLast = compare(guard).modRevision("<", last.revision + 1n);
    const areFree = keys.map((key) => compare(key).missing());
    this.#last.delete(priority);
    const revision = await this.#put([isLast, ...areFree], [op.put(guard, ""), ...puts], patience);
    if (revision !== undefined) this.#last.set(priority, { number: last.number + BigInt(items.length), revision });
    return revision;
  }

  async #readLast(priority: number, patience: Patience) {
    const read = async (limit: number) => {
      const range = { prefix: this.#layout.readyOf(priority) };
      const look = this.#client.txn().then(op.keys(range, { sort: { by: "key", order: "descending" }, limit }));
      const { responses, revision } = await untilRead(patience, (signal) => look.commit({ signal }));
      const keys = responses[0] ?? [];
      return {
        last: keys.find(({ key }) => this.#layout.hasReadyForm(key)),
        isAll: keys.length < limit || limit === 0,
        revision,
      };
    };
    const newest = await read(1);
    // What lies behind the last item belongs to others.
    const { last, revision } = newest.last !== undefined || newest.isAll ? newest : await read(0);
    return { number: last === undefined ? -1n : this.#layout.numberOf(last.key), revision };
  }

  /** The revision of the write, or `undefined` if it has to be made again. */
  async #put(
    conditions: Parameters<ExactWriter["write"]>[0]["conditions"],
    writes: readonly Op<unknown>[],
    patience: Patience,
  ): Promise<bigint | undefined> {
    const result = await this.#writer.write({ conditions, writes, otherwise: [] }, patience);
    return result.kind === "written" ? result.revision : undefined;
  }
}
