// Waits for keys to be deleted. Waiters use it for their predecessors, and barriers for their keys.
import { type Client, CompactedError, type Watch } from "../../sdk/index.ts";
import type { Deletions } from "./waiter-spec.ts";

export interface WaitDeleteOptions {
  readonly signal: AbortSignal;
  /** Whether the watch keeps the process alive. */
  readonly ref: boolean;
}

/** Without `startRevision`, the watch starts after the revision that its member has reached, which may be an old one. */
export const watchDeletes = (
  client: Client,
  { range }: Deletions,
  options: WaitDeleteOptions,
  startRevision?: bigint,
) => client.watch(range, { startRevision, only: "delete", resync: "error", signal: options.signal, ref: options.ref });

/**
 * Reads `watch` until `count` of the blocking keys are deleted, and closes it. Returns `false` if the watch is
 * inconclusive because of a compaction or because the client is closing; the caller must then read the keys.
 *
 * Rejects with any other watch error, which says nothing about the keys.
 */
export async function untilDeleted(watch: Watch, { ahead, count }: Deletions): Promise<boolean> {
  let left = count;
  try {
    for await (const { events } of watch) {
      for (const { key } of events) if (ahead.has(key)) left -= 1;
      if (left <= 0) return true;
    }
    return false;
  } catch (error) {
    if (error instanceof CompactedError) return false;
    throw error;
  }
}

/** Like {@link untilDeleted}, for exactly the deletions after `revision`. Its caller can therefore trust `true`. */
export const waitDelete = (client: Client, deletions: Deletions, revision: bigint, options: WaitDeleteOptions) =>
  untilDeleted(watchDeletes(client, deletions, options, revision + 1n), deletions);
