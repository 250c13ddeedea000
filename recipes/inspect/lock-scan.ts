// Finds the contenders of locks and elections. The store has no index of them, so they are found below a name or through
// their leases, which are usually far fewer than keys.

import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { ignoreDenial, type LeaseInfo } from "../../sdk/for-recipes.ts";
import { bytesCodec, type Client, type Key, type KeyValue, type Op, op, QuorateError } from "../../sdk/index.ts";
import { queuePrefix } from "../ownership/contenders.ts";
import type { KeyWithLease } from "../ownership/waiter-spec.ts";
import { classifyKey, isFlatLock, type RecipeKey } from "./key-classifier.ts";
import { listBelow, listKeyLeases } from "./key-leases.ts";
import { contenderKindOf, type LockLine, mayContend, toLockEntry, toLockLines } from "./lock-line.ts";

export interface LockScan {
  readonly locks: readonly LockLine[];
  /** Whether the scan stopped at a limit, so that it may have missed a holder. */
  readonly isTruncated: boolean;
}

export interface LeaseScan extends LockScan {
  /** The leases that were read. */
  readonly leases: ReadonlyMap<bigint, LeaseInfo>;
  /** The error with which some keys were denied. */
  readonly denial: Error | undefined;
}

export interface NameRead extends LockScan {
  /** The keys under the name that were listed, including data and nested names. */
  readonly keys: readonly KeyWithLease[];
}

/** The keys that may be contenders, by name. */
export type Candidates = ReadonlyMap<string, readonly Key[]>;

const maxLeases = 5_000;
const maxConcurrentRequests = 32;
/** Stays below the default limit of 128 operations per transaction. */
const readsPerTxn = 100;
/** A scan of all locks lists the keys under a name only if they are so few. */
const maxKeysRelisted = 500;

const lockKinds: readonly RecipeKey["kind"][] = ["lock", "flatLock", "readWriteLock", "semaphore"];

/** Finds all locks through their leases. Rejects with `PERMISSION_DENIED` if the user may not list leases. */
export async function findLocks(client: Client, signal: AbortSignal | undefined): Promise<LeaseScan> {
  const { candidates, ...scan } = await scanLeases(client, signal);
  return { ...scan, locks: await readLocks(client, candidates, signal) };
}

/** Reads the locks whose candidates {@link scanLeases} has found. */
export async function readLocks(
  client: Client,
  candidates: Candidates,
  signal: AbortSignal | undefined,
): Promise<readonly LockLine[]> {
  const overwritten = await findOverwritten(client, candidates, signal);
  return readLines(client, new Map([...candidates, ...overwritten]), signal);
}

/** Finds the locks among the first `maxKeys` keys of each prefix, for a user who may not list leases. */
export async function findLocksBelow(
  client: Client,
  prefixes: readonly string[],
  options: { readonly maxKeys: number; readonly signal: AbortSignal | undefined },
): Promise<LockScan> {
  const lists = await Promise.all(prefixes.map((prefix) => listBelow(client, prefix, options)));
  const keys = lists.flatMap((list) => list.keys);
  const candidates = new Map<string, Key[]>();
  const unrecognized: KeyWithLease[] = [];
  for (const info of keys) {
    const found = classifyKey(info.key, info.leaseId);
    if (found === undefined) unrecognized.push(info);
    else if (lockKinds.includes(found.kind)) candidates.getOrInsert(found.name, []).push(info.keyBytes);
  }
  // An overwritten key is at most two levels below its name. Data can have the same form, so it counts only beside a
  // contender that has its lease.
  for (const info of unrecognized)
    for (const name of parentsOf(info.key))
      if (contenderKindOf(name, info) !== undefined) candidates.get(name)?.push(info.keyBytes);
  const isTruncated = lists.some((list) => list.isTruncated);
  return { locks: await readLines(client, candidates, options.signal), isTruncated };
}

/** Reads the locks of one name. If it has more than `maxKeys` keys, the leases show the remaining contenders. */
export async function readLock(
  client: Client,
  name: string,
  options: { readonly maxKeys: number; readonly signal: AbortSignal | undefined },
): Promise<NameRead> {
  const { signal } = options;
  const { keys, isTruncated } = await listBelow(client, queuePrefix(name), options);
  const flat = isFlatLock(name)
    ? await listKeyLeases(client, name, { limit: 1, signal }).catch(ignoreDenial)
    : undefined;
  const listed = [...keys, ...(flat?.keys ?? [])].filter((info) => contenderKindOf(name, info) !== undefined);
  const byLease = isTruncated ? await scanLeases(client, signal).catch(ignoreDenial) : undefined;
  const candidates = [...listed.map(({ keyBytes }) => keyBytes), ...(byLease?.candidates.get(name) ?? [])];
  return {
    locks: await readLines(client, new Map([[name, candidates]]), signal),
    isTruncated: isTruncated && (byLease === undefined || byLease.isTruncated || byLease.denial !== undefined),
    keys,
  };
}

