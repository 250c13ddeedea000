// Every case in which our member may differ from etcd 3.7 (from 3.5 for the v2 API), with the reason. The expected
// response is then that of an earlier release, is given here, or differs only in a library's error text.
import type { Json } from "./normalise.ts";

export type AllowedDifference = {
  /** "group: case"; "group: *" for all cases of a group. */
  readonly cases: readonly string[];
  readonly reason: string;
} & (
  | {
      /** Expect the responses of an earlier release, from etcd-LINE.recorded.json. */
      readonly kind: "as an earlier etcd";
      readonly line: "3.5" | "3.6";
    }
  | {
      /** Expect the given responses, by index; "end" is the final state. All others must match the recording. */
      readonly kind: "answers of our own";
      readonly answers: { readonly [index: string]: Json };
    }
  /** Only the error text may differ, because it comes from the gRPC library. The code must match. */
  | { readonly kind: "other words" }
);

const v2At = (index: number) => ({
  headers: { "content-type": "application/json", "x-etcd-index": `+${index}` },
});
const v2Node = (key: string, modified: number, value = "v1") => ({
  key,
  value,
  modifiedIndex: `+${modified}`,
  createdIndex: "a number",
});

const unknownHost = (host: string) => ({
  status: 421,
  headers: { allow: null },
  text: `The Host header "${host}" is not allowed.

To prevent DNS rebinding attacks (CVE-2018-5702), only known host names are served without TLS. Either
- connect with TLS, which allows any host name, or
- start the server with --host-whitelist=${host} if you control this host name.
`,
});

