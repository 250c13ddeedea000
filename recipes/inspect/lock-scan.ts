// Scans for lock holders and waiters. There is no index of locks, so they are found through their leases, which are
// usually far fewer than keys.

import {
  classifyKey,
  decodeLimit,
  decodeSharedLimit,
  type HolderInfo,
  isFlatLock,
  jobOf,
  parseHolder,
  type RecipeKey,
  shardsPrefix,
  sharedLimitKey,
} from "../internal.ts";
import { bytesCodec, type Client, type KeyValue, op } from "../../sdk/index.ts";
import { isDenied } from "../../sdk/internal.ts";
import { byteStringFrom, bytesOf, endOfPrefix } from "../../server/lib/byte-string.ts";
import { mapConcurrently } from "../../sdk/internal/map-concurrently.ts";
import { readServices } from "./candidate-service.ts";
import { type KeyLeasePage, listKeyLeases } from "./key-leases.ts";
import { ApiError } from "../../tools/console/http/api-error.ts";
import type { LockKind } from "../../tools/console/shared/coordination.ts";

interface LockKey extends Omit<RecipeKey, "kind"> {
  /** Locks and elections share a key layout and differ only in their values. */
  readonly kind: Exclude<LockKind, "election" | "singleton" | "schedule">;
}

/** A holder or waiter, as stored in the cluster. */
export interface Contender extends Found {
  readonly token: bigint;
  readonly info: HolderInfo | undefined;
  readonly job: "singleton" | "schedule" | undefined;
  readonly service: string | undefined;
  /** The key's value if it is not holder metadata, which makes it an election candidate's value. */
  readonly value: string | undefined;
}

/** A lock, election or semaphore with its holders and waiters. */
export interface LockState {
  readonly kind: LockKind;
  readonly name: string;
  readonly permits: number | undefined;
  readonly holders: readonly Contender[];
  readonly waiters: readonly Contender[];
}

export interface LockScan {
  readonly locks: readonly LockState[];
  /** True if the scan stopped at a limit. */
  readonly isTruncated: boolean;
  /** True if permissions may have hidden some locks. */
  readonly isHidden: boolean;
}

interface Lease {
  readonly remainingMs: number;
  readonly ttlMs: number;
}

interface Found extends LockKey, Lease {
  readonly key: string;
  readonly leaseId: bigint;
}

const maxLeases = 5_000;
const maxConcurrentRequests = 32;
/** Stays below the default limit of 128 operations per transaction. */
const readsPerTxn = 100;
const maxKeys = 2_000;
const maxKeysBelow = 20_000;
const pageKeys = 500;
const maxValueLength = 1_000;

export async function scanLeases(client: Client, signal: AbortSignal): Promise<LockScan> {
  const ids = await client.lease.list({ signal });
  const found: Found[] = [];
  let isHidden = false;
  await mapConcurrently(ids.slice(0, maxLeases), maxConcurrentRequests, async (leaseId) => {
    try {
      const lease = await client.lease.timeToLive(leaseId, { keys: true, signal });
      if (lease === undefined) return;
      const times = { remainingMs: lease.remainingMs, ttlMs: lease.grantedTtlMs };
      for (const key of lease.keys) for (const locks of lockKeys(key, leaseId)) found.push({ ...locks, ...times });
    } catch (error) {
      if (!isDenied(error)) throw error;
      isHidden = true;
    }
  });
  return { locks: await assemble(client, found, signal), isTruncated: ids.length > maxLeases, isHidden };
}

/** Scans by key prefix, for users who are not permitted to list leases. */
export async function scanPrefixes(
  client: Client,
  prefixes: readonly string[],
  signal: AbortSignal,
): Promise<LockScan> {
  const lists = await Promise.all(prefixes.map((prefix) => listBelow(client, prefix, signal)));
  const keys = lists.flatMap((list) => list.keys).flatMap(({ key, leaseId }) => lockKeys(key, leaseId));
  const isTruncated = lists.some(({ next }) => next !== undefined);
  return { locks: await assemble(client, await withLeases(client, keys, signal), signal), isTruncated, isHidden: true };
}

/**
 * Returns the holders and waiters of one name. The result usually has one entry, but a lock and a semaphore can share a
 * name.
 */
export async function scanName(client: Client, name: string, signal: AbortSignal): Promise<readonly LockState[]> {
  const flat = isFlatLock(name) ? [listKeyLeases(client, name, { limit: 1, signal })] : [];
  const lists = await Promise.all([listBelow(client, `${name}/`, signal), ...flat]);
  if (lists.some(({ next }) => next !== undefined)) {
    // The listing was truncated and may have missed the holder, so fall back to a lease scan.
    const { locks, isTruncated, isHidden } = await scanLeases(client, signal);
    if (!isTruncated && !isHidden) return locks.filter((found) => found.name === name);
    const cause = `more than ${maxKeysBelow} keys have this prefix`;
    throw new ApiError(
      "TOO_LARGE",
      `failed to find the holder of ${name}: ${cause}. Use "quorate explain lock" instead`,
    );
  }
  const own = lists
    .flatMap((list) => list.keys)
    .sort((a, b) => Number(a.createRevision - b.createRevision))
    .flatMap(({ key, leaseId }) => lockKeys(key, leaseId))
    .filter((key) => key.name === name)
    .slice(0, maxKeys);
  return assemble(client, await withLeases(client, own, signal), signal);
}

