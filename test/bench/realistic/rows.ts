// The rows of the realistic benchmark, and their targets.

/** The rows of one scenario share their servers within a run. */
export type Scenario = "loaded" | "replicated" | "join" | "size" | "startup";

export interface Row {
  readonly name: string;
  readonly title: string;
  readonly scenario: Scenario;
  /** The unit of the figure `value`, of which less is better. `ms/op` is shown as operations per second. */
  readonly unit: "ms" | "ms/op" | "MiB";
  readonly target?: Target;
  /** Whether the latency of other clients is measured, in a repetition of its own. */
  readonly hasProbe?: true;
}

export interface Target {
  /** etcd's `value` divided by Quorate's must be at least this. */
  readonly minRatio: number;
  /** The same for CPU time and for p99 latency. */
  readonly minCpuRatio?: number;
  readonly minP99Ratio?: number;
}

export const maxOthersP99Ms = 25;

const small = { scenario: "loaded", unit: "ms/op" } as const;
const large = { scenario: "loaded", unit: "ms", hasProbe: true } as const;
const replicated = { scenario: "replicated", unit: "ms" } as const;
const startup = { scenario: "startup", unit: "ms" } as const;

/** In the order of the report. */
export const rows: readonly Row[] = [
  { name: "put", title: "put, 200 concurrent", ...small, target: { minRatio: 2.2, minCpuRatio: 3 } },
  { name: "get", title: "get of random keys, 100 concurrent", ...small, target: { minRatio: 2, minCpuRatio: 3 } },
  { name: "cas", title: "get then compare-and-put, 50 concurrent", ...small, target: { minRatio: 2 } },
  { name: "put-lone", title: "put, one at a time", scenario: "loaded", unit: "ms", target: { minRatio: 1.3 } },
  {
    name: "put-lone-3",
    title: "put, one at a time, three members",
    ...replicated,
    target: { minRatio: 1.2, minP99Ratio: 1 },
  },
  { name: "put-lone-3-warm", title: "the same after 6 more seconds of warm-up", ...replicated },
  { name: "keep-alive", title: "lease keepalive, 100 streams", ...small },
  { name: "watch-fan-out", title: "100 puts, one at a time, to 1,000 watchers", scenario: "loaded", unit: "ms" },
  { name: "watch-events", title: "10,000 puts to 10 watchers", scenario: "loaded", unit: "ms" },
  { name: "list-prefix", title: "list each prefix of 1,000 keys once", ...large, target: { minRatio: 1.5 } },
  { name: "list-cached", title: "list one prefix 200 times", scenario: "loaded", unit: "ms" },
  { name: "list-all", title: "list all", ...large, target: { minRatio: 1.5 } },
  { name: "list-keys", title: "list all, keys only", ...large, target: { minRatio: 1.2 } },
  { name: "list-paged", title: "list all in pages of 500, writes between", ...large, target: { minRatio: 8 } },
  { name: "snapshot", title: "snapshot save", ...large, target: { minRatio: 1 } },
  { name: "hash", title: "HashKV", ...large, target: { minRatio: 0.5 } },
  { name: "delete-prefix", title: "delete 50 prefixes of 1,000 keys", ...large, target: { minRatio: 1.2 } },
  { name: "delete-wide", title: "delete one prefix of 100,000 keys", ...large, target: { minRatio: 1.2 } },
  { name: "revoke", title: "revoke a lease with 25,000 keys", ...large },
  { name: "compact", title: "compact after deleting the data", ...large },
  { name: "join", title: "a member joins, 1,000,000 keys", ...large, scenario: "join", target: { minRatio: 1 } },
  {
    name: "size",
    title: "store size, ten keys overwritten",
    scenario: "size",
    unit: "MiB",
    target: { minRatio: 1 / 1.1 },
  },
  { name: "failover", title: "leader killed, Go client", ...replicated, target: { minRatio: 5 } },
  { name: "failover-sdk", title: "leader killed, Quorate SDK", ...replicated, target: { minRatio: 5 } },
  { name: "silent", title: "leader suspended, Go client", ...replicated },
  { name: "silent-sdk", title: "leader suspended, Quorate SDK", ...replicated },
  { name: "startup", title: "startup to first response", ...startup },
  { name: "cli-get", title: "quorate get, against etcdctl get", ...startup },
  { name: "restart", title: "restart to first response, 200,000 keys", scenario: "loaded", unit: "ms" },
];
