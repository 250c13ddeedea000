// Enqueues items exactly once. Items added while a write is in flight are batched into the next transaction.

import { toMs } from "../../sdk/for-recipes.ts";
import { type CallOptions, type Compare, compare, type Op, op } from "../../sdk/index.ts";
import { reasonOf, unconfirmedError } from "../errors.ts";
import { type Batch, Batcher } from "../internal/batcher.ts";
import {
  backoff,
  defaultTimeoutMs,
  maxConflictBackoffMs,
  readTxn,
  retry,
  retryRead,
  type WaitDeadline,
} from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import type { IdempotentWriter } from "../values/idempotent-writer.ts";
import { connectedWriter, type QueueContext } from "./context.ts";
import type { ItemRecord, QueueLayout } from "./layout.ts";
import { readIndex } from "./lookup.ts";

/** The result of adding an item to a {@link Queue}. */
export interface AddResult {
  /** The given or generated item ID. Consumers see it as {@link QueueItem.id}, and {@link Queue.cancel} accepts it. */
  readonly id: string;
  /** `true` if nothing was added, because the ID is in use. */
  readonly isDuplicate: boolean;
}

export interface NewItem {
  readonly record: ItemRecord;
  readonly value: Uint8Array;
  /** Due time in Unix milliseconds; `undefined` for immediate delivery. */
  readonly dueMs: number | undefined;
}

/** Items of one call that fit into a transaction. They have the same priority and due time. */
type Chunk = readonly NewItem[];

/** The highest sequence number of a priority, and the revision at which it was observed. */
interface Tail {
  readonly number: bigint;
  readonly revision: bigint;
}

/** Batch limits, within the server's defaults of 128 operations and 1.5 MiB per transaction. */
const maxBatch = { operations: 100, bytes: 2 ** 19 } as const;

/** Returns a function that adds items to a transaction's size, and returns whether they still fit. */
function sizeLimit(): (items: Chunk) => boolean {
  const size = { operations: 0, bytes: 0 };
  return (items) => {
    const isFirst = size.operations === 0;
    for (const { record, value } of items) {
      size.operations += record.hasCustomId ? 2 : 1;
      size.bytes += value.length;
    }
    return isFirst || (size.operations <= maxBatch.operations && size.bytes <= maxBatch.bytes);
  };
}

export class Producer {
  readonly #context: QueueContext;
  readonly #batcher: Batcher<Chunk, readonly AddResult[]>;
  readonly #tails = new Map<number, Tail>();

  constructor(context: QueueContext) {
    this.#context = context;
    this.#batcher = new Batcher(context.client, `queue ${context.name}`, (batch) => this.#writeBatch(batch));
  }

