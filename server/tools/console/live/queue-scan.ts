// Lists queues with their item counts.

import { Queue } from "../../../../recipes/index.ts";
import type { Client } from "../../../../sdk/index.ts";
import { isDenied } from "../../../../sdk/internal.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { maxNames, NameScan } from "../../diagnostics/name-scan.ts";
import { readablePrefixes } from "../rbac/readable-roots.ts";
import type { QueueRow } from "../shared/coordination.ts";

export interface QueueScan {
  readonly queues: readonly QueueRow[];
  /** True if the scan stopped at a limit or skipped keys. */
  readonly isTruncated: boolean;
}

/** Lists the queues that `user` can read. `user` is empty if auth is disabled. */
export async function scanQueues(client: Client, user: string, signal: AbortSignal): Promise<QueueScan> {
  const scan = new NameScan(client, signal);
  try {
    await scan.read("");
  } catch (error) {
    if (!isDenied(error)) throw error;
    for (const prefix of user === "" ? [] : await readablePrefixes(client, user, signal)) await scan.read(prefix);
  }
  const read = async (name: string): Promise<readonly QueueRow[]> => {
    // The doctor reports a queue that cannot be opened. It must not hide the other queues.
    const skip = ignoreCodes("PERMISSION_DENIED", "FAILED_PRECONDITION");
    const counts = await new Queue(client, name).inspect({ signal }).catch(skip);
    return counts === undefined ? [] : [{ name, ...counts }];
  };
  const names = [...scan.names].sort();
  const queues = (await Promise.all(names.slice(0, maxNames).map(read))).flat();
  return { queues, isTruncated: scan.isTruncated || names.length > maxNames };
}
