// Lists queues with their item counts. The store has no index of queues, so their keys are found by a bounded scan.

import { Queue } from "../../../../recipes/index.ts";
import type { Client } from "../../../../sdk/index.ts";
import { type ByteString, byteStringFrom, endOfPrefix } from "../../../lib/byte-string.ts";
import { ignoreCodes, isDenied } from "../../diagnostics/client-errors.ts";
import { textToKey } from "../keys/key-id.ts";
import { rangeOf, spanOf } from "../keys/key-span.ts";
import { readablePrefixes } from "../rbac/readable-roots.ts";
import type { QueueRow } from "../shared/coordination.ts";
import { parseQueueKey } from "./lock-keys.ts";

export interface QueueScan {
  readonly queues: readonly QueueRow[];
  /** True if the scan stopped at a limit or skipped keys. */
  readonly isTruncated: boolean;
}

const maxNames = 200;
const pageSize = 500;
const maxPages = 200;
/** Pages that may lie within one prefix before the rest of it is skipped, so that bulk data does not hide queues. */
const maxPagesPerPrefix = 4;

/** The prefix of a queue's state or of its ready items of one priority, which can be skipped without missing a queue. */
const backlogForm = /^(.+?\/\/)(?:delayed|claimed|claims|poison|reasons|ids)\/|^(.+\/\d{5}\/)\d{16}(?:[-=][^/]+)?$/s;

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
    const counts = await new Queue(client, name).inspect({ signal }).catch(ignoreCodes("PERMISSION_DENIED"));
    return counts === undefined ? [] : [{ name, ...counts }];
  };
  const names = [...scan.names].sort();
  const queues = (await Promise.all(names.slice(0, maxNames).map(read))).flat();
  return { queues, isTruncated: scan.isTruncated || names.length > maxNames };
}

class NameScan {
  readonly names = new Set<string>();
  isTruncated = false;
  readonly #client: Client;
  readonly #signal: AbortSignal;
  readonly #pagesByPrefix = new Map<string, number>();
  #pages = 0;

  constructor(client: Client, signal: AbortSignal) {
    this.#client = client;
    this.#signal = signal;
  }

  async read(prefix: string): Promise<void> {
    const { from: start, to } = spanOf(textToKey(prefix));
    for (let from = start || "\0"; from.startsWith(start); ) {
      if (this.#pages++ >= maxPages || this.names.size > maxNames) {
        this.isTruncated = true;
        return;
      }
      const page = await this.#client.kv.keys(rangeOf({ from, to }), { limit: pageSize, signal: this.#signal });
      for (const { key } of page) {
        const name = parseQueueKey(key);
        if (name !== undefined) this.names.add(name);
      }
      if (page.length < pageSize) return;
      from = this.#after(byteStringFrom(page[0]!.keyBytes), byteStringFrom(page.at(-1)!.keyBytes));
    }
  }

  /** Returns where to continue after a full page. */
  #after(first: ByteString, last: ByteString): ByteString {
    const [, state, ready] = backlogForm.exec(last) ?? [];
    const backlog = state ?? ready;
    if (backlog !== undefined) return endOfPrefix(backlog)!;
    let length = 0;
    while (length < first.length && first[length] === last[length]) length += 1;
    const common = first.slice(0, first.slice(0, length).lastIndexOf("/") + 1);
    const pages = (this.#pagesByPrefix.get(common) ?? 0) + 1;
    this.#pagesByPrefix.set(common, pages);
    if (common.length <= 1 || pages < maxPagesPerPrefix) return `${last}\0`;
    this.isTruncated = true;
    return endOfPrefix(common)!;
  }
}
