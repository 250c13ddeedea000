// Lists queues with their item counts, and the sets of shards that the same scan finds.

import { maxScannedNames, NameScan, readQueues, shardKey } from "../../../recipes/for-tools.ts";
import { ignoreDenial, isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { hasRange, prefixesOf, readableRoots } from "../rbac/readable-roots.ts";
import type { ShardsRow } from "../shared/coordination.ts";
import type { QueueRow } from "../shared/queues.ts";
import { toQueueRow } from "./queue-rows.ts";

export interface QueueScan {
  readonly queues: readonly QueueRow[];
  readonly shards: readonly ShardsRow[];
  /** True if the scan stopped at a limit or skipped keys. */
  readonly isTruncated: boolean;
}

/** Lists the queues and shards that `user` can read. `user` is empty if auth is disabled. */
export async function scanQueues(client: Client, user: string, signal: AbortSignal): Promise<QueueScan> {
  const scan = new NameScan(client, signal);
  try {
    await scan.read("");
  } catch (error) {
    if (!isDenied(error)) throw error;
    const roots = user === "" ? [] : await readableRoots(client, user, signal);
    for (const prefix of prefixesOf(roots)) await scan.read(prefix);
    scan.isTruncated ||= hasRange(roots);
  }
  const readShards = async (name: string): Promise<readonly ShardsRow[]> => {
    const count = (kind: "members" | "owners") => client.kv.count({ prefix: shardKey(name, kind, "") }, { signal });
    const counts = await Promise.all([count("members"), count("owners")]).catch(ignoreDenial);
    return counts === undefined ? [] : [{ name, members: counts[0], owned: counts[1] }];
  };
  const { queues, isTruncated } = await readQueues(client, scan.names, signal);
  const shards = (await Promise.all([...scan.shardNames].sort().slice(0, maxScannedNames).map(readShards))).flat();
  return {
    queues: queues.map(toQueueRow),
    shards,
    isTruncated: scan.isTruncated || isTruncated || scan.shardNames.size > maxScannedNames,
  };
}