/** Lists the keys under a prefix, but at most a page of each set of shards, which can have thousands of leased keys. */
async function listBelow(client: Client, prefix: string, signal: AbortSignal): Promise<KeyLeasePage> {
  const start = byteStringFrom(Buffer.from(prefix));
  const end = endOfPrefix(start);
  const keys: KeyLeasePage["keys"][number][] = [];
  for (let from = start || "\0"; from.startsWith(start);) {
    if (keys.length >= maxKeysBelow) return { keys, next: bytesOf(from) };
    const range = end === undefined ? { from: bytesOf(from) } : { from: bytesOf(from), to: bytesOf(end) };
    const page = await listKeyLeases(client, range, { limit: pageKeys, signal });
    keys.push(...page.keys);
    if (page.next === undefined) break;
    from = byteStringFrom(page.next);
    const found = classifyKey(from, 0n);
    if (found?.kind === "shards") from = endOfPrefix(shardsPrefix(found.name))!;
  }
  return { keys, next: undefined };
}

type LeasedKey = Omit<Found, keyof Lease>;

const lockKinds: { readonly [kind in RecipeKey["kind"]]?: LockKey["kind"] } = {
  lock: "lock",
  flatLock: "lock",
  readWriteLock: "sharedLock",
  semaphore: "semaphore",
};

function lockKeys(key: string, leaseId: bigint): readonly LeasedKey[] {
  const found = classifyKey(key, leaseId);
  const kind = found && lockKinds[found.kind];
  return found && kind ? [{ ...found, kind, key, leaseId }] : [];
}

async function withLeases(client: Client, keys: readonly LeasedKey[], signal: AbortSignal): Promise<readonly Found[]> {
  const leases = new Map<bigint, Lease>();
  await mapConcurrently([...new Set(keys.map(({ leaseId }) => leaseId))], maxConcurrentRequests, async (id) => {
    const lease = await client.lease.timeToLive(id, { signal });
    if (lease !== undefined) leases.set(id, { remainingMs: lease.remainingMs, ttlMs: lease.grantedTtlMs });
  });
  return keys.flatMap((key) => {
    const lease = leases.get(key.leaseId);
    return lease === undefined ? [] : [{ ...key, ...lease }];
  });
}

async function assemble(client: Client, found: readonly Found[], signal: AbortSignal): Promise<readonly LockState[]> {
  const semaphores = new Set(found.filter(({ kind }) => kind === "semaphore").map(({ name }) => name));
  const values = await readAll(
    client,
    [...found.map(({ key }) => key), ...[...semaphores].map(sharedLimitKey)],
    signal,
  );
  const current = found.flatMap((entry) => {
    const kv = values.get(entry.key);
    // The key was deleted, or attached to another lease, after it was listed.
    return kv?.leaseId === entry.leaseId ? [toContender(entry, kv)] : [];
  });
  const candidates = current.filter(({ value }) => value !== undefined);
  const services = await readServices(client, candidates, signal);
  const named = current.map((one) => (one.value === undefined ? one : { ...one, service: services.get(one.leaseId) }));
  return [...Map.groupBy(named, ({ kind, name }) => `${kind} ${name}`).values()].map((contenders) => {
    const { kind, name } = contenders[0]!;
    contenders.sort((a, b) => (a.token < b.token ? -1 : 1));
    const shared = decodeSharedLimit(values.get(sharedLimitKey(name))?.value);
    // During a change of the limit, the larger one applies.
    const limits = contenders.flatMap(({ key }) => (decodeLimit(values.get(key)!.value) ?? shared)?.permits ?? []);
    return toLockState(kind, name, contenders, limits.length === 0 ? undefined : Math.max(...limits));
  });
}

/** Splits contenders, sorted by create revision, into holders and waiters. */
function toLockState(
  kind: LockKey["kind"],
  name: string,
  line: readonly Contender[],
  stored: number | undefined,
): LockState {
  const permits = kind === "semaphore" ? stored : undefined;
  const firstWriter = line.findIndex(({ wants }) => wants === "write");
  const readers = firstWriter === -1 ? line.length : firstWriter;
  const held = kind === "semaphore" ? (permits ?? 1) : kind === "sharedLock" ? Math.max(1, readers) : 1;
  const isElection = kind === "lock" && line.some(({ value }) => value !== undefined);
  // One candidate is enough: a leader can proclaim any value, and that of a singleton in an older SDK is a mutex's.
  const job = line.find((contender) => contender.job !== undefined)?.job;
  return {
    kind: job ?? (isElection ? "election" : kind),
    name,
    permits,
    holders: line.slice(0, held),
    waiters: line.slice(held),
  };
}

const decoder = new TextDecoder();

function toContender(entry: Found, { value, createRevision }: KeyValue<Uint8Array>): Contender {
  const text = decoder.decode(value);
  const info = parseHolder(text);
  const isProclaimed = entry.kind === "lock" && entry.key !== entry.name && info === undefined && text !== "";
  const shown = isProclaimed ? text.slice(0, maxValueLength) : undefined;
  return { ...entry, token: createRevision, info, job: jobOf(text), service: info?.service, value: shown };
}

async function readAll(
  client: Client,
  keys: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, KeyValue<Uint8Array>>> {
  const found = new Map<string, KeyValue<Uint8Array>>();
  for (let start = 0; start < keys.length; start += readsPerTxn) {
    const reads = keys.slice(start, start + readsPerTxn).map((key) => op.get(key, { codec: bytesCodec }));
    const { responses } = await client
      .txn()
      .then(...reads)
      .commit({ signal });
    for (const kv of responses) if (kv !== undefined) found.set(kv.key, kv);
  }
  return found;
}
