// Where a queue keeps its items. Those that are ready lie as Go's priority queue has them, so its clients may add and take;
// everything else lies where those clients do not look.
//   <name>/<priority>/<number>        an item that is ready; the first key is the next one
//   __<name>/<priority>               written with each of them, so that two never take the same number
//   __<name>//delayed/<due>/<record>  an item that is not due yet: milliseconds since 1970
//   __<name>//claimed/<record>        an item that somebody works at
//   __<name>//claims/<record>         who that is, leased: when it goes alone, the item is given to somebody else
//   __<name>//poison/<record>         an item that failed too often
//   __<name>//reasons/<id>            what an item failed of last
//   __<name>//writers/...             see values/idempotent-writer.ts
// A record is `<priority>-<failures>-<id>`. The two slashes keep apart what belongs to a queue whose name goes on after this one's.
import { createHash } from "node:crypto";
import type { KeyInfo, KeyRange, KeyValue } from "../../sdk/index.ts";

/** What is known of an item beside its value. */
export interface ItemRecord {
  /** Stays the same over all deliveries. */
  readonly id: string;
  /** Lower comes first. */
  readonly priority: number;
  /** How often it was given to somebody and did not get done. */
  readonly failures: number;
}

/** Due, whatever the clock says of whoever looks: for items that are given back. */
export const dueAtOnce = 0;

export const priorityMax = 99_999;
export const priorityDefault = 100;

const readyForm = /^\d{5}\/\d{16}$/;

const digits = (value: number | bigint, length: number): string => String(value).padStart(length, "0");

export class QueueLayout {
  /** Where ready items lie, and perhaps what belongs to others: see {@link isReady}. */
  readonly ready: KeyRange;
  readonly delayed: string;
  readonly claimed: string;
  readonly claims: string;
  /** Covers {@link claimed} and {@link claims}. */
  readonly work: string;
  readonly poison: string;
  readonly writers: string;
  readonly #name: string;
  readonly #reasons: string;

  constructor(name: string) {
    this.#name = name;
    // Everything that begins with a digit.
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

  /** Written with every new item of a priority. */
  guardOf = (priority: number): string => `__${this.#name}/${digits(priority, 5)}`;

  delayedKey = (dueMs: number, item: ItemRecord): string => `${this.delayed}${digits(dueMs, 15)}/${recordText(item)}`;

  reasonKey = (id: string): string => this.#reasons + id;

  /** Whether a key is an item of this queue, and not of one whose name goes on after its own, or something else altogether. */
  isReady = ({ key, leaseId }: KeyValue<unknown>): boolean => leaseId === 0n && this.hasReadyForm(key);

  hasReadyForm = (key: string): boolean => readyForm.test(key.slice(this.#name.length + 1));

  /** Where items may lie after a key: whatever others have below that is passed over in one go. */
  afterReady = (key: string): string => {
    const [priority = "", number = "", ...more] = key.slice(this.#name.length + 1).split("/");
    const folder = /^\d{5}$/.test(priority) ? (more.length > 0 ? `${priority}/${number}` : "") : number && priority;
    // "0" comes right after "/".
    return folder === "" ? `${key}\0` : `${this.#name}/${folder}0`;
  };

  /** The number of a ready item among those of its priority. */
  numberOf = (key: string): bigint => {
    const text = /\/(\d+)$/.exec(key)?.[1];
    return text === undefined ? 0n : BigInt(text);
  };

  /** When a delayed item is due. */
  dueMsOf = (key: string): number => Number(key.slice(this.delayed.length, key.indexOf("/", this.delayed.length)));

  /** The record at the end of a key below {@link delayed}, {@link claimed} or {@link poison}. */
  recordOf = (key: string): ItemRecord | undefined => parseRecord(key.slice(key.lastIndexOf("/") + 1));

  /** The record of a ready item, which has none yet. */
  recordOfReady = ({ key, createRevision }: KeyInfo): ItemRecord => {
    const priority = Number(key.slice(this.#name.length + 1).slice(0, 5));
    // Keys are used again when a priority has run empty, so the key alone does not tell one item from another.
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
