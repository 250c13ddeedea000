// Finds the names of queues, jobs and sets of shards. The store has no index of them, so their keys are found by a bounded scan.

import { keyIdentity } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";
import { configReportInfix } from "../registry/records/config-report.ts";
import { classifyKey } from "./key-classifier.ts";
import { afterDirectory, restOf } from "./scan-range.ts";

export const maxScannedNames = 200;
const pageSize = 500;
const maxPages = 200;
/** Pages that may lie within one prefix before the rest of it is skipped, so that bulk data does not hide queues. */
const maxPagesPerPrefix = 4;

/** The prefix of shards, of a queue's state or of its ready items of one priority. Skipping it misses no name. */
const backlogForm =
  /^(.+?\/\/(?:delayed|claimed|claims|poison|reasons|ids|shards)\/)|^(.+\/\d{5}\/)\d{16}(?:[-=][^/]+)?$/s;

/** Returns the name of the queue whose state a key belongs to, in either key layout. Ready items are not state. */
export function parseQueueKey(key: string): string | undefined {
  const found = classifyKey(key, 0n);
  return found?.kind === "queue" ? found.name : undefined;
}

export class NameScan {
  /** Of queues. */
  readonly names = new Set<string>();
  readonly shardNames = new Set<string>();
  readonly jobNames = new Set<string>();
  /** The keys of configuration reports, in any namespace and under any service prefix. */
  readonly configReports: string[] = [];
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
    for (let range = restOf(prefix, ""); range !== undefined;) {
      if (this.#pages++ >= maxPages || this.names.size > maxScannedNames) {
        this.isTruncated = true;
        return;
      }
      const page = await this.#client.kv.keys(range, { limit: pageSize, signal: this.#signal });
      const knownJobs = this.jobNames.size;
      for (const { key } of page) {
        if (key.includes(configReportInfix)) this.configReports.push(key);
        const name = parseQueueKey(key);
        if (name !== undefined) this.names.add(name);
        const found = classifyKey(key, 0n);
        if (found?.kind === "shards") this.shardNames.add(found.name);
        if (found?.kind === "job") this.jobNames.add(found.name);
      }
      if (page.length < pageSize) return;
      const [first, last] = [keyIdentity(page[0]!.keyBytes), keyIdentity(page.at(-1)!.keyBytes)];
      // Many jobs under one prefix are not bulk data.
      const hasJobs = this.jobNames.size > knownJobs && !backlogForm.test(last);
      range = restOf(prefix, hasJobs ? `${last}\0` : this.#after(first, last));
    }
  }

  /** Returns where to continue after a full page. */
  #after(first: string, last: string): string {
    const [, state, ready] = backlogForm.exec(last) ?? [];
    const backlog = state ?? ready;
    if (backlog !== undefined) return afterDirectory(backlog);
    let length = 0;
    while (length < first.length && first[length] === last[length]) length += 1;
    const common = first.slice(0, first.slice(0, length).lastIndexOf("/") + 1);
    const pages = (this.#pagesByPrefix.get(common) ?? 0) + 1;
    this.#pagesByPrefix.set(common, pages);
    if (common.length <= 1 || pages < maxPagesPerPrefix) return `${last}\0`;
    this.isTruncated = true;
    return afterDirectory(common);
  }
}
