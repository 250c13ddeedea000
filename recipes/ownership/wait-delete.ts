// Waits for keys to be deleted. Waiters use it for their predecessors, and holders for their own key.
import { type Client, CompactedError } from "../../sdk/index.ts";
import type { Blockers } from "./waiter-spec.ts";

export interface WaitDeleteOptions {
  readonly signal: AbortSignal;
  /** Whether the watch keeps the process alive. */
  readonly ref: boolean;
}

/**
 * Watches from `revision + 1` until `count` of the blocking keys are deleted. Returns `false` if the watch is
 * inconclusive because of a compaction or because the client is closing; the caller must then read the keys.
 *
 * Rejects with any other watch error, which says nothing about the keys.
 */
export async function waitDelete(
  client: Client,
  { range, ahead, count }: Blockers,
  revision: bigint,
  { signal, ref }: WaitDeleteOptions,
): Promise<boolean> {
  const watch = client.watch(range, { startRevision: revision + 1n, only: "delete", resync: "error", signal, ref });
  let left = count;
  try {
    for await (const { events } of watch) {
      for (const { key } of events) if (ahead.has(key)) left -= 1;
      if (left <= 0) return true;
    }
    return false;
  } catch (error) {
    if (error instanceof CompactedError && !signal.aborted) return false;
    throw error;
  } finally {
    // Close later, so that the caller's next request is sent first.
    client.clock.nextTurn(() => void watch.close());
  }
}
