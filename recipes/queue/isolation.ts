// Keeps an item that crashes its process from taking healthy items with it into the dead-letter queue.
//
// An expired claim does not show which of a consumer's items caused the crash, so it never dead-letters an item by
// itself. Instead, items that keep losing their consumer become suspects, and only a suspect is dead-lettered after a
// crash. A client holds one suspect at a time, across all queues, which separates the culprit from the items that it took
// down. Other items keep running beside a suspect: if it crashes them too, they become suspects and run apart from it.

import { bytesCodec, type Client, compare, op, QuorateError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import type { QueueContext } from "./context.ts";
import { dueImmediately, type QueueLayout } from "./layout.ts";

/**
 * Failures after which a crash makes an item a suspect. The first crash does not, unless attempts are running out:
 * suspects run one at a time, and most crashes have nothing to do with the items.
 */
const suspectAfterFailures = 2;

/**
 * Deliveries beyond `maxAttempts` for a suspect that does not crash alone, because another item may be at fault. The
 * number is limited, because in a busy queue the culprit is never alone.
 */
const maxExtraDeliveries = 3;

/** How far from the head of the queue an item can be when it is claimed, because earlier claims are still in flight. */
const maxHeadKeys = 1000;

/** The right to hold a suspect. */
export class SuspectSlot {
  readonly #listeners = new Set<() => void>();
  #isTaken = false;

  static of(client: Client): SuspectSlot {
    return sharedState(client, "suspect-slot", () => new SuspectSlot());
  }

  /** Returns whether the slot is free. If not, calls `onFree` once it is. */
  isFree(onFree: () => void): boolean {
    if (this.#isTaken) this.#listeners.add(onFree);
    return !this.#isTaken;
  }

  take(): void {
    this.#isTaken = true;
  }

  release(): void {
    this.#isTaken = false;
    for (const onFree of this.#listeners) onFree();
    this.#listeners.clear();
  }
}

/** Returns the claimed items whose claim has expired, without their values, by the revision of that claim. */
export async function readAbandoned(client: Client, layout: QueueLayout, signal: AbortSignal | undefined) {
  const { claimed, claims } = layout;
  const read = client
    .txn()
    .then(op.keys({ prefix: claimed }, { sort: { by: "createRevision" } }), op.keys({ prefix: claims }));
  const [items = [], owners = []] = (await read.commit({ signal })).responses;
  const owned = new Set(owners.map(({ key }) => key.slice(claims.length)));
  return items.flatMap((info) => {
    const text = info.key.slice(claimed.length);
    const record = layout.recordOf(info);
    if (owned.has(text) || record === undefined) return [];
    return [{ ...info, text, record }];
  });
}

type Abandoned = Awaited<ReturnType<typeof readAbandoned>>;

/**
 * Items that one transaction has claimed have the same revision. Their order is that of the ready items just before it,
 * and is lost once that revision is compacted.
 */
async function inDeliveryOrder(client: Client, layout: QueueLayout, items: Abandoned, signal: AbortSignal) {
  const ordered: Abandoned = [];
  for (const [revision, tied] of Map.groupBy(items, ({ createRevision }) => createRevision)) {
    if (tied.length > 1) {
      const options = { revision: revision - 1n, limit: maxHeadKeys, signal };
      const head = await client.kv.keys(layout.ready, options).catch((error) => {
        if (error instanceof QuorateError && error.code === "COMPACTED") return [];
        throw error;
      });
      const ids = head.map((info) => layout.recordOf(info)?.id);
      tied.sort((a, b) => ids.indexOf(a.record.id) - ids.indexOf(b.record.id));
    }
    ordered.push(...tied);
  }
  return ordered;
}

/** Requeues the claimed items whose claim has expired, or dead-letters them. Idempotent. */
export async function requeueAbandoned(
  { client, maxAttempts }: QueueContext,
  layout: QueueLayout,
  signal: AbortSignal,
): Promise<void> {
  const abandoned = await inDeliveryOrder(client, layout, await readAbandoned(client, layout, signal), signal);
  const maxFailures = abandoned.length === 1 ? maxAttempts : maxAttempts + maxExtraDeliveries;
  // Suspects are moved first. Otherwise a concurrent sweep could find one without the items that crashed with it.
  abandoned.sort((a, b) => Number(b.record.isSuspect) - Number(a.record.isSuspect));
  for (const { key, modRevision, text, record } of abandoned) {
    const item = await client.kv.get(key, { codec: bytesCodec, signal });
    if (item?.modRevision !== modRevision) continue;
    const failures = record.failures + 1;
    const isSuspect = record.isSuspect || failures >= Math.min(suspectAfterFailures, maxAttempts - 1);
    const failed = { ...record, failures, isSuspect };
    const isDeadLetter = record.isSuspect && failures >= maxFailures;
    const next = isDeadLetter ? layout.deadLetterKey(failed) : layout.delayedKey(dueImmediately, failed);
    await client
      .txn()
      .if(compare(layout.claims + text).missing(), compare(key).modRevision("==", modRevision))
      .then(
        op.delete(key),
        ...layout.store(next, failed, item.value),
        op.put(layout.reasonKey(record), "the consumer's session expired"),
      )
      .commit({ signal });
  }
}
