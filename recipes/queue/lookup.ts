// Finds items by ID and removes them, for deduplication, `cancel` and the dead-letter queue.
import { inspect } from "node:util";
import {
  type CallOptions,
  type Client,
  type Compare,
  compare,
  InvalidArgumentError,
  type KeyInfo,
  type KeyValue,
  type Op,
  op,
  QuorateError,
} from "../../sdk/index.ts";
import { checkCallOptions } from "../../sdk/internal/options.ts";
import {
  backoff,
  isFull,
  pendingWriteError,
  retry,
  retryRead,
  type WaitDeadline,
  waitForCluster,
} from "../internal/waiting.ts";
import { cleanUpSoon } from "./cleanup.ts";
import { connectedWriter, type QueueContext } from "./context.ts";
import { generatedIdForm, type ItemRecord, type ItemState, type QueueLayout, recordText } from "./layout.ts";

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
   * deleted the item.
   */
  readonly item: StoredItem | undefined;
  readonly isStale: boolean;
}

const pageSize = 2000;
const maxIdBytes = 256;

export function checkedId(id: string): string {
  // Lone surrogates cannot be encoded in a key.
  if (typeof id === "string" && id !== "" && Buffer.byteLength(id) <= maxIdBytes && !/\p{Cs}/u.test(id)) return id;
  throw new InvalidArgumentError(`invalid id: expected a string of 1 to ${maxIdBytes} bytes, got ${inspect(id)}`);
}

function toStoredItem(layout: QueueLayout, info: KeyInfo | undefined): StoredItem | undefined {
  const record = info && layout.recordOf(info);
  return info && record && { layout, info, record, state: layout.stateOf(info.key) };
}

/** Reads the index entry of a custom ID, and its item at the same revision. */
export async function readIndex(
  client: Client,
  layout: QueueLayout,
  id: string,
  signal: AbortSignal,
): Promise<IndexEntry | undefined> {
  const { items, revision } = await client.kv.list(layout.idKey(id), { signal });
  const [entry] = items;
  if (entry === undefined) return undefined;
  const isRetained = entry.value === "";
  const [info] = isRetained ? [] : await client.kv.keys(entry.value, { revision, signal });
  return { entry, item: toStoredItem(layout, info), isStale: !isRetained && info === undefined };
}

/** Scans for a generated ID. All pages are read at one revision, so an item cannot be missed while it moves. */
async function scan(
  client: Client,
  layout: QueueLayout,
  { id, states }: ItemQuery,
  signal: AbortSignal,
): Promise<StoredItem | undefined> {
  if (!generatedIdForm.test(id)) return undefined;
  const ranges = [layout.claimed, layout.delayed, layout.deadLetters]
    .filter((prefix) => states.includes(layout.stateOf(prefix)))
    // "0" is the byte after "/".
    .map((prefix) => ({ from: prefix, to: `${prefix.slice(0, -1)}0` }));
  if (states.includes("ready")) ranges.push(layout.ready);
  const { revision } = await client.txn().then(op.keys(layout.marker)).commit({ signal });
  for (const { from: start, to } of ranges) {
    for (let from: string | undefined = start; from !== undefined;) {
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
  /** An item that was stored later is not removed. */
  readonly maxRevision?: bigint;
}

/** Makes a write to a {@link Queue} conditional on what the caller has seen. */
export interface RevisionLimit {
  /** Leaves alone what was stored after this revision, such as an item that has failed again since it was listed. */
  readonly maxRevision?: bigint | undefined;
}

/** Splits options into those of the call and the limit, which is the highest revision by default. */
export function checkRevisionLimit(options: CallOptions & RevisionLimit, otherNames: readonly string[] = []) {
  const call = checkCallOptions(options, ["maxRevision", ...otherNames]);
  const { maxRevision = 2n ** 63n } = options;
  if (typeof maxRevision === "bigint") return { call, maxRevision };
  throw new InvalidArgumentError(`invalid maxRevision: expected a bigint, got ${typeof maxRevision}`);
}

export async function findItem(client: Client, layout: QueueLayout, query: ItemQuery, signal: AbortSignal) {
  const indexed = (await readIndex(client, layout, query.id, signal))?.item;
  if (indexed === undefined) return scan(client, layout, query, signal);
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
  throw pendingWriteError("failed to confirm a removal while the store is full", unconfirmed);
}

/** Commits a removal exactly once, and returns whether it was applied. Deletes alone also work while the store is full. */
export async function commitRemoval(
  context: QueueContext,
  layout: QueueLayout,
  removal: Removal,
  deadline: WaitDeadline,
): Promise<boolean> {
  try {
    const writer = await connectedWriter(context, layout, deadline);
    return (await writer.write({ ...removal, otherwise: [] }, deadline)).kind === "written";
  } catch (error) {
    if (!isFull(error)) throw error;
    // A full store or prefix rejects the session and the idempotency key, but accepts deletes.
    return commitDirectly(context.client, removal, deadline);
  }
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
    const remove = async (layout: QueueLayout, commit: (removal: Removal) => Promise<boolean>) => {
      for (let attempt = 1; ; attempt++) {
        const item = await retryRead(deadline, (signal) => findItem(client, layout, query, signal));
        if (item === undefined || item.info.modRevision > (query.maxRevision ?? Infinity)) return "notFound";
        if (await retryRead(deadline, (signal) => isHeld(client, item, signal))) return "inFlight";
        const { key, modRevision } = item.info;
        const writes = [op.delete(key), ...(await retryRead(deadline, (signal) => getWrites(item, signal)))];
        if (await commit({ conditions: [compare(key).modRevision("==", modRevision)], writes })) return "removed";
        await backoff(client, attempt, deadline.signal);
      }
    };
    try {
      const layout = await context.layout.get("write", deadline);
      return await remove(layout, async (removal) => {
        const writer = await connectedWriter(context, layout, deadline);
        return (await writer.write({ ...removal, otherwise: [] }, deadline)).kind === "written";
      });
    } catch (error) {
      if (!isFull(error)) throw error;
      // A full store or prefix rejects the layout marker, the session and the idempotency key, but accepts deletes.
      const layout = await context.layout.get("read", deadline);
      return remove(layout, (removal) => commitDirectly(client, removal, deadline));
    }
  }).finally(() => cleanUpSoon(context));
}
