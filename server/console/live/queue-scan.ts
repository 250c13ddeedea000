// Lists queues with their item counts.
import { Queue } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import type { QueueRow } from "../shared/coordination.ts";
import { isDenied } from "./denied.ts";
import { parseQueueKey, queueRoot } from "./lock-keys.ts";

export interface QueueScan {
  readonly queues: readonly QueueRow[];
  /** True if the scan stopped at a limit. */
  readonly isTruncated: boolean;
}

const maxNames = 200;

/** Returns an empty list if permission is denied. */
export async function scanQueues(client: Client, signal: AbortSignal): Promise<QueueScan> {
  try {
    const { names, isTruncated } = await listNames(client, signal);
    const read = async (name: string): Promise<QueueRow> => {
      await using queue = new Queue(client, name);
      return { name, ...(await queue.inspect({ signal })) };
    };
    return { queues: await Promise.all(names.map(read)), isTruncated };
  } catch (error) {
    if (isDenied(error)) return { queues: [], isTruncated: false };
    throw error;
  }
}

/** Finds queue names from the internal keys that each queue keeps permanently. */
async function listNames(client: Client, signal: AbortSignal) {
  const names = new Set<string>();
  let from: string = queueRoot.from;
  for (let reads = 0; reads < 2 * maxNames && names.size < maxNames; reads++) {
    const [next] = await client.kv.keys({ from, to: queueRoot.to }, { limit: 1, signal });
    if (next === undefined) return { names: [...names], isTruncated: false };
    const name = parseQueueKey(next.key);
    if (name !== undefined) names.add(name);
    // "0" sorts right after "/", so this skips the queue's internal keys in one step. Guard keys are read one at a
    // time, because a nested queue with a numeric name can sort between them.
    from = name !== undefined && next.key.startsWith(`__${name}//`) ? `__${name}/0` : `${next.key}\0`;
  }
  return { names: [...names], isTruncated: true };
}
