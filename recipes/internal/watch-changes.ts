// Change notifications without an initial list, for recipes that read the keys themselves.

import { type Client, ClosedError, type KeyOrRange } from "../../sdk/index.ts";
import { backoff } from "./waiting.ts";

export interface FollowOptions {
  readonly only?: "put" | "delete";
  readonly signal: AbortSignal;
  /** Called with the changed keys, or with `undefined` after each (re)start, when changes may have been missed. */
  readonly onChange: (changed: readonly ChangedKey[] | undefined) => void;
}

export interface ChangedKey {
  readonly key: string;
  readonly revision: bigint;
}

const maxPauseMs = 5000;

/** Watches a range until `signal` aborts, retrying after every error. Does not keep the process alive. */
export async function follow(client: Client, range: KeyOrRange, options: FollowOptions): Promise<void> {
  const { signal, onChange, only } = options;
  for (let attempt = 1; !signal.aborted; attempt++) {
    const watch = client.watch(range, { signal, ref: false, resync: "error", codec: nothing, ...(only && { only }) });
    try {
      await watch.ready;
      onChange(undefined);
      for await (const { events } of watch) {
        attempt = 1;
        onChange(events.map(({ key, modRevision: revision }) => ({ key, revision })));
      }
      return;
    } catch (error) {
      if (signal.aborted || error instanceof ClosedError) return;
      await backoff(client, attempt, signal, { maxMs: maxPauseMs, ref: false });
    } finally {
      await watch.close();
    }
  }
}

const nothing = { name: "nothing", encode: () => new Uint8Array(0), decode: () => undefined };
