// Reads the items of a queue for people: by page, by a text that they contain, or by ID. Reading claims nothing.

import { inspect } from "node:util";
import { raceAbort } from "../../lib/async/abort.ts";
import { readFittingPage } from "../../sdk/for-recipes.ts";
import {
  bytesCodec,
  type CallOptions,
  type Codec,
  InvalidArgumentError,
  type KeyInfo,
  type KeyValue,
  op,
} from "../../sdk/index.ts";
import { checkCallOptions, checkChoice, checkPositiveInteger, checkType } from "../../sdk/internal/options.ts";
import { readTxn, retryRead, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { lenientText, parseHolder } from "../ownership/contenders.ts";
import type { QueueContext } from "./context.ts";
import { dueImmediately, type ItemRecord, type QueueLayout, recordText } from "./layout.ts";
import { findItem } from "./lookup.ts";

/** An item as {@link Queue.list} and {@link Queue.get} find it. Its times come from the clocks of the queue's clients. */
export interface QueueEntry<T = string> {
  /** The item ID. */
  readonly id: string;
  /** A delayed item is `ready` once it is due. `running` items are claimed, and `dead` ones are dead letters. */
  readonly state: "ready" | "delayed" | "running" | "dead";
  /** The item's value; `undefined` if the codec cannot decode it. */
  readonly value: T | undefined;
  /** The item's priority; lower values are delivered first. */
  readonly priority: number;
  /** Number of failed deliveries. */
  readonly failures: number;
  /** The reason for the last failure, if there was one. */
  readonly reason: string | undefined;
  /** When an item that was delayed is or was due. */
  readonly dueAt: Date | undefined;
  /** When a running item was claimed. */
  readonly startedAt: Date | undefined;
  /** When a dead letter failed, unless an earlier SDK stored it. */
  readonly failedAt: Date | undefined;
  /** The process that holds a running item; `undefined` if its session has expired, so that the item is redelivered. */
  readonly worker: { readonly host: string; readonly pid: number; readonly service?: string | undefined } | undefined;
  /** The key that holds the item in this state. */
  readonly key: string;
  /** The revision at which the item entered this state. */
  readonly revision: bigint;
}

/** Options of {@link Queue.list}. */
export interface QueueListOptions extends CallOptions {
  /** Lists only the items in this state. Default: the running, ready, delayed and dead items, in this order. */
  readonly state?: QueueEntry["state"] | undefined;
  /** Lists only the items whose ID, stored value or failure reason contains this text. It is case-sensitive. */
  readonly match?: string | undefined;
  /** Maximum number of items, a positive integer. Default: 100. */
  readonly limit?: number | undefined;
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
}

export interface QueuePage<T> {
  readonly items: readonly QueueEntry<T>[];
  readonly next: string | undefined;
}

type StoredEntry = QueueEntry<Uint8Array> & { readonly value: Uint8Array };

export const entryStates = ["ready", "delayed", "running", "dead"] as const;
/** An item takes three reads, and up to 1 MiB. */
const itemsPerRead = 25;
/** The work of one call. A page ends early at either limit. */
const maxScan = { keys: 10_000, bytes: 32 * 2 ** 20 } as const;
/** The server counts the whole range for each request, so a search lists the keys in large pages. */
const maxKeysPerRead = 2000;

const firstCursor = "0.";

/** A cursor is an index of this list, and a key without the `base` of its range. */
function rangesOf(layout: QueueLayout, nowMs: number) {
  const { claimed, deadLetters, state: base } = layout;
  // "0" is the byte after "/".
  const below = (prefix: string) => ({ from: prefix, to: `${prefix.slice(0, -1)}0` });
  return [
    { state: "running", base, ...below(claimed) },
    { state: "ready", base, ...layout.dueAt(nowMs) },
    { state: "ready", base: layout.ready.from.slice(0, -1), ...layout.ready },
    { state: "delayed", base, ...layout.notDueAt(nowMs) },
    { state: "dead", base, ...below(deadLetters) },
  ] as const;
}

export async function listItems<T>(
  context: QueueContext,
  codec: Codec<T>,
  options: QueueListOptions,
): Promise<QueuePage<T>> {
  const call = checkCallOptions(options, ["state", "match", "limit", "after"]);
  const { state, match = "", limit = 100, after = firstCursor } = options;
  checkChoice(state, entryStates, "state");
  checkType(match, "string", "match");
  checkPositiveInteger(limit, "limit");
  if (typeof after !== "string" || !/^[0-4]\./.test(after))
    throw new InvalidArgumentError(`invalid after: expected the cursor of a previous page, got ${inspect(after)}`);
  return waitForCluster(context.client, `queue ${context.name}`, call, async (deadline) => {
    const { items, next } = await readPage(context, { state, match, limit, after }, deadline);
    return { items: await decodeAll(items, codec, deadline), next };
  });
}

/** Reads the first `limit` items of a state, in as many pages as that takes. */
export async function readAll<T>(
  context: QueueContext,
  codec: Codec<T>,
  state: QueueEntry["state"],
  limit: number,
  deadline: WaitDeadline,
): Promise<readonly QueueEntry<T>[]> {
  const all: StoredEntry[] = [];
  for (let after: string | undefined = firstCursor; after !== undefined && all.length < limit;) {
    const { items, next } = await readPage(context, { state, match: "", limit: limit - all.length, after }, deadline);
    all.push(...items);
    after = next;
  }
  return decodeAll(all, codec, deadline);
}

interface PageQuery {
  readonly state: QueueEntry["state"] | undefined;
  readonly match: string;
  readonly limit: number;
  readonly after: string;
}

async function readPage(
  context: QueueContext,
  { state, match, limit, after }: PageQuery,
  deadline: WaitDeadline,
): Promise<{ readonly items: readonly StoredEntry[]; readonly next: string | undefined }> {
  const { client } = context;
  const layout = await context.layout.get("read", deadline);
  const nowMs = client.clock.wallMs();
  const items: StoredEntry[] = [];
  const scanned = { keys: 0, bytes: 0 };
  const firstRange = Number(after[0]);
  let next = after;
  let batchSize = itemsPerRead;
  for (const [index, range] of rangesOf(layout, nowMs).entries()) {
    if (index < firstRange || (state !== undefined && range.state !== state)) continue;
    const start = `${range.base}${after.slice(2)}\0`;
    let from = index === firstRange && start > range.from ? start : range.from;
    for (let count = match === "" ? Math.min(limit + 1, maxKeysPerRead) : maxKeysPerRead; from < range.to;) {
      const keys = await retryRead(deadline, (signal) =>
        client.kv.keys({ from, to: range.to }, { limit: count, signal }),
      );
      for (let at = 0; at < keys.length; at += batchSize) {
        const { page: entries, limit: fitting } = await readFittingPage(batchSize, (size) =>
          readEntries(context, layout, keys.slice(at, at + size), nowMs, deadline),
        );
        batchSize = fitting;
        for (const { key } of keys.slice(at, at + batchSize)) {
          const entry = entries.get(key);
          const isListed = entry !== undefined && contains(entry, match);
          if (isListed && items.length === limit) return { items, next };
          if (scanned.keys >= maxScan.keys || scanned.bytes >= maxScan.bytes) return { items, next };
          if (isListed) items.push(entry);
          scanned.keys += 1;
          scanned.bytes += entry?.value.length ?? 0;
          next = `${index}.${key.slice(range.base.length)}`;
        }
      }
      from = keys.length < count ? range.to : `${keys.at(-1)!.key}\0`;
      // The page is not full, so the range has unrelated keys.
      count = maxKeysPerRead;
    }
  }
  return { items, next: undefined };
}

const contains = ({ id, reason = "", value }: StoredEntry, text: string): boolean =>
  id.includes(text) ||
  reason.includes(text) ||
  Buffer.from(value.buffer, value.byteOffset, value.length).includes(text);

export function getItem<T>(
  context: QueueContext,
  codec: Codec<T>,
  id: string,
  options: CallOptions,
): Promise<QueueEntry<T> | undefined> {
  const { client, name } = context;
  return waitForCluster(client, `queue ${name}`, options, async (deadline) => {
    const layout = await context.layout.get("read", deadline);
    const query = { id, states: ["ready", "delayed", "claimed", "deadLetter"] } as const;
    for (;;) {
      const found = await retryRead(deadline, (signal) => findItem(client, layout, query, signal));
      if (found === undefined) return undefined;
      const [entry] = (await readEntries(context, layout, [found.info], client.clock.wallMs(), deadline)).values();
      // Otherwise the item has moved since it was found, or its key only has the form of an item.
      if (entry !== undefined) return (await decodeAll([entry], codec, deadline))[0];
      const [same] = (await readTxn(client, deadline, [op.keys(found.info.key)])).responses[0];
      if (same?.modRevision === found.info.modRevision) return undefined;
    }
  });
}

/** Returns the items by key. Leaves out unrelated keys, and items that have moved since their key was read. */
async function readEntries(
  { client }: QueueContext,
  layout: QueueLayout,
  keys: readonly KeyInfo[],
  nowMs: number,
  deadline: WaitDeadline,
): Promise<ReadonlyMap<string, StoredEntry>> {
  const found = keys.flatMap((info) => {
    const record = layout.recordOf(info);
    return record === undefined ? [] : [{ info, record }];
  });
  if (found.length === 0) return new Map();
  const gets = found.flatMap(({ info, record }) =>
    [info.key, layout.reasonKey(record), layout.claims + recordText(record)].map((key) =>
      op.get(key, { codec: bytesCodec }),
    ),
  );
  const { responses } = await readTxn(client, deadline, gets);
  return new Map(
    found.flatMap(({ info, record }, index) => {
      const [kv, ...texts] = responses.slice(3 * index, 3 * index + 3);
      if (kv?.modRevision !== info.modRevision || kv.leaseId !== 0n) return [];
      const [reason, claim] = texts.map((text) => text && lenientText.decode(text.value));
      return [[info.key, toEntry(layout, { kv, record, reason, claim }, nowMs)]];
    }),
  );
}

interface EntryParts {
  readonly kv: KeyValue<Uint8Array>;
  readonly record: ItemRecord;
  readonly reason: string | undefined;
  readonly claim: string | undefined;
}

function toEntry(layout: QueueLayout, { kv, record, reason, claim }: EntryParts, nowMs: number): StoredEntry {
  const { key, value, modRevision: revision } = kv;
  const stored = layout.stateOf(key);
  const dueMs = stored === "delayed" ? layout.dueMsOf(key) : dueImmediately;
  const failedMs = stored === "deadLetter" ? layout.failedMsOf(key) : undefined;
  const holder = claim === undefined ? undefined : parseHolder(claim);
  return {
    id: record.id,
    state: stored === "claimed" ? "running" : stored === "deadLetter" ? "dead" : dueMs > nowMs ? "delayed" : "ready",
    value,
    priority: record.priority,
    failures: record.failures,
    reason,
    dueAt: dueMs > dueImmediately ? new Date(dueMs) : undefined,
    startedAt: holder?.requestedAt,
    failedAt: failedMs === undefined ? undefined : new Date(failedMs),
    worker: holder && { host: holder.host, pid: holder.pid, service: holder.service },
    key,
    revision,
  };
}

function decodeAll<T>(entries: readonly StoredEntry[], codec: Codec<T>, deadline: WaitDeadline) {
  deadline.onError(new Error("the codec has not finished decoding an item"));
  const decode = async (entry: StoredEntry): Promise<QueueEntry<T>> => {
    try {
      return { ...entry, value: await codec.decode(entry.value) };
    } catch {
      // Such an item must be visible too. Once it is a dead letter, `reason` has the details.
      return { ...entry, value: undefined };
    }
  };
  return raceAbort(Promise.all(entries.map(decode)), deadline.signal);
}
