// Keeps an item that crashes its process from taking healthy items with it into the dead-letter queue.
//
// An expired claim does not show which of a consumer's items caused the crash, so it never dead-letters an item by
// itself. Instead, items that keep losing their consumer become suspects. A client holds one suspect at a time, across
// all queues, and a consumer processes no other item beside it. Only a suspect is dead-lettered after a crash.

import { bytesCodec, type Client, compare, op } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import type { QueueContext } from "./context.ts";
import { dueImmediately, type QueueLayout } from "./layout.ts";

/**
 * Failures after which a crash makes an item a suspect. The first crash does not, unless attempts are running out:
 * isolation is slow, and most crashes have nothing to do with the items.
 */
const suspectAfterFailures = 2;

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

/** Requeues the claimed items whose claim has expired, or dead-letters them. Idempotent. */
export async function requeueAbandoned(
  { client, maxAttempts }: QueueContext,
  layout: QueueLayout,
  signal: AbortSignal,
): Promise<void> {
  const { claimed, claims } = layout;
  const read = client
    .txn()
    .then(op.keys({ prefix: claimed }, { sort: { by: "createRevision" } }), op.keys({ prefix: claims }));
  const [items = [], owners = []] = (await read.commit({ signal })).responses;
  const owned = new Set(owners.map(({ key }) => key.slice(claims.length)));
  for (const info of items) {
    const { key, modRevision } = info;
    const text = key.slice(claimed.length);
    const record = layout.recordOf(info);
    if (owned.has(text) || record === undefined) continue;
    const item = await client.kv.get(key, { codec: bytesCodec, signal });
    if (item?.modRevision !== modRevision) continue;
    const failures = record.failures + 1;
    const isSuspect = record.isSuspect || failures >= Math.min(suspectAfterFailures, maxAttempts - 1);
    const failed = { ...record, failures, isSuspect };
    const isDeadLetter = record.isSuspect && failures >= maxAttempts;
    const next = isDeadLetter ? layout.deadLetterKey(failed) : layout.delayedKey(dueImmediately, failed);
    await client
      .txn()
      .if(compare(claims + text).missing(), compare(key).modRevision("==", modRevision))
      .then(
        op.delete(key),
        ...layout.store(next, failed, item.value),
        op.put(layout.reasonKey(record), "the consumer's session expired"),
      )
      .commit({ signal });
  }
}
