// Recognizes the leases of locks, which a restore and `--force-new-cluster` revoke whatever their TTL.
import type { LeaseStore } from "./lease-store.ts";

/**
 * The keys of locks, elections and semaphores, etcd's and ours, have a segment with their lease ID in hexadecimal. Short,
 * explicitly chosen IDs also occur in unrelated keys, which must not be deleted.
 */
export function isLockKey(key: string, lease: bigint): boolean {
  const id = lease.toString(16);
  return id.length >= 12 && key.includes(id);
}

/** Reads all keys of the lease at once, so call it only before the member serves. */
export function holdsLock(leases: LeaseStore, id: bigint): boolean {
  return leases.tryKeysOf(id, Number.MAX_SAFE_INTEGER)!.some((key) => isLockKey(key, id));
}
