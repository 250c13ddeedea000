// Reads what a queue's workers do, what waits for them, and what has failed.

import { parseFields } from "../../lib/text/json-fields.ts";
import { bytesCodec, type CallOptions, type Client, type KeyValue, op } from "../../sdk/index.ts";
import { overdueAfterMs } from "../internal/run-monitor.ts";
import { readTxn, waitForCluster } from "../internal/waiting.ts";
import { type LockContender, lenientText, parseHolder } from "../ownership/contenders.ts";
import { readWaitingItems, type WaitingItems } from "../queue/backlog-monitor.ts";
import { obeysPause, type QueuePause, toPause } from "../queue/pause.ts";
import { StoredLayout } from "../queue/stored-layout.ts";

export interface QueueClaim extends LockContender {
  /** How long its handler may run before that is worth a warning. */
  readonly overdueAfterMs: number;
  readonly obeysPause: boolean;
}

export interface QueueState {
  /** Oldest first. */
  readonly claims: readonly QueueClaim[];
  readonly waiting: WaitingItems;
  /** When the next delayed item becomes due, in Unix milliseconds. */
  readonly firstDueMs: number | undefined;
  readonly pause: QueuePause | undefined;
  /** Whether it has the marker of its layout, which is deleted once the queue is empty. */
  readonly isMarked: boolean;
  /** Everything above was read at this revision or later. */
  readonly revision: bigint;
  readonly deadLetterCount: number;
}

/** Lists at most `limit` claims. */
export function readQueueState(client: Client, name: string, limit: number, options: CallOptions): Promise<QueueState> {
  return waitForCluster(client, `queue ${name}`, options, async (deadline) => {
    const layout = await new StoredLayout(client, name).get("read", deadline);
    const { signal } = deadline;
    const oldest = { sort: { by: "createRevision" }, limit, codec: bytesCodec, signal } as const;
    const claims = await client.kv.list({ prefix: layout.claims }, oldest);
    const { responses } = await readTxn(client, deadline, [
      op.keys(layout.notDueAt(client.clock.wallMs()), { limit: 1 }),
      op.count({ prefix: layout.deadLetters }),
      op.get(layout.pause, { codec: lenientText }),
      op.keys(layout.marker),
    ]);
    const [[delayed], deadLetterCount, pause, markers] = responses;
    return {
      claims: claims.items.map(toClaim),
      waiting: await readWaitingItems(client, layout, signal),
      firstDueMs: delayed && layout.dueMsOf(delayed.key),
      pause: pause && toPause(pause),
      isMarked: markers.length > 0,
      revision: claims.revision,
      deadLetterCount,
    };
  });
}

function toClaim({ key, leaseId, createRevision: token, value }: KeyValue<Uint8Array>): QueueClaim {
  const text = lenientText.decode(value);
  const { runTimeoutMs } = parseFields(text);
  const overdue = overdueAfterMs(typeof runTimeoutMs === "number" ? runTimeoutMs : undefined);
  const claim = { key, leaseId, token, overdueAfterMs: overdue, obeysPause: obeysPause(text) };
  const holder = parseHolder(text);
  if (holder === undefined) return { ...claim, info: undefined };
  // A claim's label is only a unique ID, so it is left out.
  const { label: _, ...info } = holder;
  return { ...claim, info };
}
