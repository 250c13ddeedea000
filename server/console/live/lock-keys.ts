// Which of the keys that hang on leases stand for somebody who holds something or waits for it. The layouts are those of the
// recipes and of other languages' clients; nothing else is written down about what there is.
import type { OwnedKind } from "../shared/coordination.ts";

export interface OwnedKey {
  /** A lock and an election look the same but for their values. */
  readonly kind: Exclude<OwnedKind, "election">;
  readonly name: string;
  readonly wants?: "read" | "write";
}

/** Flat keys of Python's clients. Node's lie anywhere and are empty: they cannot be told from other people's data. */
const flatLocks = ["/locks/", "/tooz/locks"] as const;

/** `undefined` for what is something else, such as an instance of a service. */
export function readOwnedKey(key: string, leaseId: bigint): OwnedKey | undefined {
  const slash = key.lastIndexOf("/");
  const [name, last] = [key.slice(0, slash), key.slice(slash + 1)];
  // Go, etcdctl, Java, Rust and the recipes name the key after its lease; Node's elections do so in decimal digits.
  if (slash > 0 && (last === leaseId.toString(16) || last === leaseId.toString())) return { kind: "lock", name };
  // In folders of their own, or, from one Kotlin library, without.
  const shared = /^(.+)\/(read|write)\/(?:\2-[^/]*|\d+)$/s.exec(key) ?? /^(.+)\/(read|write)-[^/]*$/s.exec(key);
  if (shared !== null) return { kind: "sharedLock", name: shared[1]!, wants: shared[2] as "read" | "write" };
  const permit = /^(.+)\/holders\/[^/]+$/s.exec(key);
  if (permit !== null) return { kind: "semaphore", name: permit[1]! };
  return isFlatLock(key) ? { kind: "lock", name: key } : undefined;
}

/** Whether a lock of this name would be one key. */
export const isFlatLock = (name: string): boolean =>
  flatLocks.some((start) => name.startsWith(start) && name.length > start.length);

/** The key that says how many may hold a semaphore: 4 bytes. */
export const permitsKey = (name: string): string => `${name}/permits`;

/** Where queues keep what their readers need not see. */
export const queueRoot = { from: "__", to: "_`" } as const;

/** The queue that a key below {@link queueRoot} belongs to; counters and shared values have keys there too. */
export function readQueueKey(key: string): string | undefined {
  return /^__(.+?)(?:\/\/(?:delayed|claimed|claims|poison|reasons)\/.*|\/\d{5})$/s.exec(key)?.[1];
}
