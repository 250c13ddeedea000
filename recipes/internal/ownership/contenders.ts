// The keys of a lock or an election, the way etcd's clients lay them out: `<name>/<lease id in hex>`, one per contender,
// and whoever's key was created first owns the name. This file knows the layout and nothing of how to wait.
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { type Client, type Codec, formatLeaseId, type KeyValue } from "../../../sdk/index.ts";
import { RecipeError } from "../../errors.ts";
import type { KeyWithLease, Place } from "./waiter-spec.ts";

/** The prefix that holds the contenders for a name. */
export const queuePrefix = (name: string): string => `${name}/`;

/** The key of a contender. */
export const contenderKey = (name: string, leaseId: bigint): string => queuePrefix(name) + formatLeaseId(leaseId);

/**
 * Whether a key below the prefix belongs to a contender for this very name: it carries the lease that it is named after, in
 * decimal digits where it is a candidate of npm's `etcd3`.
 * Keys of longer names (`orders/42/694d…` below `orders`) and data (`orders/42`, `orders/cafe`) lie below the same prefix
 * and are none of its business.
 *
 * Go's client and etcdctl do not look: they wait for every older key there. Behind a longer name that costs them time;
 * behind data they wait for ever.
 */
export function isContender(name: string, { key, leaseId, version }: KeyWithLease): boolean {
  const prefix = queuePrefix(name);
  if (leaseId !== 0n && (key === contenderKey(name, leaseId) || key === prefix + leaseId)) return true;
  // A put by another client can detach or replace the lease while the holder still passes its ownership check.
  return version > 1n && key.startsWith(prefix) && generatedLeaseId.test(key.slice(prefix.length));
}

const generatedLeaseId = /^[0-9a-f]{14,16}$/;
const uniqueSuffix = /[/-][0-9a-f]{1,16}-[0-9a-f]{16}$/;

/** Whether a key has a lease, or ends in a {@link uniquePart} and may have lost its lease by being overwritten. */
export const isSessionKey = ({ key, leaseId, version }: KeyWithLease): boolean =>
  leaseId !== 0n || (version > 1n && uniqueSuffix.test(key));

/** The place of a contender for a name that one may own at a time. */
export const placeOf = (name: string, leaseId: bigint): Place => ({
  name,
  key: contenderKey(name, leaseId),
  rivals: { prefix: queuePrefix(name) },
  isRival: (info) => isContender(name, info),
  capacity: 1,
});

/** The end of a key that no other acquisition has, under the same lease or another. */
export const uniquePart = (leaseId: bigint): string => `${formatLeaseId(leaseId)}-${randomBytes(8).toString("hex")}`;

/** A name must lead to keys of its own. */
export function checkedName(name: string): string {
  if (name === "") throw new RecipeError("CONFLICT", "name: expected at least one character, found none");
  return name;
}

/** Who holds a lock or waits for it, as far as it said so. */
export interface HolderInfo {
  readonly host: string;
  readonly pid: number;
  /** When it began to wait, by its own clock. For people to read; nothing is decided by it. */
  readonly since: string;
  readonly label?: string;
}

/** The value of a lock's key. Other clients store nothing there and ignore what others store. */
export const describeHolder = (label: string | undefined): string =>
  JSON.stringify({
    host: hostname(),
    pid: process.pid,
    since: new Date().toISOString(),
    ...(label === undefined ? {} : { label }),
  } satisfies HolderInfo);

/** What a lock's key says about its holder; `undefined` where it says nothing that we understand. */
export function parseHolder(value: string): HolderInfo | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(value);
  } catch {
    // Another client's lock: etcdctl and Go store an empty value.
    return undefined;
  }
  if (typeof parsed !== "object" || parsed === null) return undefined;
  const { host, pid, since, label } = parsed as { readonly [field: string]: unknown };
  if (typeof host !== "string" || typeof pid !== "number" || typeof since !== "string") return undefined;
  return { host, pid, since, ...(typeof label === "string" ? { label } : {}) };
}

/** One key of a queue. */
export interface Contender {
  readonly key: string;
  readonly leaseId: bigint;
  /** The key's create revision: the place in the queue, and the fencing token once it is first. */
  readonly token: bigint;
  readonly value: string;
}

export const toContender = (kv: KeyValue): Contender => ({
  key: kv.key,
  leaseId: kv.leaseId,
  token: kv.createRevision,
  value: kv.value,
});

const decoder = new TextDecoder();

/** Text, with U+FFFD where it is none: other clients may store anything, and one odd value must not hide the queue. */
export const lenientText: Codec<string> = {
  name: "text",
  encode: (value) => new TextEncoder().encode(value),
  decode: (stored) => decoder.decode(stored),
};

/** The contenders for a name, the owner first, as of one revision. */
export async function listContenders(
  client: Client,
  name: string,
  options: { readonly signal?: AbortSignal | undefined },
): Promise<{ readonly revision: bigint; readonly contenders: readonly Contender[] }> {
  const { revision, items } = await listQueue(client, queuePrefix(name), options);
  return { revision, contenders: items.filter((item) => isContender(name, item)).map(toContender) };
}

const listQueue = (client: Client, prefix: string, { signal }: { readonly signal?: AbortSignal | undefined }) =>
  client.kv.list({ prefix }, { codec: lenientText, sort: { by: "createRevision" }, signal });

/** Everything below a prefix, first created first, as of one revision: the key, and what it says of who stands there. */
export async function listKeys(
  client: Client,
  prefix: string,
  options: { readonly signal?: AbortSignal | undefined },
): Promise<{
  readonly revision: bigint;
  readonly keys: readonly { readonly info: KeyWithLease; readonly contender: LockContender }[];
}> {
  const { revision, items } = await listQueue(client, prefix, options);
  return { revision, keys: items.map((item) => ({ info: item, contender: toLockContender(toContender(item)) })) };
}

/** Who is in the queue for a lock. */
export interface LockContender {
  readonly key: string;
  readonly leaseId: bigint;
  /** Place in the queue; of the holder: the fencing token. */
  readonly token: bigint;
  /** What it says about itself; `undefined` for other clients, which say nothing. */
  readonly info: HolderInfo | undefined;
}

export const toLockContender = ({ value, ...rest }: Contender): LockContender => ({
  ...rest,
  info: parseHolder(value),
});
