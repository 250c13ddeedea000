// Writes and deletes with optimistic concurrency control: each one is conditional on the revision that the user saw.

import { type ByteString, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { bytesCodec, type Client, compare, op } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { Conflict, DeleteBatchResponse } from "../shared/keys.ts";
import { after, type KeySpan, rangeOf, readKeys } from "./key-span.ts";
import { readStoredKey, storedKey } from "./stored-key.ts";

export interface GuardedPut {
  readonly key: ByteString;
  readonly value: Uint8Array;
  /** The mod revision that the key must have; 0 if it must not exist. */
  readonly revision: number;
  /** Default: the key keeps its lease. */
  readonly leaseId?: bigint | undefined;
}

/**
 * @throws {ApiError} `CONFLICT`, with the current key in `details`.
 * @throws {QuorateError} `LEASE_NOT_FOUND` if the lease has ended.
 */
export async function putGuarded(
  client: Client,
  { key, value, revision, leaseId }: GuardedPut,
  signal: AbortSignal,
): Promise<number> {
  const name = bytesOf(key);
  const lease = leaseId === undefined ? { keepLease: revision > 0 } : { leaseId };
  const put = op.put(name, value, { codec: bytesCodec, ...lease });
  const result = await client
    .txn()
    .if(compare(name).modRevision("==", BigInt(revision)))
    .then(put)
    .else(op.get(name, { codec: bytesCodec }))
    .commit({ signal });
  if (result.succeeded) return Number(result.revision);
  const [current] = result.responses;
  const details: Conflict = { current: current === undefined ? null : storedKey(current) };
  throw new ApiError(
    "CONFLICT",
    current === undefined ? "write conflict: the key was deleted after it was read" : changed,
    details,
  );
}

const changed = "write conflict: the key was modified after it was read";

/** Returns the key's mod revision if it has been written since `revision`, and is now as the put would leave it. */
export async function findPutRevision(
  client: Client,
  { key, value, revision, leaseId }: GuardedPut,
  signal: AbortSignal,
): Promise<number | undefined> {
  const stored = await client.kv.get(bytesOf(key), { codec: bytesCodec, signal });
  if (stored === undefined || stored.modRevision <= BigInt(revision)) return undefined;
  const isSame = Buffer.compare(stored.value, value) === 0 && stored.leaseId === (leaseId ?? stored.leaseId);
  return isSame ? Number(stored.modRevision) : undefined;
}

/**
 * Deletes a key if its mod revision equals `revision`.
 *
 * @throws {ApiError} `CONFLICT`, with the current key in `details`.
 */
export async function deleteGuarded(
  client: Client,
  key: ByteString,
  revision: number,
  signal: AbortSignal,
): Promise<void> {
  const name = bytesOf(key);
  const { succeeded } = await client
    .txn()
    .if(compare(name).modRevision("==", BigInt(revision)))
    .then(op.delete(name))
    .commit({ signal });
  if (succeeded) return;
  const current = await readStoredKey(client, key, signal);
  // Already deleted; treat as success.
  if (current === undefined) return;
  const details: Conflict = { current };
  throw new ApiError("CONFLICT", changed, details);
}

/** Number of keys listed per call to `deleteBatch`. */
const maxPageSize = 5_000;
/**
 * Number of keys deleted per transaction. The server reads their values to evaluate the comparison, so a small batch
 * avoids blocking other clients.
 */
const maxBatch = 500;

/**
 * Deletes the first page of keys in `span`, skipping keys modified after `revision`. `next` is the start of the next
 * page.
 */
export async function deleteBatch(
  client: Client,
  span: KeySpan,
  revision: number,
  signal: AbortSignal,
): Promise<Omit<DeleteBatchResponse, "next"> & { readonly next?: ByteString }> {
  const { keys, count } = await readKeys(client, span, { limit: maxPageSize, signal });
  let deleted = 0;
  let kept = 0;
  /** Deletes a range. If it contains a modified key, bisects the range until that key is isolated. */
  const deleteUnchanged = async (batch: readonly ByteString[], to: ByteString): Promise<void> => {
    const range = rangeOf({ from: batch[0]!, to });
    const { succeeded, responses } = await client
      .txn()
      .if(compare(range).modRevision("<", BigInt(revision) + 1n))
      .then(op.delete(range))
      .commit({ signal });
    if (succeeded) deleted += responses[0].deleted;
    else if (batch.length === 1) kept += 1;
    else {
      const middle = batch.length >> 1;
      await deleteUnchanged(batch.slice(0, middle), batch[middle]!);
      await deleteUnchanged(batch.slice(middle), to);
    }
  };
  for (let start = 0; start < keys.length; start += maxBatch) {
    const batch = keys.slice(start, start + maxBatch);
    await deleteUnchanged(batch, after(batch.at(-1)!));
  }
  return { deleted, kept, ...(keys.length < count ? { next: after(keys.at(-1)!) } : {}) };
}
