// Lists queues with their item counts, and the sets of shards that the same scan finds.

import { maxScannedNames, NameScan, Queue, shardKey } from "../../../recipes/for-tools.ts";
import { ignoreDenial, isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { hasRange, prefixesOf, readableRoots } from "../rbac/readable-roots.ts";
import type { QueueRow, ShardsRow } from "../shared/coordination.ts";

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
  const read = async (name: string): Promise<readonly QueueRow[]> => {
    // The doctor reports a queue that cannot be opened. It must not hide the other queues.
    const skip = ignoreCodes("PERMISSION_DENIED", "FAILED_PRECONDITION");
    const counts = await new Queue(client, name).inspect({ signal }).catch(skip);
    return counts === undefined ? [] : [{ name, ...counts }];
  };
  const readShards = async (name: string): Promise<readonly ShardsRow[]> => {
    const count = (kind: "members" | "owners") => client.kv.count({ prefix: shardKey(name, kind, "") }, { signal });
    const counts = await Promise.all([count("members"), count("owners")]).catch(ignoreDenial);
    return counts === undefined ? [] : [{ name, members: counts[0], owned: counts[1] }];
  };
  const names = [...scan.names].sort();
  const queues = (await Promise.all(names.slice(0, maxScannedNames).map(read))).flat();
  const shards = (await Promise.all([...scan.shardNames].sort().slice(0, maxScannedNames).map(readShards))).flat();
  return {
    queues,
    shards,
    isTruncated: scan.isTruncated || Math.max(names.length, scan.shardNames.size) > maxScannedNames,
  };
}
