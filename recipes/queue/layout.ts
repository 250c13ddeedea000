// Key layout of a queue. Ready items use the layout of the priority queue in etcd's Go recipes, so Go clients can
// enqueue and dequeue. All other keys are outside the range that those clients read.
//   <name>/<priority>/<number>        a ready item; the first key is delivered next
//   __<name>/<priority>               written with each ready item, so that sequence numbers are unique
//   __<name>//delayed/<due>/<record>  an item that becomes due at <due>, in Unix milliseconds
//   __<name>//claimed/<record>        an item that is being processed
//   __<name>//claims/<record>         its consumer, leased; if only this key is deleted, the item is redelivered
//   __<name>//poison/<record>         a dead letter
//   __<name>//reasons/<id>            the reason for an item's last failure
//   __<name>//writers/...             idempotency keys, see values/idempotent-writer.ts
// A record is `<priority>-<failures>-<id>`. The double slash separates these keys from those of nested queue names.
import { createHash } from "node:crypto";
import type { KeyInfo, KeyRange, KeyValue } from "../../sdk/index.ts";

/** An item's metadata, encoded in its key. */
export interface ItemRecord {
  /** Stable across deliveries. */
  readonly id: string;
  /** Lower values are delivered first. */
  readonly priority: number;
  /** Number of failed deliveries. */
  readonly failures: number;
}

/** Due time of requeued items, which is in the past on every consumer's clock. */
export const dueAtOnce = 0;

export const maxPriority = 99_999;
export const priorityDefault = 100;

const readyForm = /^\d{5}\/\d{16}$/;

const digits = (value: number | bigint, length: number): string => String(value).padStart(length, "0");

export class QueueLayout {
  /** The range of ready items. It may also contain unrelated keys; see {@link isReady}. */
  readonly ready: KeyRange;
  readonly delayed: string;
  readonly claimed: string;
  readonly claims: string;
  /** Common prefix of {@link claimed} and {@link claims}. */
  readonly work: string;
  readonly poison: string;
  readonly writers: string;
  readonly #name: string;
  readonly #reasons: string;

  constructor(name: string) {
    this.#name = name;
    // All keys that start with a digit.
    this.ready = { from: `${name}/0`, to: `${name}/:` };
    const hidden = `__${name}//`;
    this.delayed = `${hidden}delayed/`;
    this.work = `${hidden}claim`;
    this.claimed = `${this.work}ed/`;
    this.claims = `${this.work}s/`;
    this.poison = `${hidden}poison/`;
    this.writers = `${hidden}writers`;
    this.#reasons = `${hidden}reasons/`;
  }

  /** Prefix of the ready items of one priority. */
  readyOf = (priority: number): string => `${this.#name}/${digits(priority, 5)}/`;

  readyKey = (priority: number, number: bigint): string => this.readyOf(priority) + digits(number, 16);

  /** The key that is written with every new item of a priority. */
  guardOf = (priority: number): string => `__${this.#name}/${digits(priority, 5)}`;

  delayedKey = (dueMs: number, item: ItemRecord): string => `${this.delayed}${digits(dueMs, 15)}/${recordText(item)}`;

  reasonKey = (id: string): string => this.#reasons + id;

  /** Returns whether a key is a ready item of this queue, rather than part of a nested queue or unrelated data. */
  isReady = ({ key, leaseId }: KeyValue<unknown>): boolean => leaseId === 0n && this.hasReadyForm(key);

  hasReadyForm = (key: string): boolean => readyForm.test(key.slice(this.#name.length + 1));

  /** Returns the next key after `key` that could be an item, skipping whole unrelated prefixes. */
  afterReady = (key: string): string => {
    const [priority = "", number = "", ...more] = key.slice(this.#name.length + 1).split("/");
    const folder = /^\d{5}$/.test(priority) ? (more.length > 0 ? `${priority}/${number}` : "") : number && priority;
    // "0" is the byte after "/".
    return folder === "" ? `${key}\0` : `${this.#name}/${folder}0`;
  };

  /** Returns the sequence number of a ready item within its priority. */
  numberOf = (key: string): bigint => {
    const text = /\/(\d+)$/.exec(key)?.[1];
    return text === undefined ? 0n : BigInt(text);
  };

  /** Returns the due time of a delayed item, in Unix milliseconds. */
  dueMsOf = (key: string): number => Number(key.slice(this.delayed.length, key.indexOf("/", this.delayed.length)));

  /** Parses the record at the end of a key under {@link delayed}, {@link claimed} or {@link deadLetters}. */
  recordOf = (key: string): ItemRecord | undefined => parseRecord(key.slice(key.lastIndexOf("/") + 1));

  /** Derives the record of a ready item, whose key does not contain one. */
  recordOfReady = ({ key, createRevision }: KeyInfo): ItemRecord => {
    const priority = Number(key.slice(this.#name.length + 1).slice(0, 5));
    // Keys are reused once a priority is empty, so the ID also includes the create revision.
    const name = createHash("sha1").update(key).digest("hex").slice(0, 8);
    const id = `${createRevision.toString(36)}.${name}`;
    return { id, failures: 0, priority };
  };
}

export const recordText = ({ priority, failures, id }: ItemRecord): string =>
  `${digits(priority, 5)}-${failures}-${id}`;

function parseRecord(text: string): ItemRecord | undefined {
  const match = /^(\d{5})-(\d+)-(.+)$/.exec(text);
  return match === null ? undefined : { priority: Number(match[1]), failures: Number(match[2]), id: match[3]! };
}