  /** Resolves once all items are stored. They must have the same priority and due time. */
  async add(items: readonly NewItem[], { signal, timeout = defaultTimeoutMs }: CallOptions): Promise<AddResult[]> {
    const timeoutMs = toMs(timeout, "timeout");
    const startMs = this.#context.client.clock.nowMs();
    const results: AddResult[] = [];
    try {
      while (results.length < items.length) {
        const fits = sizeLimit();
        let end = results.length;
        while (end < items.length && fits([items[end]!])) end += 1;
        const elapsedMs = results.length === 0 ? 0 : Math.floor(this.#context.client.clock.nowMs() - startMs);
        const options = { signal, timeout: Math.max(0, timeoutMs - elapsedMs) };
        results.push(...(await this.#batcher.add(items.slice(results.length, end), options)));
      }
      return results;
    } catch (error) {
      if (results.length === 0) throw error;
      const text = `failed to add all items to queue ${this.#context.name}: ${reasonOf(error)}`;
      throw unconfirmedError(error, `${text}; the first ${results.length} of ${items.length} are stored`);
    }
  }

  /** Writes the leading chunks that have one priority and are either all ready or all delayed. */
  async #writeBatch(batch: Batch<Chunk>): Promise<readonly (readonly AddResult[])[]> {
    const { deadline } = batch;
    const layout = await this.#context.layout.get("write", deadline);
    const first = batch.peek()?.[0];
    if (first === undefined) return [];
    const { priority } = first.record;
    const isReady = first.dueMs === undefined;
    const isSameKind = ({ record, dueMs }: NewItem) =>
      record.priority === priority && (dueMs === undefined) === isReady;
    const duplicates = new Set<NewItem>();
    // After an ID conflict, no further calls join the batch: each new duplicate would fail the write again.
    let members: ReadonlySet<Chunk> | undefined;
    for (let attempt = 0; ; attempt++) {
      if (attempt > 1)
        await backoff(this.#context.client, attempt - 1, deadline.signal, { maxMs: maxConflictBackoffMs });
      const tail = isReady
        ? (this.#tails.get(priority) ?? (await this.#readTail(layout, priority, deadline)))
        : undefined;
      const writer = await connectedWriter(this.#context, layout, deadline);
      const fits = sizeLimit();
      const chunks = batch.take((chunk) => (members?.has(chunk) ?? true) && isSameKind(chunk[0]!) && fits(chunk));
      const candidates = chunks.flat().filter((item) => !duplicates.has(item));
      // Of several items with one ID, the first is added.
      const byId = new Map<string, NewItem>();
      for (const item of candidates) if (!byId.has(item.record.id)) byId.set(item.record.id, item);
      const { stored, conflicts } = await this.#write([...byId.values()], tail, writer, layout, deadline);
      if (stored !== undefined) {
        const toResult = (item: NewItem) => ({
          id: stored.get(item) ?? item.record.id,
          isDuplicate: !stored.has(item),
        });
        return chunks.map((chunk) => chunk.map(toResult));
      }
      batch.putBack();
      await this.#context.layout.get("write", deadline);
      if (conflicts.length > 0) members = new Set(chunks);
      const checks = conflicts.map(async (id) => {
        if (!(await this.#isInUse(id, layout, deadline))) return;
        for (const item of candidates) if (item.record.id === id) duplicates.add(item);
      });
      await Promise.all(checks);
    }
  }

  /**
   * Makes one attempt to write items, behind `tail` unless they are delayed. Returns their IDs as `stored` if it
   * succeeded, and otherwise the custom IDs that have an index entry.
   */
  async #write(
    items: readonly NewItem[],
    tail: Tail | undefined,
    writer: IdempotentWriter,
    layout: QueueLayout,
    deadline: WaitDeadline,
  ): Promise<{ readonly stored?: ReadonlyMap<NewItem, string>; readonly conflicts: readonly string[] }> {
    if (items.length === 0) return { stored: new Map(), conflicts: [] };
    const { priority } = items[0]!.record;
    const keys = items.map(({ record, dueMs }, index) =>
      tail === undefined
        ? layout.delayedKey(dueMs!, record)
        : layout.readyKey(tail.number + BigInt(index) + 1n, record),
    );
    const customIds = items.filter(({ record }) => record.hasCustomId).map(({ record }) => record.id);
    const idKeys = customIds.map(layout.idKey);
    const conditions: Compare[] = idKeys.map((key) => compare(key).missing());
    conditions.push(compare(layout.marker).exists());
    const writes: Op<unknown>[] = items.flatMap(({ record, value }, index) =>
      layout.store(keys[index]!, record, value),
    );
    const number = (tail?.number ?? 0n) + BigInt(items.length);
    if (tail !== undefined) {
      // No other producer has written at or behind our keys, so they are free and last.
      conditions.push(compare(layout.readyFrom(priority, tail.number + 1n)).modRevision("<", tail.revision + 1n));
      writes.push(op.put(layout.tailKey(priority), String(number)));
      this.#tails.delete(priority);
    }
    const otherwise = [layout.marker, ...idKeys].map((key) => op.keys(key));
    const result = await writer.write({ conditions, writes, otherwise }, deadline);
    if (result.kind !== "written") {
      const existing = new Set(result.kind === "rejected" ? result.responses.flat().map(({ key }) => key) : []);
      if (result.kind === "rejected" && !existing.has(layout.marker)) this.#context.layout.invalidate();
      return { conflicts: customIds.filter((id) => existing.has(layout.idKey(id))) };
    }
    const { revision } = result;
    if (tail !== undefined) this.#tails.set(priority, { number, revision });
    // An untagged key does not hold the generated ID.
    const idOf = (key: string): string => layout.recordOf({ key, createRevision: revision })!.id;
    return { stored: new Map(items.map((item, index) => [item, idOf(keys[index]!)])), conflicts: [] };
  }

  /** Returns whether a custom ID is in use. If not, deletes its stale index entry. */
  async #isInUse(id: string, layout: QueueLayout, deadline: WaitDeadline): Promise<boolean> {
    const { client } = this.#context;
    const found = await retryRead(deadline, (signal) => readIndex(client, layout, id, signal));
    if (found === undefined) return false;
    if (!found.isStale) return true;
    const { key, modRevision } = found.entry;
    const remove = client.txn().if(compare(key).modRevision("==", modRevision)).then(op.delete(key));
    await retry(deadline, (signal) => remove.commit({ signal }));
    return false;
  }

  /**
   * The server sorts a whole range to find its last key. The stored number limits that range to the items that Go
   * clients have added since, so the cost does not depend on the backlog.
   */
  async #readTail(layout: QueueLayout, priority: number, deadline: WaitDeadline): Promise<Tail> {
    const { client } = this.#context;
    const tail = await retryRead(deadline, (signal) =>
      client.kv.get(layout.tailKey(priority), { codec: lenientText, signal }),
    );
    const stored = /^\d{1,15}$/.test(tail?.value ?? "") ? BigInt(tail!.value) : -1n;
    // If the last key is unrelated, read the whole range.
    for (let limit = 1; ; limit = 0) {
      const sort = { by: "key", order: "descending" } as const;
      const { responses, revision } = await readTxn(client, deadline, [
        op.keys(layout.readyFrom(priority, stored + 1n), { sort, limit }),
      ]);
      const [keys] = responses;
      const last = keys.find(({ key }) => layout.hasReadyForm(key));
      if (last !== undefined) return { number: layout.numberOf(last.key), revision };
      if (keys.length === 0 || limit === 0) return { number: stored, revision };
    }
  }
}
