// Waiting for keys to go. Used by those who wait for their turn, and by those who hold something and must hear when
// their own key is removed.
import { type Client, CompactedError } from "../../../sdk/index.ts";
import type { Obstacle } from "./waiter-spec.ts";

export interface DepartureOptions {
  readonly signal: AbortSignal;
  /** `false`: the waiting does not keep the process alive. */
  readonly ref: boolean;
}

/**
 * Watches from `revision` on until as many keys have gone as have to. `false` when that cannot be told by watching, since
 * the server has forgotten a part of what happened or the client is closing: then one has to look.
 *
 * Rejects with what ended the watch otherwise. That says nothing of the keys.
 */
export async function untilDeparted(
  client: Client,
  { range, ahead, departures }: Obstacle,
  revision: bigint,
  { signal, ref }: DepartureOptions,
): Promise<boolean> {
  const watch = client.watch(range, { startRevision: revision + 1n, only: "delete", resync: "error", signal, ref });
  let left = departures;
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
    // Whoever waited has something better to send first.
    setImmediate(() => void watch.close());
  }
}
