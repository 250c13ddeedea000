// Hearing that something has changed, for recipes that then look for themselves.
import { type Client, ClosedError, type KeyOrRange } from "../../sdk/index.ts";
import { pauseMs, sleep } from "./waiting.ts";

export interface FollowOptions {
  readonly only?: "put" | "delete";
  /** Ends it. */
  readonly signal: AbortSignal;
  /**
   * Something has changed, or may have: also called at the start and after everything that could have hidden a change. It hears
   * which keys, where that is known.
   */
  readonly onNews: (changed: readonly ChangedKey[] | undefined) => void;
}

/** A key and the revision of its change. */
export interface ChangedKey {
  readonly key: string;
  readonly revision: bigint;
}

const pauseMaxMs = 5000;

/**
 * Watches a range until `signal` aborts, through everything: whatever ends the watch, it is begun anew. It does not keep the
 * process alive.
 */
export async function follow(client: Client, range: KeyOrRange, options: FollowOptions): Promise<void> {
  const { signal, onNews, only } = options;
  for (let attempt = 1; !signal.aborted; attempt++) {
    const watch = client.watch(range, { signal, ref: false, resync: "error", codec: nothing, ...(only && { only }) });
    try {
      await watch.ready;
      onNews(undefined);
      for await (const { events } of watch) {
        attempt = 1;
        onNews(events.map(({ key, modRevision: revision }) => ({ key, revision })));
      }
      return;
    } catch (error) {
      if (signal.aborted || error instanceof ClosedError) return;
      await sleep(pauseMs(attempt, pauseMaxMs), signal, false);
    } finally {
      await watch.close();
    }
  }
}

/** Values are of no interest here. */
const nothing = { name: "nothing", encode: () => new Uint8Array(0), decode: () => undefined };
