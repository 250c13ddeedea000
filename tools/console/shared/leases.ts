// Response types of the leases API. Lease IDs are in hex, as etcdctl prints them.

export interface LeasePage {
  /** Total number of leases, unless the user may not list them. `found` is the number that match the search. */
  readonly total?: number | undefined;
  readonly found: number;
  /** Zero-based. */
  readonly page: number;
  readonly pageSize: number;
  readonly leases: readonly LeaseView[];
  /** Whether the key prefix search was complete, was truncated or was denied. */
  readonly keySearch: "whole" | "partial" | "denied";
}

export interface LeaseView {
  readonly id: string;
  readonly ttlMs: number;
  /** Remaining TTL at the time of the response; 0 if the lease is about to expire. */
  readonly remainingMs: number;
  /** Absent if the user cannot read all attached keys. */
  readonly keyCount?: number | undefined;
  /** The first few attached keys. */
  readonly keys: readonly LeasedKey[];
}

/** An attached key, formatted for display: control characters are escaped and long strings end in `…`. */
export interface LeasedKey {
  readonly key: string;
  readonly use: KeyUse;
  /** Name of the lock, service or other resource. For a plain key, the key itself. */
  readonly name: string;
  /** The unescaped name, for links. Absent if it is too long or not valid UTF-8. */
  readonly exactName?: string | undefined;
  /** The owner, if the value records one: an address, or a service, host and process ID. */
  readonly owner?: string | undefined;
}

export type KeyUse =
  | "lock"
  | "readWriteLock"
  | "semaphore"
  | "election"
  | "singleton"
  | "schedule"
  | "barrier"
  | "instance"
  | "item"
  | "message"
  | "shards"
  /** An idempotency key, which lets a recipe determine whether its last write was applied. */
  | "receipt"
  | "key";
