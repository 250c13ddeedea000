// Finds items by ID and removes them, for deduplication, `cancel` and the dead-letter queue.
import {
  type CallOptions,
  type Client,
  type Compare,
  compare,
  type KeyInfo,
  type KeyValue,
  type Op,
  op,
  QuorateError,
} from "../../../sdk/index.ts";
import {
  backoff,
  isFull,
  pendingWriteError,
  retry,
  retryRead,
  type WaitDeadline,
  waitForCluster,
} from "../../internal/waiting.ts";
import { connectedWriter, type QueueContext } from "./context.ts";
import { generatedIdForm, type ItemRecord, type ItemState, type QueueLayout, recordText } from "./layout.ts";
import type { Layouts } from "./layout-selector.ts";

export interface StoredItem {
  readonly layout: QueueLayout;
  readonly info: KeyInfo;
  readonly record: ItemRecord;
  readonly state: ItemState;
}

export interface IndexEntry {
  readonly entry: KeyValue<string>;
  /**
   * `undefined` if the item is done and its ID is retained, or if the entry is stale: a Go consumer or an operator
   * deleted the item, or a consumer moved it to the other layout.
   */
  readonly item: StoredItem | undefined;
  readonly isStale: boolean;
}

const pageSize = 2000;

function toStoredItem(layout: QueueLayout, info: KeyInfo | undefined): StoredItem | undefined {
  const record = info && layout.recordOf(info);
  return info && record && { layout, info, record, state: layout.stateOf(info.key) };
}

/** Reads the index entries of a custom ID, at most one per layout, and their items at the same revision. */
export async function readIndex(
  client: Client,
  { all }: Layouts,
  id: string,
  signal: AbortSignal,
): Promise<readonly IndexEntry[]> {
  const read = client.txn().then(...all.map((layout) => op.get(layout.idKey(id))));
  const { responses, revision } = await read.commit({ signal });
  const entries: IndexEntry[] = [];
  for (const [index, entry] of responses.entries()) {
    if (entry === undefined) continue;
    const isRetained = entry.value === "";
    const [info] = isRetained ? [] : await client.kv.keys(entry.value, { revision, signal });
    entries.push({ entry, item: toStoredItem(all[index]!, info), isStale: !isRetained && info === undefined });
  }
  return entries;
}

/** Scans for a generated ID. All pages are read at one revision, so an item cannot be missed while it moves. */
async function scan(
  client: Client,
  { own, all }: Layouts,
  { id, states }: ItemQuery,
  signal: AbortSignal,
): Promise<StoredItem | undefined> {
  if (!generatedIdForm.test(id)) return undefined;
  const ranges = all.flatMap((layout) =>
    [layout.claimed, layout.delayed, layout.deadLetters]
      .filter((prefix) => states.includes(layout.stateOf(prefix)))
      // "0" is the byte after "/".
      .map((prefix) => ({ layout, from: prefix, to: `${prefix.slice(0, -1)}0` })),
  );
  if (states.includes("ready")) ranges.push({ layout: own, ...own.ready });
  const { revision } = await client.txn().then(op.keys(own.marker)).commit({ signal });
  for (const { layout, from: start, to } of ranges) {
    for (let from: string | undefined = start; from !== undefined; ) {
      const page: readonly KeyInfo[] = await client.kv.keys({ from, to }, { limit: pageSize, revision, signal });
      const found = page.find((info) => layout.recordOf(info)?.id === id);
      if (found !== undefined) return toStoredItem(layout, found);
      from = page.length < pageSize ? undefined : `${page.at(-1)!.key}\0`;
    }
  }
  return undefined;
}

export interface ItemQuery {
  readonly id: string;
  /** Items in other states are treated as missing. */
  readonly states: readonly ItemState[];
}

async function find(client: Client, layouts: Layouts, query: ItemQuery, signal: AbortSignal) {
  const entries = await readIndex(client, layouts, query.id, signal);
  const indexed = entries.find(({ item }) => item !== undefined)?.item;
  if (indexed === undefined) return scan(client, layouts, query, signal);
  return query.states.includes(indexed.state) ? indexed : undefined;
}

/** Returns whether a consumer holds the item. A claim never returns once it has expired, unless the item is rewritten. */
async function isHeld(client: Client, { layout, record, state }: StoredItem, signal: AbortSignal): Promise<boolean> {
  return state === "claimed" && (await client.kv.keys(layout.claims + recordText(record), { signal })).length > 0;
}

interface Removal {
  readonly conditions: readonly Compare[];
  readonly writes: readonly Op<unknown>[];
}

/** Commits a removal without an idempotency key. Returns whether it was applied. */
async function commitDirectly(client: Client, { conditions, writes }: Removal, deadline: WaitDeadline) {
  const txn = client
    .txn()
    .if(...conditions)
    .then(...writes);
  let unconfirmed: unknown;
  const onFailure = (error: unknown): void => {
    if (error instanceof QuorateError && error.outcome === "unknown") unconfirmed = error;
  };
  const { succeeded } = await retry(deadline, (signal) => txn.commit({ signal }), { onFailure });
  if (succeeded || unconfirmed === undefined) return succeeded;
  throw pendingWriteError("failed to confirm the removal of an item while the store is full", unconfirmed);
}

/**
 * Deletes an item exactly once, unless a consumer holds it, together with the writes that `getWrites` returns. If those
 * are all deletes, it also works while the store is full.
 */
export function removeItem(
  context: QueueContext,
  query: ItemQuery,
  options: CallOptions,
  getWrites: (item: StoredItem, signal: AbortSignal) => Promise<readonly Op<unknown>[]>,
): Promise<"removed" | "inFlight" | "notFound"> {
  const { client, name } = context;
  return waitForCluster(client, `queue ${name}`, options, async (deadline) => {
    const remove = async (layouts: Layouts, commit: (removal: Removal) => Promise<boolean>) => {
      for (let attempt = 1; ; attempt++) {
        const item = await retryRead(deadline, (signal) => find(client, layouts, query, signal));
        if (item === undefined) return "notFound";
        if (await retryRead(deadline, (signal) => isHeld(client, item, signal))) return "inFlight";
        const { key, modRevision } = item.info;
        const writes = [op.delete(key), ...(await retryRead(deadline, (signal) => getWrites(item, signal)))];
        if (await commit({ conditions: [compare(key).modRevision("==", modRevision)], writes })) return "removed";
        await backoff(client, attempt, deadline.signal);
      }
    };
    try {
      return await context.layouts.run("write", deadline, (layouts) =>
        remove(layouts, async (removal) => {
          const writer = await connectedWriter(context, layouts.own, deadline);
          return (await writer.write({ ...removal, otherwise: [] }, deadline)).kind === "written";
        }),
      );
    } catch (error) {
      if (!isFull(error)) throw error;
      // A full store or prefix rejects the layout marker, the session and the idempotency key, but accepts deletes.
      return context.layouts.run("read", deadline, (layouts) =>
        remove(layouts, (removal) => commitDirectly(client, removal, deadline)),
      );
    }
  });
}
