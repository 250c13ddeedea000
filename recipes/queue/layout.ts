// Key layout of a queue. Ready items are ordered like those of the priority queue in etcd's Go recipes. All other keys
// are under a state prefix, which is `<name>//` in the `prefix` layout and `__<name>//` in the `go` layout.
//   <name>/<priority>/<number>[<tag>]        a ready item; the first key is delivered next
//   <state>queue                             marks the layout of the queue, see stored-layout.ts
//   <state>tail/<priority>                   the last sequence number; `__<name>/<priority>` in the `go` layout
//   <state>delayed/<due>/[<order>/]<record>  an item that becomes due at <due>, in Unix milliseconds
//   <state>claimed/<record>                  an item that is being processed
//   <state>claims/<record>                   its consumer, leased; if only this key is deleted, the item is redelivered
//   <state>claiming/pause                    who paused the queue, see pause.ts
//   <state>poison/[<time>/]<record>          a dead letter that failed at <time>
//   <state>reasons/<id>                      the reason for an item's last failure
//   <state>ids/<id>                          the key of the item with a custom ID; empty and leased once it is done
//   <state>writers/...                       idempotency keys, see values/idempotent-writer.ts
// A tag is `-<generated ID>` or `=<custom ID>`, and a record is `<priority>-<failures>[s][u<time>]<tag>`, where `s`
// marks a suspect and `u` an item that could not be decoded. The double slash separates the state from the keys of
// nested queue names.

import { createHash } from "node:crypto";
import { type Random, randomUuid } from "../../lib/random.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { bytesCodec, type Compare, compare, type KeyInfo, type KeyValue, type Op, op } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";

/**
 * Where a queue stores everything but its ready items.
 * - `prefix`: under `<name>/`, so a role on that prefix is enough. Go clients can add items but must not take any,
 *   because they take every key under the name for an item.
 * - `go`: under `__<name>/`, so Go clients can also take items. A role needs both prefixes.
 */
export type QueueKeyLayout = "prefix" | "go";

/** An item's metadata, encoded in its key. */
export interface ItemRecord {
  /** Stable across deliveries. */
  readonly id: string;
  /** Whether the producer chose the ID. Only such IDs are indexed. */
  readonly hasCustomId: boolean;
  /** Lower values are delivered first. */
  readonly priority: number;
  /** Number of failed deliveries. */
  readonly failures: number;
  /** Whether the item may have crashed its consumer and must not run beside another such item; see isolation.ts. */
  readonly isSuspect: boolean;
  /** When a consumer first failed to decode the item, in Unix milliseconds, unless one has decoded it since. */
  readonly undecodableSinceMs?: number | undefined;
}

export type ItemState = "ready" | "delayed" | "claimed" | "deadLetter";

/** Due time of items that keep their place at the head of the queue. It is in the past on every consumer's clock. */
export const dueImmediately = 0;

export const maxPriority = 99_999;
export const defaultPriority = 100;

const readyForm = /^(\d{5})\/(\d{16})(?:([-=])([^/]+))?$/;
const recordForm = /^(\d{5})-(\d+)(s?)(?:u(\d+))?([-=])(.+)$/;

const digits = (value: number | bigint, length: number): string => String(value).padStart(length, "0");

const lastOrders = sharedState(globalThis, "queue-orders", () => new WeakMap<Clock, number>());

/** Returns a string that sorts after all that this process got before. It keeps items with one due time in FIFO order. */
function nextOrder(clock: Clock): string {
  const order = Math.max((lastOrders.get(clock) ?? 0) + 1, Math.floor(clock.wallMs()) * 1000);
  lastOrders.set(clock, order);
  return order.toString(36).padStart(11, "0");
}

export function generateId(random: Random): string {
  const uuid = randomUuid(random);
  return `${uuid.slice(-12)}.${uuid.slice(0, 8)}`;
}

/** Matches the results of {@link generateId} and the IDs that are derived from untagged ready items. */
export const generatedIdForm = /^[0-9a-z]{1,13}\.[0-9a-f]{8}$/;

