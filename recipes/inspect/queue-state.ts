// Reads what a queue's workers do, what waits for them, and what has failed.

import { parseFields } from "../../lib/text/json-fields.ts";
import { bytesCodec, type CallOptions, type Client, type KeyValue } from "../../sdk/index.ts";
import { overdueAfterMs } from "../internal/run-monitor.ts";
import { waitForCluster } from "../internal/waiting.ts";
import { type LockContender, lenientText, parseHolder } from "../ownership/contenders.ts";
import { readWaitingItems, type WaitingItems } from "../queue/backlog-monitor.ts";
import { readDeadLetters, type StoredDeadLetter } from "../queue/dead-letter-queue.ts";
import { StoredLayout } from "../queue/stored-layout.ts";

export interface QueueClaim extends LockContender {
  /** How long its handler may run before that is worth a warning. */
  readonly overdueAfterMs: number;
}

export interface QueueState {
  /** Oldest first. */
  readonly claims: readonly QueueClaim[];
  readonly waiting: WaitingItems;
  /** When the first delayed item is due, in Unix milliseconds. */
  readonly firstDueMs: number | undefined;
  readonly deadLetters: readonly StoredDeadLetter[];
  readonly deadLetterCount: number;
}

/** Lists at most `limit` claims and dead letters. */
export function readQueueState(client: Client, name: string, limit: number, options: CallOptions): Promise<QueueState> {
  return waitForCluster(client, `queue ${name}`, options, async (deadline) => {
    const layout = await new StoredLayout(client, name).get("read", deadline);
    const { signal } = deadline;
    const oldest = { sort: { by: "createRevision" }, limit, codec: bytesCodec, signal } as const;
    const claims = await client.kv.list({ prefix: layout.claims }, oldest);
    const [delayed] = await client.kv.keys({ prefix: layout.delayed }, { limit: 1, signal });
    const deadLetterCount = await client.kv.count({ prefix: layout.deadLetters }, { signal });
    return {
      claims: claims.items.map(toClaim),
      waiting: await readWaitingItems(client, layout, signal),
      firstDueMs: delayed && layout.dueMsOf(delayed.key),
      deadLetters: deadLetterCount === 0 ? [] : await readDeadLetters(client, layout, limit, signal),
      deadLetterCount,
    };
  });
}

function toClaim({ key, leaseId, createRevision: token, value }: KeyValue<Uint8Array>): QueueClaim {
  const text = lenientText.decode(value);
  const { runTimeoutMs } = parseFields(text);
  const overdue = overdueAfterMs(typeof runTimeoutMs === "number" ? runTimeoutMs : undefined);
  const holder = parseHolder(text);
  if (holder === undefined) return { key, leaseId, token, info: undefined, overdueAfterMs: overdue };
  // A claim's label is only a unique ID, so it is left out.
  const { label: _, ...info } = holder;
  return { key, leaseId, token, info, overdueAfterMs: overdue };
}
