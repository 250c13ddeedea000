// Lists queues with their item counts. The store has no index of queues, so their keys are found by a bounded scan.

import { Queue } from "../../../recipes/index.ts";
import type { Client, KeyInfo } from "../../../sdk/index.ts";
import { isDenied } from "../../diagnostics/explain/explanation.ts";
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
    try {
      return [{ name, ...(await new Queue(client, name).inspect({ signal })) }];
    } catch (error) {
      if (isDenied(error)) return [];
      throw error;
    }
  };
  const names = [...scan.names].sort();
  const queues = (await Promise.all(names.slice(0, maxNames).map(read))).flat();
  return { queues, isTruncated: scan.isTruncated || names.length > maxNames };
}

/** Keys are handled as Latin-1 strings, which have one character per byte. */
const latin1Of = ({ keyBytes }: KeyInfo): string => Buffer.from(keyBytes).toString("latin1");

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
    const start = Buffer.from(prefix).toString("latin1");
    // UTF-8 has no byte 0xff, so the last byte can be incremented.
    const end = start.replace(/.$/s, (last) => String.fromCharCode(last.charCodeAt(0) + 1));
    for (let from = start || "\0"; from.startsWith(start); ) {
      if (this.#pages++ >= maxPages || this.names.size > maxNames) {
        this.isTruncated = true;
        return;
      }
      const range = { from: Buffer.from(from, "latin1"), ...(end !== "" && { to: Buffer.from(end, "latin1") }) };
      const page = await this.#client.kv.keys(range, { limit: pageSize, signal: this.#signal });
      for (const { key } of page) {
        const name = parseQueueKey(key);
        if (name !== undefined) this.names.add(name);
      }
      if (page.length < pageSize) return;
      from = this.#after(latin1Of(page[0]!), latin1Of(page.at(-1)!));
    }
  }

  /** Returns where to continue after a full page. */
  #after(first: string, last: string): string {
    // "0" is the byte after "/".
    const skip = (prefix: string): string => `${prefix.slice(0, -1)}0`;
    const [, state, ready] = backlogForm.exec(last) ?? [];
    const backlog = state ?? ready;
    if (backlog !== undefined) return skip(backlog);
    let length = 0;
    while (length < first.length && first[length] === last[length]) length += 1;
    const common = first.slice(0, first.slice(0, length).lastIndexOf("/") + 1);
    const pages = (this.#pagesByPrefix.get(common) ?? 0) + 1;
    this.#pagesByPrefix.set(common, pages);
    if (common.length <= 1 || pages < maxPagesPerPrefix) return `${last}\0`;
    this.isTruncated = true;
    return skip(common);
  }
}
