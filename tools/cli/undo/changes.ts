// Computes and applies the writes that return a prefix to an earlier revision. It uses only etcd's APIs.

import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { batchesOf } from "../../../lib/collections/batches.ts";
import { bytesCodec, type Client, compare, type KeyValue, op } from "../../../sdk/index.ts";
import { hasCode } from "../../diagnostics/client-errors.ts";
import { replayEvents, withOwnClient } from "../../diagnostics/deleted-keys.ts";
import { CommandError } from "../client/command-error.ts";
import { type RetryOptions, retry } from "../client/retry.ts";

export interface UndoRange {
  /** Empty for all keys. */
  readonly prefix: Uint8Array;
  /** The revision whose changes are the last to be undone. */
  readonly from: bigint;
  /** The revision to return to. */
  readonly to: bigint;
  /** Whether to restore deleted keys whose lease is still alive. */
  readonly includesLeased: boolean;
}

/** A write that returns one key to its state at `to`. */
export interface Change {
  readonly key: Uint8Array;
  /** Undefined to delete the key. */
  readonly value: Uint8Array | undefined;
  readonly leaseId: bigint;
  /** The key's mod revision at `from`, 0n if it did not exist, or -1n if it has changed since. The write requires it. */
  readonly modRevision: bigint;
}

/**
 * - `restore`, `revert`, `delete`: the key was deleted, modified or created after `to`.
 * - `skipLeased`: the key belongs to a running process, such as the holder of a lock.
 * - `skipExpired`: the key was attached to a lease that has expired or was revoked.
 * - `skipChanged`: the key has changed after `from`. Only {@link withConflicts} yields it.
 */
export type Action = "restore" | "revert" | "delete" | "skipLeased" | "skipExpired" | "skipChanged";

export interface Difference extends Change {
  readonly action: Action;
}

type Version = KeyValue<Uint8Array> | undefined;

const maxCachedLeases = 10_000;

/** Omits the key that equals the namespace: it is the empty key there, which no request can name. */
const keysUnder = (prefix: Uint8Array) => (prefix.length === 0 ? { from: new Uint8Array(1) } : { prefix });

/**
 * Yields the keys that differ between the two revisions, in key order, with constant memory.
 * @throws QuorateError `COMPACTED` if `to` is compacted before the last key has been read.
 */
export async function* differences(
  client: Client,
  { prefix, from, to, includesLeased }: UndoRange,
  signal: AbortSignal,
): AsyncGenerator<Difference, void, undefined> {
  const keys = keysUnder(prefix);
  const older = client.kv.scan(keys, { codec: bytesCodec, revision: to, signal });
  const newer = client.kv.scan(keys, { codec: bytesCodec, revision: from, signal });
  const next = async (scan: typeof older): Promise<Version> => (await scan.next()).value ?? undefined;
  const isLeaseAlive = new Map<bigint, boolean>();

  async function actionFor(target: Version, current: Version): Promise<Action> {
    // Deleting or overwriting a lock's key would give the lock a second holder.
    if (current !== undefined && current.leaseId !== 0n) return "skipLeased";
    if (target === undefined) return "delete";
    const { leaseId } = target;
    if (leaseId !== 0n) {
      if (isLeaseAlive.size >= maxCachedLeases) isLeaseAlive.clear();
      if (!isLeaseAlive.has(leaseId))
        isLeaseAlive.set(leaseId, (await client.lease.timeToLive(leaseId, { signal })) !== undefined);
      if (!isLeaseAlive.get(leaseId)) return "skipExpired";
      // A leased key may belong to a released lock. Restoring it would lock it again until the lease expires.
      if (!includesLeased) return "skipLeased";
    }
    return current === undefined ? "restore" : "revert";
  }

  let left = await next(older);
  let right = await next(newer);
  while (left !== undefined || right !== undefined) {
    const order = left === undefined ? 1 : right === undefined ? -1 : Buffer.compare(left.keyBytes, right.keyBytes);
    const target = order <= 0 ? left : undefined;
    const current = order >= 0 ? right : undefined;
    const change: Change = {
      key: (target ?? current)!.keyBytes,
      value: target?.value,
      leaseId: target?.leaseId ?? 0n,
      modRevision: current?.modRevision ?? 0n,
    };
    if (!isSatisfiedBy(change, current)) yield { ...change, action: await actionFor(target, current) };
    if (order <= 0) left = await next(older);
    if (order >= 0) right = await next(newer);
  }
}

const maxLaterDeletes = 1_000_000;
const replayTimeoutMs = 300_000;

/**
 * Yields the {@link differences}, with a guard that always fails for the keys that were deleted after `from` and up to
 * `current`. A comparison cannot tell a key that was recreated and deleted again from one that stayed deleted.
 */
