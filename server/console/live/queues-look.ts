// Lists queues with their item counts.
import { Queue } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import type { QueueRow } from "../shared/coordination.ts";
import { isDenied } from "./denied.ts";
import { queueRoot, readQueueKey } from "./lock-keys.ts";

export interface QueuesLook {
  readonly queues: readonly QueueRow[];
  /** True if the scan stopped at a limit. */
  readonly isCut: boolean;
}

const namesMax = 200;

/** Returns an empty list if permission is denied. */
export async function lookAtQueues(client: Client, signal: AbortSignal): Promise<QueuesLook> {
  try {
    const { names, isCut } = await listNames(client, signal);
    const read = async (name: string): Promise<QueueRow> => {
      await using queue = new Queue(client, name);
      return { name, ...(await queue.inspect({ signal })) };
    };
    return { queues: await Promise.all(names.map(read)), isCut };
  } catch (error) {
    if (isDenied(error)) return { queues: [], isCut: false };
    throw error;
  }
}

/** Finds queue names from the internal keys that each queue keeps permanently. */
async function listNames(client: Client, signal: AbortSignal) {
  const names = new Set<string>();
  let from: string = queueRoot.from;
  for (let looks = 0; looks < 2 * namesMax && names.size < namesMax; looks++) {
    const [next] = await client.kv.keys({ from, to: queueRoot.to }, { limit: 1, signal });
    if (next === undefined) return { names: [...names], isCut: false };
    const name = readQueueKey(next.key);
    if (name !== undefined) names.add(name);
    // "0" sorts right after "/", so this skips the queue's internal keys in one step. Guard keys are read one at a
    // time, because a nested queue with a numeric name can sort between them.
    from = name !== undefined && next.key.startsWith(`__${name}//`) ? `__${name}/0` : `${next.key}\0`;
  }
  return { names: [...names], isCut: true };
}
