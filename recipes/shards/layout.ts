// The keys of a set of shards. They are under `<name>//shards/`, so one watch follows them without also receiving the
// application's data or nested names under `<name>/`.
//
// - `count`: the fixed number of shards, or `ids`. Every removal of an ID rewrites it.
// - `ids/<id>`: a shard that was added.
// - `members/<member>`, leased: a process that accepts shards.
// - `owners/<id>`, leased: the right to run one task. Its mod revision is the token.

import { parseFields } from "../../lib/text/json-fields.ts";
import { RangeMirror } from "../../sdk/for-recipes.ts";
import { type Compare, compare, InvalidArgumentError, type KeyValue, type WatchBatch } from "../../sdk/index.ts";
import { checkType } from "../../sdk/internal/options.ts";
import { shardsPrefix } from "../internal/required-keys.ts";

/** Every member receives every move, and plans in time proportional to the number of shards. */
export const maxShards = 10_000;
const maxIdLength = 256;
/** Below the default limit of 128 operations per transaction. */
export const maxWritesPerTxn = 64;
/** The value of the count key if the shards are added and removed by ID. */
export const namedCount = "ids";

export const countKey = (name: string): string => `${shardsPrefix(name)}count`;
export const shardKey = (name: string, kind: "ids" | "members" | "owners", id: string): string =>
  `${shardsPrefix(name)}${kind}/${id}`;

/** While tasks run, only their members may store a deleted count again. Two counts would give one key two owners. */
export const hasNoOwners = (name: string): Compare => compare({ prefix: shardKey(name, "owners", "") }).missing();

/** Invalid UTF-8 is read as U+FFFD, so an ID with that character may not be that of its key. */
const isValidId = (id: string): boolean => id !== "" && id.length <= maxIdLength && !id.includes("\ufffd");

export function checkId(id: string): void {
  checkType(id, "string", "shard ID");
  if (isValidId(id)) return;
  throw new InvalidArgumentError(`invalid shard ID: expected 1 to ${maxIdLength} characters, without U+FFFD`);
}

/** A key, with the fields of its JSON value that the recipe adds to those of a lock holder. */
export interface Entry extends Pick<KeyValue, "value" | "leaseId" | "createRevision" | "modRevision"> {
  readonly member: string | undefined;
  readonly address: string | undefined;
  /** Of a member: its place in the order for the remainder. */
  readonly rank: string;
  /** Of an owner: how many tasks have failed in a row. */
  readonly failures: number;
  /** Of a member: the shards whose tasks ignore their signals. */
  readonly stuck: readonly string[];
  /** Of a member: whether it is about to move running tasks. */
  readonly isSending: boolean;
  /** Of a member: whether it takes no share, because it stands aside or tasks of a lost session still run there. */
  readonly isBlocked: boolean;
  /** Of a member: whether its tasks keep failing and none is healthy, so that no other member stands aside for it. */
  readonly isFailing: boolean;
  /** Of a member: how long it has lasted at least; see probation.ts. `undefined` if its SDK does not say. */
  readonly uptimeSeconds: number | undefined;
  /** Of a member: the uptime that it demands of all, because it has seen early crashes. */
  readonly minUptimeSeconds: number;
  /** Of a member: whether it is about to delete its key, which is then no crash. */
  readonly isLeaving: boolean;
}

/** Any value is accepted: an owner key blocks its shard, regardless of which client wrote it. */
export function toEntry({ value, leaseId, createRevision, modRevision }: KeyValue): Entry {
  const { member, address, rank, failures, stuck, isSending, isBlocked, isFailing, ...fields } = parseFields(value);
  const { uptimeSeconds, minUptimeSeconds, isLeaving } = fields;
  return {
    value,
    leaseId,
    createRevision,
    modRevision,
    member: typeof member === "string" ? member : undefined,
    address: typeof address === "string" ? address : undefined,
    rank: typeof rank === "string" ? rank : "",
    failures: typeof failures === "number" ? failures : 0,
    stuck: Array.isArray(stuck) ? stuck.map(String) : [],
    isSending: isSending === true,
    isBlocked: isBlocked === true,
    isFailing: isFailing === true,
    uptimeSeconds: typeof uptimeSeconds === "number" ? uptimeSeconds : undefined,
    minUptimeSeconds: typeof minUptimeSeconds === "number" ? minUptimeSeconds : 0,
    isLeaving: isLeaving === true,
  };
}

/** A member that has lasted this long is trusted, and its end says nothing about its successor. */
export const provenUptimeSeconds = 120;

/** Whether the other members take the deletion of this key for an early crash. */
export const endsEarly = ({ uptimeSeconds, isLeaving }: Entry): boolean =>
  !isLeaving && uptimeSeconds !== undefined && uptimeSeconds < provenUptimeSeconds;

/** The keys of one name at one revision. */
export class ShardState {
  /** The existing shards. */
  ids: ReadonlySet<string> = new Set();
  readonly members = new Map<string, Entry>();
  readonly owners = new Map<string, Entry>();
  /** `0n` until the first batch. */
  revision = 0n;
  /** How many young members this view has seen end without leaving. */
  earlyCrashes = 0;
  readonly #name: string;
  readonly #added = new Set<string>();
  readonly #mirror = new RangeMirror(toEntry);

  constructor(name: string) {
    this.#name = name;
  }

  /** The value of the count key. */
  get count(): string | undefined {
    return this.#mirror.entries.get(countKey(this.#name))?.value;
  }

  apply(batch: WatchBatch<string>): void {
    const previousCount = this.count;
    for (const { key, before, after } of this.#mirror.apply(batch)) {
      const [, kind, id = ""] = /^(\w+)\/(.*)$/s.exec(key.slice(shardsPrefix(this.#name).length)) ?? [];
      if (!isValidId(id)) continue;
      if (kind === "ids") this.#added[after === undefined ? "delete" : "add"](id);
      if (kind === "members" && after === undefined && before !== undefined && endsEarly(before))
        this.earlyCrashes += 1;
      const entries = kind === "members" ? this.members : kind === "owners" ? this.owners : undefined;
      if (after === undefined) entries?.delete(id);
      else entries?.set(id, after);
    }
    this.revision = batch.revision;
    // The shards outlast a deletion of the count key, which the members write again.
    if (this.count === previousCount || this.count === undefined) return;
    const length = Math.min(Number(this.count), maxShards);
    this.ids = this.count === namedCount ? this.#added : new Set(Array.from({ length }, (_, index) => String(index)));
  }
}
