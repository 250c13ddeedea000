// Request and response types of the API for locks, elections, semaphores, queues and shards.
import type { QueueRow } from "./queues.ts";

/**
 * - `lock`: a mutex, created by any client library.
 * - `election`: a lock whose holder publishes a value.
 * - `sharedLock`: a read-write lock.
 * - `semaphore`: a lock with a fixed number of permits.
 * - `singleton`, `schedule`: the election of a job.
 */
export type LockKind = "lock" | "election" | "sharedLock" | "semaphore" | "singleton" | "schedule";

/** Identifies the client that owns a key. */
export interface HolderIdentity {
  readonly leaseId: string;
  readonly service?: string | undefined;
  /** Absent if the client stores no holder metadata, as with etcdctl and the Go client. */
  readonly host?: string;
  readonly processId?: number;
  readonly label?: string | undefined;
  /** An election candidate's value. */
  readonly value?: string;
  readonly wants?: "read" | "write";
}

/** A holder or waiter. */
export interface ContenderInfo extends HolderIdentity {
  readonly key: string;
  /** The key's create revision. It orders the waiters and is the fencing token of its first holder. */
  readonly token: string;
  /** Time since it requested the lock. If `isAgeObserved` is true, time since the console first saw it. */
  readonly ageMs: number;
  readonly isAgeObserved: boolean;
  /** Time since it acquired the lock; absent if the console did not observe the acquisition. */
  readonly heldMs?: number;
  /** Remaining TTL of its lease; absent if the key has been overwritten without one. */
  readonly remainingMs?: number;
  readonly ttlMs?: number;
}

/** A row in the list of locks, elections and semaphores. */
export interface LockRow {
  readonly kind: LockKind;
  readonly name: string;
  /** The first few holders; `held` is the total. */
  readonly holders: readonly ContenderInfo[];
  readonly held: number;
  /** Total permits; present only for semaphores. */
  readonly permits?: number;
  readonly waiting: number;
  readonly longestWaitMs?: number;
}

export interface ShardsRow {
  readonly name: string;
  readonly members: number;
  /** Shards that have an owner. */
  readonly owned: number;
}

/** A shard. Without an owner, it has only an ID and a status. */
export interface ShardRow {
  readonly id: string;
  /** `leaving`: the owner is no longer a member. `removed`: the ID was removed, but its task has not returned. */
  readonly status: "unowned" | "owned" | "failing" | "stuck" | "leaving" | "removed";
  readonly owner?: HolderIdentity;
  readonly address?: string | undefined;
  /** Consecutive failures before the last restart. */
  readonly failures?: number;
  readonly token?: string;
}

/** Response of `GET /coordination/shards/:name`. The counts do not depend on the query. */
export interface ShardList {
  readonly total: number;
  readonly unhealthy: number;
  /** Only a fixed count maps keys to shards. */
  readonly hasFixedCount: boolean;
  /** Zero-based. */
  readonly page: number;
  readonly pages: number;
  readonly shards: readonly ShardRow[];
}

export interface Coordination {
  readonly locks: readonly LockRow[];
  readonly queues: readonly QueueRow[];
  readonly shards: readonly ShardsRow[];
  /** True if the scan or the list was truncated. */
  readonly isTruncated: boolean;
  /** True if permissions may have hidden some locks. */
  readonly isHidden: boolean;
}

export interface PreviousHolder {
  readonly contender: ContenderInfo;
  /** Time since the console observed the release. */
  readonly goneMs: number;
}

/** The holders and waiters of one lock. */
export interface LockQueue {
  readonly kind: LockKind;
  readonly permits?: number;
  readonly holders: readonly ContenderInfo[];
  readonly waiters: readonly ContenderInfo[];
  /** Number of holders and waiters omitted from the lists. */
  readonly omitted: number;
}

/** Response of `GET /coordination/names/:name`. */
export interface LockDetail {
  /** Empty if the lock is free. A second entry is a lock that is a single key, which excludes no other. */
  readonly lines: readonly LockQueue[];
  /** Previous holders that the console observed, most recent first. */
  readonly earlier: readonly PreviousHolder[];
  /** Number of older ones that the console has forgotten. */
  readonly omittedEarlier: number;
  /** How long the console has been observing locks. */
  readonly watchedMs: number;
}

/** Forcibly releases a lock. */
export interface ReleaseRequest {
  readonly key: string;
  readonly token: string;
  readonly leaseId: string;
  /**
   * `key` deletes only the lock key, which the holder must notice itself. `lease` revokes the holder's lease with all
   * its keys.
   */
  readonly scope: "key" | "lease";
}
