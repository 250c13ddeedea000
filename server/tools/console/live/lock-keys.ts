// Recognizes the keys of lock holders and waiters by their layout, for the recipes and for clients in other languages.
// The store has no other index of locks.
import type { LockKind } from "../shared/coordination.ts";

export interface LockKey {
  /** Locks and elections share a key layout and differ only in their values. */
  readonly kind: Exclude<LockKind, "election">;
  readonly name: string;
  readonly wants?: "read" | "write";
}

/**
 * Prefixes of the single-key locks of Python clients. Locks of Node.js clients have arbitrary keys and empty values, so
 * they cannot be distinguished from application data.
 */
const flatLocks = ["/locks/", "/tooz/locks"] as const;

/** Returns `undefined` if the key is not a lock key, such as a service instance. */
export function parseLockKey(key: string, leaseId: bigint): LockKey | undefined {
  const slash = key.lastIndexOf("/");
  const [name, last] = [key.slice(0, slash), key.slice(slash + 1)];
  // Go, etcdctl, Java, Rust and the recipes name the key after its lease ID in hex. Node.js elections use decimal.
  if (slash > 0 && (last === leaseId.toString(16) || last === leaseId.toString())) return { kind: "lock", name };
  // Read-write locks use read/ and write/ subprefixes; one Kotlin library omits them.
  const shared = /^(.+)\/(read|write)\/(?:\2-[^/]*|\d+)$/s.exec(key) ?? /^(.+)\/(read|write)-[^/]*$/s.exec(key);
  if (shared !== null) return { kind: "sharedLock", name: shared[1]!, wants: shared[2] as "read" | "write" };
  const permit = /^(.+)\/holders\/[^/]+$/s.exec(key);
  if (permit !== null) return { kind: "semaphore", name: permit[1]! };
  return isFlatLock(key) ? { kind: "lock", name: key } : undefined;
}

/** Reports whether a lock with this name is stored as a single key. */
export const isFlatLock = (name: string): boolean =>
  flatLocks.some((start) => name.startsWith(start) && name.length > start.length);