export class QueueLayout {
  readonly kind: QueueKeyLayout;
  /** The range of ready items, which both layouts share. It may also contain unrelated keys; see {@link isReady}. */
  readonly ready: { readonly from: string; readonly to: string };
  readonly state: string;
  readonly marker: string;
  /** Holds while {@link marker} exists. */
  readonly ifMarked: Compare;
  readonly delayed: string;
  readonly claimed: string;
  readonly claims: string;
  readonly pause: string;
  /** Common prefix of {@link claimed}, {@link claims} and {@link pause}, so that one watch sees their deletions. */
  readonly work: string;
  readonly deadLetters: string;
  readonly reasons: string;
  readonly writers: string;
  /** Prefix of the keys that {@link tailKey} returns. */
  readonly tails: string;
  readonly #name: string;
  readonly #clock: Clock;

  constructor(name: string, kind: QueueKeyLayout, clock: Clock) {
    this.#clock = clock;
    this.#name = name;
    this.kind = kind;
    // All keys that start with a digit.
    this.ready = { from: `${name}/0`, to: `${name}/:` };
    this.state = kind === "go" ? `__${name}//` : `${name}//`;
    this.marker = `${this.state}queue`;
    this.ifMarked = compare(this.marker).exists();
    this.delayed = `${this.state}delayed/`;
    this.work = `${this.state}claim`;
    this.claimed = `${this.work}ed/`;
    this.claims = `${this.work}s/`;
    this.pause = `${this.work}ing/pause`;
    this.deadLetters = `${this.state}poison/`;
    this.reasons = `${this.state}reasons/`;
    this.writers = `${this.state}writers`;
    this.tails = kind === "go" ? `__${name}/` : `${this.state}tail/`;
  }

  /** The lowest key of a ready item with this sequence number. */
  readyStart = (priority: number, number: bigint): string =>
    `${this.#name}/${digits(priority, 5)}/${digits(number, 16)}`;

  /** The range of the ready items of one priority, starting at a sequence number. */
  readyFrom = (priority: number, number: bigint): { readonly from: string; readonly to: string } => ({
    from: this.readyStart(priority, number),
    to: `${this.#name}/${digits(priority, 5)}/:`,
  });

  /**
   * Go's producers overwrite a ready item unless its tail key in the `go` layout was written with it. They never
   * generate a tag, so tagged items are safe in either layout.
   */
  readyKey = (number: bigint, record: ItemRecord): string =>
    this.readyStart(record.priority, number) + (this.kind === "go" && !record.hasCustomId ? "" : tagOf(record));

  /** The key that is written with every new ready item of a priority. */
  tailKey = (priority: number): string => this.tails + digits(priority, 5);

  /** The lowest key of a delayed item with this due time. */
  delayedStart = (dueMs: number): string => `${this.delayed}${digits(dueMs, 15)}/`;

  /** The range of the delayed items that are due at a time. */
  dueAt = (nowMs: number): { readonly from: string; readonly to: string } => ({
    from: this.delayed,
    to: this.delayedStart(Math.floor(nowMs) + 1),
  });

  /** The range of the other delayed items. "0" is the byte after "/". */
  notDueAt = (nowMs: number): { readonly from: string; readonly to: string } => ({
    from: this.dueAt(nowMs).to,
    to: `${this.delayed.slice(0, -1)}0`,
  });

  /** Returns a new key on every call. */
  delayedKey = (dueMs: number, record: ItemRecord): string =>
    `${this.delayedStart(dueMs)}${nextOrder(this.#clock)}/${recordText(record)}`;

  deadLetterKey = (record: ItemRecord): string => {
    const text = recordText({ ...record, isSuspect: false, undecodableSinceMs: undefined });
    return `${this.deadLetters}${digits(Math.floor(this.#clock.wallMs()), 15)}/${text}`;
  };

  /** Returns when a dead letter failed, in Unix milliseconds, if its key has that time. */
  failedMsOf = (key: string): number | undefined => {
    const [time] = /^\d{15}(?=\/)/.exec(key.slice(this.deadLetters.length)) ?? [];
    return time === undefined ? undefined : Number(time);
  };

  reasonKey = (record: ItemRecord): string => this.reasons + (record.hasCustomId ? tagOf(record) : record.id);

  idKey = (id: string): string => `${this.state}ids/${encodeURIComponent(id)}`;