export async function* guardedDifferences(
  client: Client,
  range: UndoRange,
  current: bigint,
  signal: AbortSignal,
): AsyncGenerator<Difference, void, undefined> {
  const deleted = new Set<ByteString>();
  const onDelete = ({ keyBytes }: { readonly keyBytes: Uint8Array }): void => {
    if (deleted.add(byteStringFrom(keyBytes)).size <= maxLaterDeletes) return;
    throw new CommandError(
      `failed to check for later changes: more than ${maxLaterDeletes} keys were deleted after revision ${range.from}, ` +
        "and nothing was written. Choose a longer prefix or a later --from.",
    );
  };
  if (range.from < current) {
    const window = { first: range.from + 1n, last: current, only: "delete" } as const;
    await withOwnClient(client, { signal, timeoutMs: replayTimeoutMs }, (own, limit) =>
      replayEvents(own, keysUnder(range.prefix), { ...window, signal: limit }, onDelete),
    );
  }
  for await (const difference of differences(client, range, signal))
    yield deleted.has(byteStringFrom(difference.key)) ? { ...difference, modRevision: -1n } : difference;
}

/** Marks the differences that {@link applyBatch} would report as a conflict at revision `current`, for the preview. */
export async function* withConflicts(
  client: Client,
  range: UndoRange,
  current: bigint,
  signal: AbortSignal,
): AsyncGenerator<Difference, void, undefined> {
  if (range.from === current) return yield* differences(client, range, signal);
  const scan = client.kv.scan(keysUnder(range.prefix), { codec: bytesCodec, revision: current, signal });
  let next = await scan.next();
  for await (const difference of guardedDifferences(client, range, current, signal)) {
    while (!next.done && Buffer.compare(next.value.keyBytes, difference.key) < 0) next = await scan.next();
    const version = !next.done && Buffer.compare(next.value.keyBytes, difference.key) === 0 ? next.value : undefined;
    const isConflict = (version?.modRevision ?? 0n) !== difference.modRevision && !isSatisfiedBy(difference, version);
    yield isConflict && isWrite(difference) ? { ...difference, action: "skipChanged" } : difference;
  }
}

export const isWrite = ({ action }: Difference): boolean => !action.startsWith("skip");

function isSatisfiedBy({ value, leaseId }: Change, current: Version): boolean {
  if (value === undefined || current === undefined) return value === current;
  return leaseId === current.leaseId && Buffer.compare(value, current.value) === 0;
}

/**
 * - `undone`: the key has its earlier state.
 * - `conflict`: another client has changed the key since `from`.
 * - `expired`: the key's lease has expired since the plan was made.
 * - `tooLarge`: the key and its guard exceed the server's request size limit.
 */
export type Outcome = "undone" | "conflict" | "expired" | "tooLarge";

/** Below etcd's default limits on operations (128) and request size, to leave room for nested operations. */
const batchLimits = { maxItems: 120, maxBytes: 512 * 1024 };

/** Groups changes into batches that fit into one txn, where a key occurs in the comparison and in both branches. */
export const txnBatchesOf = (changes: AsyncIterable<Change>): AsyncIterable<readonly Change[]> =>
  batchesOf(changes, batchLimits, ({ key, value }) => 3 * key.length + (value?.length ?? 0));

/** Applies each change under its own guard, and returns the outcomes in order. Idempotent, so it retries during outages. */
export async function applyBatch(client: Client, batch: readonly Change[], options: RetryOptions): Promise<Outcome[]> {
  const guarded = batch.map(({ key, value, leaseId, modRevision }) =>
    client
      .txn()
      .if(compare(key).modRevision("==", modRevision))
      .then(value === undefined ? op.delete(key) : op.put(key, value, { codec: bytesCodec, leaseId }))
      .else(op.get(key, { codec: bytesCodec }))
      .asOp(),
  );
  const txn = client.txn().then(...guarded);
  try {
    const { responses } = await retry(() => txn.commit({ signal: options.signal }), options);
    return responses.map((result, index) =>
      result.succeeded || isSatisfiedBy(batch[index]!, result.responses[0]) ? "undone" : "conflict",
    );
  } catch (error) {
    if (!hasCode(error, "LEASE_NOT_FOUND", "INVALID_ARGUMENT")) throw error;
    if (batch.length === 1) {
      if (error.code === "LEASE_NOT_FOUND") return ["expired"];
      if (error.message.includes("request is too large")) return ["tooLarge"];
      throw error;
    }
    // The server rejected the whole txn, because of one change or because its limits are below the defaults.
    const middle = batch.length >> 1;
    const first = await applyBatch(client, batch.slice(0, middle), options);
    return [...first, ...(await applyBatch(client, batch.slice(middle), options))];
  }
}
