// Key layout of locks and elections, as in etcd's clients: one key `<name>/<lease ID in hex>` per contender. The key
// with the lowest create revision is the owner.

import { hostname } from "node:os";
import { parseFields } from "../../lib/text/json-fields.ts";
import { formatLeaseId } from "../../sdk/for-recipes.ts";
import type { Client, Codec, KeyValue } from "../../sdk/index.ts";
import { InvalidArgumentError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { checkType } from "../../sdk/internal/options.ts";
import type { KeyWithLease } from "./waiter-spec.ts";

export const queuePrefix = (name: string): string => `${name}/`;

/** The prefix of the records of a schedule or singleton. */
export const jobPrefix = (name: string): string => `${name}//job/`;

export const contenderKey = (name: string, leaseId: bigint): string => queuePrefix(name) + formatLeaseId(leaseId);

/**
 * Returns whether a key under the prefix is a contender for exactly this name: it is attached to the lease that it is
 * named after, in hex or, for candidates of npm's `etcd3`, in decimal. Keys of nested names (`orders/42/694d…` under
 * `orders`) and plain data (`orders/42`, `orders/cafe`) share the prefix and are ignored.
 *
 * Go's client and etcdctl do not make this distinction and wait for every older key under the prefix. A nested lock
 * delays them, and data blocks them forever.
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

/** Returns whether a key under `prefix` is directly under it. A deeper key belongs to a nested name. */
export const isChildKey = (prefix: string, key: string): boolean => !key.includes("/", prefix.length);

/** Returns a key suffix that is unique to one acquisition. */
export const uniquePart = (client: Client, leaseId: bigint): string =>
  `${formatLeaseId(leaseId)}-${client.random.bytes(8).toString("hex")}`;

/** Rejects the empty name, whose keys would not have a prefix of their own. */
export function checkedName(name: string): string {
  checkType(name, "string", "name");
  if (name === "") throw new InvalidArgumentError("invalid name: expected a non-empty string");
  return name;
}

export type HolderInfo = NonNullable<LockContender["info"]>;

/** Returns the value of a lock key. Other clients store an empty value and ignore this one. `details` are further fields. */
export function describeHolder(client: Client, label: string | undefined, details?: object): string {
  // Formatting the time is slow, so the acquisitions of one millisecond share it. Reading the host name is slower still.
  const cached = sharedState(client, "holder", () => ({ host: hostname(), wallMs: Number.NaN, fields: {}, value: "" }));
  const wallMs = client.clock.wallMs();
  if (cached.wallMs !== wallMs) {
    cached.wallMs = wallMs;
    const since = new Date(wallMs).toISOString();
    cached.fields = { host: cached.host, pid: process.pid, since, service: client.serviceName };
    cached.value = JSON.stringify(cached.fields);
  }
  if (label === undefined && details === undefined) return cached.value;
  return JSON.stringify(Object.assign({}, cached.fields, { label }, details));
}

/**
 * Parses the value of a lock key. Returns `undefined` if it is not a {@link HolderInfo}, as with other clients' locks.
 */
export function parseHolder(value: string): HolderInfo | undefined {
  // Another client's lock has no such fields: etcdctl and Go store an empty value.
  const { host, pid, since, label, service } = parseFields(value);
  if (typeof host !== "string" || typeof pid !== "number" || typeof since !== "string") return undefined;
  const requestedAt = new Date(since);
  if (Number.isNaN(requestedAt.getTime())) return undefined;
  return {
    host,
    pid,
    requestedAt,
    ...(typeof label === "string" ? { label } : {}),
    ...(typeof service === "string" ? { service } : {}),
  };
}

/** Returns the kind of job that a candidate's value belongs to. Without its field, the value is that of a mutex. */
export function jobOf(value: string): "singleton" | "schedule" | undefined {
  if (parseHolder(value) === undefined) return undefined;
  const { singleton, schedule } = parseFields(value);
  return schedule !== undefined ? "schedule" : singleton === true ? "singleton" : undefined;
}

/** A key in a wait queue. */
export interface Contender {
  readonly key: string;
  readonly leaseId: bigint;
  /** The key's create revision: its position in the queue, and the fencing token once it is the owner. */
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

/** Decodes invalid UTF-8 as U+FFFD, so that one binary value from another client does not make a whole read fail. */
export const lenientText = {
  name: "text",
  encode: (value: string): Uint8Array => new TextEncoder().encode(value),
  decode: (stored: Uint8Array): string => decoder.decode(stored),
} satisfies Codec<string>;

/** A holder of a lock, or a waiter. */
export interface LockContender {
  /** The key in the store. */
  readonly key: string;
  /** ID of the lease. */
  readonly leaseId: bigint;
  /** The key's create revision: its position in the queue, and the fencing token of its first holder. */
  readonly token: bigint;
  /** Host, process, label and service; `undefined` for other client libraries, which do not store them. */
  readonly info:
    | {
        readonly host: string;
        readonly pid: number;
        /** When the process requested the lock, by its own clock. Informational only. */
        readonly requestedAt: Date;
        readonly label?: string;
        /** The `name` that the process passed to {@link connectService}. */
        readonly service?: string;
      }
    | undefined;
}

export const toLockContender = ({ key, leaseId, token, value }: Contender): LockContender => ({
  key,
  leaseId,
  token,
  info: parseHolder(value),
});
