// The rows of the realistic benchmark.

/** The rows of one scenario share their servers within a run. */
export type Scenario = "loaded" | "replicated" | "join" | "size" | "startup";

export interface Row {
  readonly name: string;
  readonly title: string;
  readonly scenario: Scenario;
  /** The unit of the figure `value`, of which less is better. `ms/op` is shown as operations per second. */
  readonly unit: "ms" | "ms/op" | "MiB";
  /** Whether the latency of other clients is measured, in a repetition of its own. */
  readonly hasProbe?: true;
}

const small = { scenario: "loaded", unit: "ms/op" } as const;
const large = { scenario: "loaded", unit: "ms", hasProbe: true } as const;
const replicated = { scenario: "replicated", unit: "ms" } as const;
const startup = { scenario: "startup", unit: "ms" } as const;

/** In the order of the report. */
export const rows: readonly Row[] = [
  { name: "put", title: "put, 200 concurrent", ...small },
  { name: "get", title: "get of random keys, 100 concurrent", ...small },
  { name: "cas", title: "get then compare-and-put, 50 concurrent", ...small },
  { name: "put-lone", title: "put, one at a time", scenario: "loaded", unit: "ms" },
  { name: "put-lone-3", title: "put, one at a time, three new members", ...replicated },
  { name: "put-lone-3-warm", title: "put, one at a time, three warm members", ...replicated },
  { name: "keep-alive", title: "lease keepalive, 100 streams", ...small },
  { name: "watch-fan-out", title: "100 puts, one at a time, to 1,000 watchers", scenario: "loaded", unit: "ms" },
  { name: "watch-events", title: "10,000 puts to 10 watchers", scenario: "loaded", unit: "ms" },
  { name: "list-prefix", title: "list each prefix of 1,000 keys once", ...large },
  { name: "list-cached", title: "list one prefix 200 times", scenario: "loaded", unit: "ms" },
  { name: "list-all", title: "list all", ...large },
  { name: "list-keys", title: "list all, keys only", ...large },
  { name: "list-paged", title: "list all in pages of 500, writes between", ...large },
  { name: "snapshot", title: "snapshot save", ...large },
  { name: "hash", title: "HashKV", ...large },
  { name: "delete-prefix", title: "delete 50 prefixes of 1,000 keys", ...large },
  { name: "delete-wide", title: "delete one prefix of 100,000 keys", ...large },
  { name: "revoke", title: "revoke a lease with 25,000 keys", ...large },
  { name: "compact", title: "compact after deleting the data", ...large },
  { name: "join", title: "a member joins, 1,000,000 keys", ...large, scenario: "join" },
  { name: "size", title: "store size, ten keys overwritten", scenario: "size", unit: "MiB" },
  { name: "failover", title: "leader killed, Go client", ...replicated },
  { name: "failover-sdk", title: "leader killed, SDK on a follower", ...replicated },
  { name: "failover-sdk-leader", title: "leader killed, SDK on the leader", ...replicated },
  { name: "silent", title: "leader suspended, Go client", ...replicated },
  { name: "silent-sdk", title: "leader suspended, SDK on a follower", ...replicated },
  { name: "silent-sdk-leader", title: "leader suspended, SDK on the leader", ...replicated },
  { name: "startup", title: "startup to first response", ...startup },
  { name: "cli-get", title: "quorate get, against etcdctl get", ...startup },
  { name: "restart", title: "restart to first response, 200,000 keys", scenario: "loaded", unit: "ms" },
];