function parentsOf(key: string): readonly string[] {
  const parent = key.slice(0, Math.max(0, key.lastIndexOf("/")));
  return [parent, parent.slice(0, Math.max(0, parent.lastIndexOf("/")))].filter((name) => name !== "");
}

/** Finds the keys of the given kinds through their leases. It reads no values. */
export async function scanLeases(
  client: Client,
  signal: AbortSignal | undefined,
  kinds = lockKinds,
): Promise<Omit<LeaseScan, "locks"> & { readonly candidates: Candidates }> {
  const ids = await client.lease.list({ signal });
  const candidates = new Map<string, Key[]>();
  const leases = new Map<bigint, LeaseInfo>();
  let denial: Error | undefined;
  await mapConcurrently(ids.slice(0, maxLeases), maxConcurrentRequests, async (id) => {
    const lease = await client.lease.timeToLive(id, { keys: true, signal }).catch((error: Error) => {
      ignoreDenial(error);
      denial = error;
    });
    if (lease === undefined) return;
    leases.set(id, { ...lease, keys: [] });
    for (const key of lease.keys) {
      const found = classifyKey(key, id);
      if (found !== undefined && kinds.includes(found.kind)) candidates.getOrInsert(found.name, []).push(key);
    }
  });
  return { candidates, leases, denial, isTruncated: ids.length > maxLeases };
}

/**
 * A contender whose key another client has overwritten keeps its place, but no lease leads to it. Returns all candidates
 * of the names that have a few more keys than their leases show.
 */
async function findOverwritten(
  client: Client,
  known: Candidates,
  signal: AbortSignal | undefined,
): Promise<Candidates> {
  const relisted = new Map<string, readonly Key[]>();
  await mapConcurrently(inBatches([...known.keys()]), maxConcurrentRequests, async (names) => {
    const countOps = names.map((name) => op.count({ prefix: queuePrefix(name) }));
    const counts = (await readAll(client, countOps, signal).catch(ignoreDenial)) ?? [];
    const crowded = names.filter((name, index) => {
      const count = counts[index] ?? 0;
      return count > known.get(name)!.length && count <= maxKeysRelisted;
    });
    // Most of these keys are data, whose values may be large.
    const listOps = crowded.map((name) => op.keys({ prefix: queuePrefix(name) }, { limit: maxKeysRelisted }));
    for (const [index, keys] of (await readAll(client, listOps, signal)).entries()) {
      const name = crowded[index]!;
      const leased = new Set(known.get(name));
      const others = keys.filter((info) => !leased.has(info.key) && mayContend(name, info));
      relisted.set(name, [...leased, ...others.map(({ keyBytes }) => keyBytes)]);
    }
  });
  return relisted;
}

/** Reads the candidates again, with their values. One may have been deleted or replaced since it was found. */
async function readLines(
  client: Client,
  candidates: Candidates,
  signal: AbortSignal | undefined,
): Promise<readonly LockLine[]> {
  const wanted = [...candidates].flatMap(([name, keys]) => keys.map((key) => ({ name, key })));
  const values = await readValues(
    client,
    wanted.map(({ key }) => key),
    signal,
  );
  const found = wanted.flatMap(({ name }, index) => (values[index] === undefined ? [] : [{ name, kv: values[index] }]));
  return [...Map.groupBy(found, ({ name }) => name)].flatMap(([name, group]) => {
    // A key can have been found in two ways.
    const distinct = new Map(group.map(({ kv }) => [`${kv.createRevision} ${kv.key}`, kv]));
    return toLockLines(
      name,
      [...distinct.values()].flatMap((kv) => toLockEntry(name, kv) ?? []),
    );
  });
}

function readValues(
  client: Client,
  keys: readonly Key[],
  signal: AbortSignal | undefined,
): Promise<readonly (KeyValue<Uint8Array> | undefined)[]> {
  const reads = keys.map((key) => op.get(key, { codec: bytesCodec }));
  return readAll(client, reads, signal);
}

/** Sends the reads in as few transactions as the server accepts. */
async function readAll<T>(client: Client, reads: readonly Op<T>[], signal: AbortSignal | undefined): Promise<T[]> {
  const results: T[] = [];
  for (let size = readsPerTxn; results.length < reads.length;) {
    const batch = reads.slice(results.length, results.length + size);
    try {
      const read = client.txn().then(...batch);
      results.push(...(await read.commit({ signal })).responses);
    } catch (error) {
      // No API reports a lower `--max-txn-ops`.
      if (batch.length === 1 || !(error instanceof QuorateError && error.code === "INVALID_ARGUMENT")) throw error;
      size = batch.length >> 1;
    }
  }
  return results;
}

const inBatches = <T>(items: readonly T[]): readonly (readonly T[])[] =>
  Array.from({ length: Math.ceil(items.length / readsPerTxn) }, (_, index) =>
    items.slice(index * readsPerTxn, (index + 1) * readsPerTxn),
  );
