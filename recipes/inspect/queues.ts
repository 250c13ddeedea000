// Lists queues with their item counts.

import { ignoreDenial } from "../../sdk/for-recipes.ts";
import { type CallOptions, type Client, QuorateError } from "../../sdk/index.ts";
import { checkCallOptions, checkType } from "../../sdk/internal/options.ts";
import { checkClient } from "../internal/check-client.ts";
import { readFromCluster } from "../internal/waiting.ts";
import type { QueuePause } from "../queue/pause.ts";
import { Queue } from "../queue/queue.ts";
import { maxScannedNames, NameScan } from "./name-scan.ts";

/** A queue as {@link listQueues} finds it, with the counts of {@link Queue.inspect}. */
export interface QueueInfo extends Awaited<ReturnType<Queue["inspect"]>> {
  /** The name that was passed to {@link Queue}. */
  readonly name: string;
  /** Set while the queue is paused. */
  readonly pause: QueuePause | undefined;
}

export async function readQueueInfo(client: Client, name: string, options: CallOptions): Promise<QueueInfo> {
  const queue = new Queue(client, name);
  return { name, ...(await queue.inspect(options)), pause: await queue.getPause(options) };
}

/** Reads the first {@link maxScannedNames} of `names`. One that is denied or cannot be opened must not hide the others. */
export async function readQueues(client: Client, names: Iterable<string>, signal: AbortSignal) {
  const skip = (error: unknown): [] => {
    if (error instanceof QuorateError && ["PERMISSION_DENIED", "FAILED_PRECONDITION"].includes(error.code)) return [];
    throw error;
  };
  const sorted = [...names].sort();
  const reads = sorted.slice(0, maxScannedNames).map((name) => readQueueInfo(client, name, { signal }).catch(skip));
  const queues: readonly QueueInfo[] = (await Promise.all(reads)).flat();
  return { queues, isTruncated: sorted.length > maxScannedNames };
}

/**
 * Lists up to 200 queues whose names start with `startsWith`, sorted by name. Requires read permission on that prefix. An
 * emptied queue is deleted unless it is paused, and a queue with items outside its key layout is left out.
 *
 * @returns `isTruncated` is `true` if the search skipped keys, so that queues may be missing. Pass a longer `startsWith` then.
 * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed.
 * @example
 * const { queues } = await listQueues(client, { startsWith: "queues/" });
 * for (const { name, deadLetters } of queues) console.log(name, deadLetters);
 */
export async function listQueues(
  client: Client,
  options: CallOptions & { readonly startsWith?: string | undefined } = {},
): Promise<{ readonly queues: readonly QueueInfo[]; readonly isTruncated: boolean }> {
  checkClient(client);
  const call = checkCallOptions(options, ["startsWith"]);
  const { startsWith = "" } = options;
  checkType(startsWith, "string", "startsWith");
  return readFromCluster(client, "the list of queues", call, async (signal) => {
    const scan = new NameScan(client, signal);
    await scan.read(startsWith);
    // The state of the `go` layout. A role without it cannot use such a queue.
    if (startsWith !== "") await scan.read(`__${startsWith}`).catch(ignoreDenial);
    const names = [...scan.names].filter((name) => name.startsWith(startsWith));
    const { queues, isTruncated } = await readQueues(client, names, signal);
    return { queues, isTruncated: isTruncated || scan.isTruncated };
  });
}
