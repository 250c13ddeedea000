// What the `sdk` benchmark and its client process share.

export const recipeNames = ["election", "semaphore", "readWrite", "queue"] as const;
export type Recipe = (typeof recipeNames)[number];
export type Operation = "get" | "put" | "lock" | "handoff" | Recipe;

export const rows: readonly {
  readonly name: string;
  readonly title: string;
  readonly operation: Operation;
  readonly concurrency: number;
  /** Each worker has its own client. */
  readonly isContended?: boolean;
}[] = [
  { name: "get", title: "get, 50 concurrent", operation: "get", concurrency: 50 },
  { name: "put", title: "put, 50 concurrent", operation: "put", concurrency: 50 },
  { name: "get-single", title: "get, one at a time", operation: "get", concurrency: 1 },
  { name: "put-single", title: "put, one at a time", operation: "put", concurrency: 1 },
  { name: "lock", title: "lock and unlock, 50 names", operation: "lock", concurrency: 50 },
  { name: "lock-single", title: "lock and unlock, one at a time", operation: "lock", concurrency: 1 },
  { name: "handoff-2", title: "one lock, 2 clients", operation: "handoff", concurrency: 2, isContended: true },
  { name: "handoff", title: "one lock, 8 clients", operation: "handoff", concurrency: 8, isContended: true },
  { name: "election", title: "one election, 8 clients", operation: "election", concurrency: 8, isContended: true },
  { name: "semaphore", title: "3 permits, 8 clients", operation: "semaphore", concurrency: 8, isContended: true },
  { name: "read-write", title: "6 readers and 2 writers", operation: "readWrite", concurrency: 8, isContended: true },
  { name: "queue", title: "add, take and done, 8 queues", operation: "queue", concurrency: 8 },
];

export interface Job {
  readonly library: "sdk" | "etcd3" | "redis";
  /** The built checkout whose SDK is used. */
  readonly checkout: string;
  readonly endpoints: readonly string[];
  /** If set, the client uses TLS and logs in. */
  readonly caFile: string | undefined;
  readonly credentials: { readonly username: string; readonly password: string };
  readonly rows: readonly string[];
  /** The SDK's locks use `runExclusive` instead of `acquire` and `release`. */
  readonly usesCallbacks: boolean;
  /** The process loads OpenTelemetry's gRPC instrumentation. */
  readonly isTraced: boolean;
  /** The duration of the warm-up, and that of the measurement. */
  readonly seconds: number;
  /** The duration of a load of concurrent locks before the first row, in which V8 optimizes the client and the server. */
  readonly warmUpSeconds: number;
}

export interface Figures {
  readonly perSecond: number;
  readonly clientCpuMicroseconds: number;
  /** The time until a lock is acquired. Other operations have none. */
  readonly p99WaitMs?: number;
}
