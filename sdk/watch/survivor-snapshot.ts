// Lists a range on a member without a leader, so that a process can start while the cluster has no quorum.

import { sleep } from "../../lib/time/timers.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { QuorateError } from "../errors.ts";
import type { Codec } from "../keys/codec.ts";
import type { KeyOrRange } from "../keys/keys.ts";
import type { OpContext } from "../keys/op.ts";
import { type Page, pagesOf } from "../keys/scan.ts";
import { toWatchBatch, type WatchBatch } from "./watch-event.ts";
import type { WatchOptions } from "./watch-options.ts";
import { byModRevision, putEvent } from "./watch-state.ts";

export interface SurvivorOptions<T> extends Pick<WatchOptions<T>, "select"> {
  readonly codec: Codec<T, never>;
  readonly signal: AbortSignal;
}

const pollIntervalMs = 250;

/**
 * Waits until no endpoint has a leader, and returns what a member has then. Its age is unknown. Returns `undefined` once
 * `signal` aborts or the member rejects the read; the caller's linearizable read decides whether that is an error.
 */
export async function survivorSnapshot<T>(
  invoker: UnaryInvoker,
  keys: KeyOrRange,
  context: OpContext,
  { codec, select = () => true, signal }: SurvivorOptions<T>,
): Promise<WatchBatch<T> | undefined> {
  const { clock, pool } = invoker;
  for (; !signal.aborted && !pool.isClosed; await sleep(clock, pollIntervalMs, signal, { ref: false })) {
    if (!pool.hasLostQuorum) continue;
    const pages: Page[] = [];
    try {
      for await (const page of pagesOf(invoker, keys, context, { serializable: true, signal }))
        pages.push({ ...page, kvs: page.kvs.filter(({ value }) => select(value)) });
    } catch (error) {
      if ((error as QuorateError).retryable) continue;
      return undefined;
    }
    const events = pages
      .flatMap(({ kvs }) => kvs)
      .sort(byModRevision)
      .map(putEvent);
    const raw = {
      kind: "snapshot",
      revision: pages[0]!.revision,
      events,
      isFullState: true,
      header: undefined,
    } as const;
    const batch = await toWatchBatch(clock, raw, codec, context.namespace.length);
    if (pool.hasLostQuorum && !signal.aborted) return batch;
  }
  return undefined;
}