  /** Returns the operations that write an item to `key` and keep the ID index up to date. */
  store = (key: string, record: ItemRecord, value: Uint8Array): readonly Op<unknown>[] => [
    op.put(key, value, { codec: bytesCodec }),
    ...(record.hasCustomId ? [op.put(this.idKey(record.id), key)] : []),
  ];

  /** Returns the operations that delete the keys which accompany an item. */
  forget = (record: ItemRecord): readonly Op<unknown>[] => [
    op.delete(this.reasonKey(record)),
    ...(record.hasCustomId ? [op.delete(this.idKey(record.id))] : []),
  ];

  /** Returns whether a key is a ready item of this queue, rather than part of a nested queue or unrelated data. */
  isReady = ({ key, leaseId }: KeyValue<unknown>): boolean => leaseId === 0n && this.hasReadyForm(key);

  hasReadyForm = (key: string): boolean => this.#matchReady(key) !== null;

  /** Returns the next key after `key` that could be an item, skipping whole unrelated prefixes. */
  afterReady = (key: string): string => {
    const [priority = "", number = "", ...more] = key.slice(this.#name.length + 1).split("/");
    const prefix = /^\d{5}$/.test(priority) ? (more.length > 0 ? `${priority}/${number}` : "") : number && priority;
    // "0" is the byte after "/".
    return prefix === "" ? `${key}\0` : `${this.#name}/${prefix}0`;
  };

  /** Returns the sequence number of a ready item within its priority. */
  numberOf = (key: string): bigint => BigInt(this.#matchReady(key)?.[2] ?? 0);

  /** Returns the due time of a delayed item, in Unix milliseconds. */
  dueMsOf = (key: string): number => Number(key.slice(this.delayed.length, key.indexOf("/", this.delayed.length)));

  /** Returns the state of the item that is stored at `key`. */
  stateOf(key: string): ItemState {
    if (key.startsWith(this.delayed)) return "delayed";
    if (key.startsWith(this.claimed)) return "claimed";
    return key.startsWith(this.deadLetters) ? "deadLetter" : "ready";
  }

  /** Returns the record of an item in any state, or `undefined` for an unrelated key. */
  recordOf({ key, createRevision }: Pick<KeyInfo, "key" | "createRevision">): ItemRecord | undefined {
    if (key.startsWith(this.state)) return parseRecord(key.slice(key.lastIndexOf("/") + 1));
    const [, priority, , sign = "-", id] = this.#matchReady(key) ?? [];
    if (priority === undefined) return undefined;
    // Untagged keys are reused once a priority is empty, so their ID also includes the create revision.
    const tag = parseTag(
      sign,
      id ?? `${createRevision.toString(36)}.${createHash("sha1").update(key).digest("hex").slice(0, 8)}`,
    );
    return tag && { ...tag, priority: Number(priority), failures: 0, isSuspect: false };
  }

  #matchReady(key: string): RegExpExecArray | null {
    return readyForm.exec(key.slice(this.#name.length + 1));
  }
}

const tagOf = ({ id, hasCustomId }: ItemRecord): string => (hasCustomId ? `=${encodeURIComponent(id)}` : `-${id}`);

export function recordText(record: ItemRecord): string {
  const suspect = record.isSuspect ? "s" : "";
  const undecodable = record.undecodableSinceMs === undefined ? "" : `u${record.undecodableSinceMs}`;
  return `${digits(record.priority, 5)}-${record.failures}${suspect}${undecodable}${tagOf(record)}`;
}

function parseRecord(text: string): ItemRecord | undefined {
  const [, priority, failures, suspect, undecodable, sign, id] = recordForm.exec(text) ?? [];
  const tag = id === undefined ? undefined : parseTag(sign!, id);
  if (tag === undefined) return undefined;
  return {
    ...tag,
    priority: Number(priority),
    failures: Number(failures),
    isSuspect: suspect === "s",
    undecodableSinceMs: undecodable === undefined ? undefined : Number(undecodable),
  };
}

function parseTag(sign: string, text: string): Pick<ItemRecord, "id" | "hasCustomId"> | undefined {
  if (sign === "-") return { id: text, hasCustomId: false };
  try {
    return { id: decodeURIComponent(text), hasCustomId: true };
  } catch {
    // A malformed escape sequence: the key was not written by a queue.
    return undefined;
  }
}