export const allowedDifferences: readonly AllowedDifference[] = [
  {
    cases: [
      "kv-range: keys only",
      ...[1, 2, 1000, 1977, 1978, 1979, 2000, 10_000, 200_000].map((size) => `limits: keys of ${size} bytes`),
    ],
    kind: "as an earlier etcd",
    line: "3.6",
    reason: "3.7 omits the lease from keys-only reads; clients written for earlier releases depend on it",
  },
  {
    cases: ["services: status", "pages: version"],
    kind: "as an earlier etcd",
    line: "3.6",
    reason: "we report API and storage version 3.6",
  },
  {
    cases: [
      "kv-txn-faults: two faults beside each other",
      "kv-txn-faults: two faults behind a write",
      "kv-txn-faults: the first fault in a nested txn",
      "kv-txn-faults: the second fault in a nested txn",
      "kv-txn-faults: two faults in a nested txn",
      "kv-txn-faults: two nested txns with a fault each",
      "two-faults: the future, then no lease",
    ],
    kind: "as an earlier etcd",
    line: "3.5",
    reason: "a txn with two errors is rejected by every release; we report the same one of the two as 3.5",
  },
  {
    cases: ["v2-keys: a directory's time is changed"],
    kind: "answers of our own",
    answers: {
      0: {
        status: 403,
        headers: { "content-type": "application/json", "x-etcd-index": "+1" },
        lines: [{ errorCode: 102, message: "Not a file", cause: "/d", index: "+1" }],
      },
    },
    reason: "etcd rejects the request with an internal server error",
  },
  {
    cases: ["v2-keys: /v2/stats/self"],
    kind: "answers of our own",
    answers: {
      0: {
        status: 200,
        headers: { "content-type": "application/json" },
        body: {
          name: "a string",
          id: "a string",
          state: "a string",
          startTime: "a string",
          leaderInfo: { leader: "a string" },
        },
      },
    },
    reason: "peer traffic statistics are exported at /metrics",
  },
  {
    cases: ["gateway-values: texts that are no bytes"],
    kind: "other words",
    reason: "Go's JSON library reports the same error at a different position",
  },
  {
    cases: ["v2-keys: names with slashes too many"],
    kind: "answers of our own",
    answers: {
      0: { status: 201, ...v2At(1), lines: [{ action: "set", node: v2Node("/a/b", 1) }] },
      1: { status: 200, ...v2At(1), lines: [{ action: "get", node: v2Node("/a/b", 1) }] },
      2: { status: 201, ...v2At(2), lines: [{ action: "set", node: v2Node("/a/c", 2) }] },
      3: { status: 200, ...v2At(2), lines: [{ action: "get", node: v2Node("/a/b", 1) }] },
      end: {
        action: "get",
        node: {
          dir: true,
          nodes: [
            {
              key: "/a",
              dir: true,
              nodes: [v2Node("/a/b", 1), v2Node("/a/c", 2)],
              modifiedIndex: "+1",
              createdIndex: "a number",
            },
          ],
        },
      },
    },
    reason: "etcd redirects such paths, which drops the form body of a PUT; we normalize the path",
  },
  {
    cases: ["v2-keys: a change by condition that has happened"],
    kind: "answers of our own",
    answers: {
      0: {
        status: 200,
        ...v2At(3),
        lines: [{ action: "set", node: v2Node("/a", 2, "v2"), prevNode: v2Node("/a", 1) }],
      },
      1: {
        status: 200,
        ...v2At(3),
        lines: [
          {
            action: "delete",
            node: { key: "/a", modifiedIndex: "+3", createdIndex: "a number" },
            prevNode: v2Node("/a", 2, "v2"),
          },
        ],
      },
    },
    reason: "the MVCC store records the result of a change, not the v2 action that caused it",
  },
  {
    cases: ["v2-keys: a beginning that has happened"],
    kind: "answers of our own",
    answers: { 0: { status: 200, ...v2At(2), lines: [{ action: "set", node: v2Node("/a", 1) }] } },
    reason: "the MVCC store records the result of a change, not the v2 action that caused it",
  },
  {
    cases: ["two-faults: a watch from before the beginning, with an empty range"],
    kind: "answers of our own",
    answers: {
      0: [
        {
          header: "+2",
          watchId: -1,
          created: true,
          canceled: true,
          cancelReason: "mvcc: watcher range is empty",
        },
      ],
    },
    reason: "the request has two errors, and either may be reported",
  },
  {
    cases: ["two-faults: a leader of nothing proclaims and resigns"],
    kind: "answers of our own",
    answers: { end: { revision: "+2", keys: ["a=1 c+1 m+1 v1 l5", "b=1 c+2 m+2 v1"], leases: 1 } },
    reason: "etcd grants an unused lease for a Proclaim or Resign that specifies none",
  },
  {
    cases: ["hosts: a host that is not on the list"],
    kind: "answers of our own",
    answers: { 0: unknownHost("example.com"), 3: unknownHost("localhost") },
    reason: "the same rejection with a different message",
  },
  {
    cases: ["gateway-paths: cluster/member/update: an empty message"],
    kind: "answers of our own",
    answers: { 0: { status: 400, body: { error: "InvalidArgument: etcdserver: given member URLs are invalid" } } },
    reason: "etcd allows an empty URL list; we reject it before looking up the member",
  },
  {
    cases: ["accounts-keys: ranges"],
    kind: "answers of our own",
    reason: "etcd allows reading an inverted range, which is always empty; we deny it",
    answers: { 8: { error: "PermissionDenied: etcdserver: permission denied" } },
  },
  {
    cases: ["accounts-keys: a watch whose right is taken back"],
    kind: "answers of our own",
    reason: "etcd checks permissions only when a watch is created; we cancel the watch on revocation",
    answers: {
      2: [
        {
          header: "+4",
          canceled: true,
          cancelReason: "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
        },
      ],
      5: [{ header: "+6", watchId: 1, events: [{ kv: "a=2 c+1 m+6 v2" }] }],
      6: [],
    },
  },
  {
    cases: [
      "kv-range: garbage in place of a request",
      "lease: garbage in place of a grant",
      "services: a deadline that has room and garbage on a stream",
    ],
    kind: "other words",
    reason: "the message comes from Go's protobuf and gRPC libraries and varies between versions",
  },
  {
    cases: ["limits: a message over 2 MiB", "small-limits: messages of more than the limit and 512 KiB"],
    kind: "other words",
    reason: "the gRPC library rejects the request with its own message before etcd receives it",
  },
  {
    cases: ["services: an unknown method and an unknown service"],
    kind: "other words",
    reason: "the message comes from the gRPC library",
  },
  {
    cases: ["ownership: requests without a leader in them"],
    kind: "answers of our own",
    answers: { end: { revision: "+0" } },
    reason: "etcd grants an unused 60-second lease for every Proclaim and Resign that specifies none",
  },
  {
    cases: ["ownership: a second call under the same lease"],
    kind: "answers of our own",
    answers: {
      1: { header: "+2", key: "a/64" },
      2: { header: "+3", leader: { name: "e", key: "e/64", rev: "+3", lease: "100" } },
      3: { header: "+4", leader: { name: "e", key: "e/64", rev: "+3", lease: "100" } },
      4: { header: "+4", kv: "e/64=two c+3 m+4 v2 l100" },
      5: { header: "+4", kvs: ["a/64 c+1 m+2 v2 l100", "e/64 c+3 m+4 v2 l100"], count: 2 },
      end: { revision: "+4", keys: ["a/64 c+1 m+2 v2 l100", "e/64=two c+3 m+4 v2 l100"], leases: 1 },
    },
    reason: "every call rewrites the key, so that late cleanup of the client's earlier call cannot delete it",
  },
];

/** Returns the allowed difference for a case, if any. */
export function differenceOf(name: string): AllowedDifference | undefined {
  const group = `${name.slice(0, name.indexOf(":"))}: *`;
  return allowedDifferences.find(({ cases }) => cases.includes(name) || cases.includes(group));
}
