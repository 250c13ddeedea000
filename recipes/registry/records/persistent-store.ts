// Transactions on one persistent instance. Its endpoint key is derived from its record and heartbeats: the key exists
// only while the instance is routable, and is written in the same transaction as the change that makes it so. Every
// transaction compares all the keys that it was computed from, so a late write cannot revive a removed instance.

import { isDenied } from "../../../sdk/for-recipes.ts";
import {
  bytesCodec,
  type Client,
  compare,
  InvalidArgumentError,
  type KeyValue,
  type Op,
  op,
  QuorateError,
} from "../../../sdk/index.ts";
import type { Leadership } from "../../election/election.ts";
import { backoff } from "../../internal/waiting.ts";
import { warningWeightOf } from "./check-options.ts";
import { encodeEndpoint, type Instance, instancePrefix, readEndpoint } from "./endpoint-record.ts";
import {
  type CheckResult,
  encodeState,
  type HeartbeatRecord,
  heartbeatPrefix,
  type PersistentRecord,
  persistentKey,
  readHeartbeat,
  readPersistent,
  resultsOf,
} from "./state-record.ts";

/** Identifies a persistent instance. */
export interface PersistentRef {
  /** The service name. */
  readonly service: string;
  /** The instance ID. */
  readonly id: string;
}

export interface Heartbeat extends HeartbeatRecord {
  readonly leaseId: bigint;
}

/** What callers change. */
export interface PersistentState {
  readonly record: PersistentRecord | undefined;
  /** By check ID. */
  readonly heartbeats: ReadonlyMap<string, Heartbeat>;
}

export interface StoredState extends PersistentState {
  /** Whether the endpoint key belongs to a process or to another client library. It is then left alone. */
  readonly isIdTaken: boolean;
  readonly revision: bigint;
  readonly keys: ReadonlyMap<string, KeyValue<Uint8Array>>;
}

/** A tombstone is deleted at once. Its lease covers a writer that dies first, since Go's resolver still routes to it. */
const tombstoneTtl = "5s";
/** Servers report the remaining TTL in whole seconds. */
const ttlResolutionMs = 1000;

const endpointKey = (client: Client, { service, id }: PersistentRef): string => instancePrefix(client, service) + id;
const heartbeatKey = (client: Client, { service, id }: PersistentRef, check: string): string =>
  heartbeatPrefix(client, service, id) + check;

export async function readState(client: Client, ref: PersistentRef, signal: AbortSignal): Promise<StoredState> {
  const prefix = heartbeatPrefix(client, ref.service, ref.id);
  const { revision, responses } = await client
    .txn()
    .then(
      op.get(persistentKey(client, ref.service, ref.id), { codec: bytesCodec }),
      op.get(endpointKey(client, ref), { codec: bytesCodec }),
      op.list({ prefix }, { codec: bytesCodec }),
    )
    .commit({ signal });
  if (responses.length !== 3) throw new QuorateError("INTERNAL", "invalid txn response: expected three results");
  const [record, endpoint, { items }] = responses;
  const heartbeats = new Map<string, Heartbeat>();
  for (const { key, value, leaseId } of items) {
    const heartbeat = readHeartbeat(value);
    if (heartbeat !== undefined && leaseId !== 0n) heartbeats.set(key.slice(prefix.length), { ...heartbeat, leaseId });
  }
  return {
    record: record === undefined ? undefined : readPersistent(record.value),
    heartbeats,
    isIdTaken: endpoint !== undefined && readEndpoint(endpoint.value)?.instance?.isPersistent !== true,
    revision,
    keys: new Map([record, endpoint, ...items].flatMap((kv) => (kv === undefined ? [] : [[kv.key, kv]]))),
  };
}

/**
 * Applies `change` to the stored state, and returns once the endpoint key agrees with the result. `change` runs again
 * after a conflict, and must be idempotent. With `leadership`, writes are fenced.
 */
export async function changeState(
  client: Client,
  ref: PersistentRef,
  change: (stored: StoredState) => PersistentState | Promise<PersistentState>,
  { signal, leadership }: { readonly signal: AbortSignal; readonly leadership?: Leadership },
): Promise<void> {
  for (let isApplied = false, conflicts = 0; ;) {
    const stored = await readState(client, ref, signal);
    const desired = isApplied ? stored : await change(stored);
    const writes = [
      ...stateWrites(client, ref, stored, desired),
      ...(await endpointWrites(client, ref, stored, desired, signal)),
    ];
    if (writes.length === 0) return;
    const checkIds = [stored, desired].flatMap(({ record }) => record?.checks.map(({ check }) => check.id) ?? []);
    const compared = [
      persistentKey(client, ref.service, ref.id),
      endpointKey(client, ref),
      ...checkIds.map((id) => heartbeatKey(client, ref, id)),
    ];
    const txn = client
      .txn()
      .if(
        ...[...new Set(compared)].map((key) => compare(key).modRevision("==", stored.keys.get(key)?.modRevision ?? 0n)),
      )
      .then(...writes);
    const committing = leadership === undefined ? txn.commit({ signal }) : leadership.commit(txn, { signal });
    if ((await unlessLeaseExpired(committing))?.succeeded) isApplied = true;
    else await backoff(client, ++conflicts, signal, { maxMs: 200 });
  }
}

/** Restarts the TTL of a check, on a new lease if the previous one has expired or has another TTL. */
export async function renewHeartbeat(
  client: Client,
  ttlMs: number,
  previous: Heartbeat | undefined,
  { status, output }: CheckResult,
  signal: AbortSignal,
): Promise<Heartbeat> {
  const isRenewed = previous?.ttlMs === ttlMs && (await tryRenew(client, previous.leaseId, signal));
  const ttl = `${Math.ceil(ttlMs / 1000)}s` as const;
  return {
    status,
    output,
    ttlMs,
    leaseId: isRenewed ? previous.leaseId : (await client.lease.grant({ ttl, signal })).id,
  };
}

/** Returns false if the lease has expired, or is another user's and has lost its key since that was read. */
async function tryRenew({ lease }: Client, id: bigint, signal: AbortSignal): Promise<boolean> {
  try {
    return (await unlessLeaseExpired(lease.keepAliveOnce(id, { signal }))) !== undefined;
  } catch (error) {
    if (isDenied(error)) return false;
    throw error;
  }
}

/** Resolves to `undefined` if the call failed because its lease no longer exists. */
async function unlessLeaseExpired<T>(call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof QuorateError && error.code === "LEASE_NOT_FOUND") return undefined;
    throw error;
  }
}

/** Readers skip a malformed record, so the instance would vanish without an error. */
function encodeReadable(record: object, read: (stored: Uint8Array) => unknown): string {
  const text = encodeState(record);
  if (read(Buffer.from(text)) !== undefined) return text;
  throw new InvalidArgumentError("invalid instance: its record would be unreadable; check the types of the options");
}

function stateWrites(
  client: Client,
  ref: PersistentRef,
  stored: StoredState,
  { record, heartbeats }: PersistentState,
): Op<unknown>[] {
  const key = persistentKey(client, ref.service, ref.id);
  const writes: Op<unknown>[] = [];
  if (record !== stored.record)
    writes.push(record === undefined ? op.delete(key) : op.put(key, encodeReadable(record, readPersistent)));
  for (const id of stored.heartbeats.keys())
    if (!heartbeats.has(id)) writes.push(op.delete(heartbeatKey(client, ref, id)));
  for (const [id, { leaseId, status, output, ttlMs }] of heartbeats) {
    const before = stored.heartbeats.get(id);
    if (before?.leaseId === leaseId && before.status === status && before.output === output) continue;
    writes.push(
      op.put(heartbeatKey(client, ref, id), encodeReadable({ status, output, ttlMs }, readHeartbeat), { leaseId }),
    );
  }
  return writes;
}

const isRoutable = (record: PersistentRecord, heartbeats: PersistentState["heartbeats"]): boolean =>
  !record.isDrained && resultsOf(record, (id) => heartbeats.get(id)).every(({ status }) => status !== "critical");

/** A weight of 0 from an operator also holds during a warning. */
function currentWeight(record: PersistentRecord, heartbeats: PersistentState["heartbeats"]): number {
  const isWarning = resultsOf(record, (id) => heartbeats.get(id)).some(({ status }) => status === "warning");
  return (isWarning && record.weight > 0 ? warningWeightOf(record.annotations) : undefined) ?? record.weight;
}

async function endpointWrites(
  client: Client,
  ref: PersistentRef,
  stored: StoredState,
  { record, heartbeats }: PersistentState,
  signal: AbortSignal,
): Promise<Op<unknown>[]> {
  if (stored.isIdTaken) return [];
  const key = endpointKey(client, ref);
  const current = stored.keys.get(key);
  const endpoint = current === undefined ? undefined : readEndpoint(current.value);
  const listed = endpoint?.instance?.state === "listed" ? endpoint.instance : undefined;
  if (record === undefined || !isRoutable(record, heartbeats)) {
    if (endpoint === undefined) return [];
    if (listed === undefined) return [op.delete(key)];
    // Resolvers keep the last instances of a service for a minute if their keys disappear without a tombstone.
    const { id: leaseId } = await client.lease.grant({ ttl: tombstoneTtl, signal });
    return [op.put(key, encodeEndpoint(endpoint.address, undefined, { ...listed, state: "leaving" }), { leaseId })];
  }
  const leaseIds = [...heartbeats.values()].map(({ leaseId }) => leaseId);
  const leaseId = await firstToExpire(client, leaseIds, current?.leaseId, signal);
  const instance = toInstance(
    ref.id,
    { ...record, weight: currentWeight(record, heartbeats) },
    listed?.epoch ?? Number(stored.revision),
  );
  const text = encodeEndpoint(record.address, record.metadata, instance);
  if (text === endpoint?.text && leaseId === current?.leaseId) return [];
  return [op.put(key, text, leaseId === 0n ? {} : { leaseId })];
}

/** Returns the `Instance` field of a persistent instance's endpoint record. */
export function toInstance(id: string, record: PersistentRecord, epoch: number): Instance {
  const { instanceId, weight } = record;
  const since = new Date(record.since);
  return { id: instanceId, epoch, version: 1, weight, place: id, since, state: "listed", isPersistent: true };
}

/**
 * Chooses the lease of the endpoint key, so that a missed heartbeat deletes the key without any process running. Returns
 * `0n` if there are no TTL checks.
 */
async function firstToExpire(
  client: Client,
  leaseIds: readonly bigint[],
  current: bigint | undefined,
  signal: AbortSignal,
): Promise<bigint> {
  if (leaseIds.length <= 1) return leaseIds[0] ?? 0n;
  const leases = await Promise.all(
    leaseIds.map(async (id) => {
      const remainingMs = (await client.lease.timeToLive(id, { signal }))?.remainingMs ?? 0;
      // Prefer the current lease, so that rounding does not move the key back and forth.
      return { id, rank: id === current ? remainingMs - ttlResolutionMs - 1 : remainingMs };
    }),
  );
  return leases.reduce((first, lease) => (lease.rank < first.rank ? lease : first)).id;
}
