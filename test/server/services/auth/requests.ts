// The permission that each request requires. Written independently of the server's access table.

import type { RpcPath } from "../../../../server/services/auth/rpc-path.ts";
import { bytes } from "../../../compat/conformance/case.ts";

/** The range [from, to). Without `to` it is a single key; "\0" means no upper bound. */
export type Keys = readonly [from: string, to?: string];

/** The requirement of a request: none, authentication, the root role, or key permissions. */
export type Need =
  | "nothing"
  | "login"
  | "root"
  | { readonly reads?: readonly Keys[]; readonly writes?: readonly Keys[] }
  /** Requires being this user or having this role. */
  | { readonly isUser: string }
  | { readonly hasRole: string };

/** Per-call resources, for requests that consume them. */
export interface Turn {
  /** Unique to this call. */
  readonly number: bigint;
}

export interface Row {
  readonly method: RpcPath;
  readonly request: object | ((turn: Turn) => object);
  readonly need: Need;
  /** If set, a lease with the call's number is attached to a key with this prefix. */
  readonly leasedKey?: string;
  /** Whether the caller owns that lease. Otherwise root does. */
  readonly isOwnLease?: boolean;
}

const kv = "/etcdserverpb.KV/";
const lease = "/etcdserverpb.Lease/";
const cluster = "/etcdserverpb.Cluster/";
const maintenance = "/etcdserverpb.Maintenance/";
const auth = "/etcdserverpb.Auth/";

/** Existing leases, attached to keys with different permissions. */
export const leaseIds = { inside: 11n, outside: 12n, below: 13n } as const;
export const leaseKeys = { inside: "bl", outside: "xl", below: "al" } as const;

/** Most test users have permissions on "b" or on ["a", "c"). */
const ranges: readonly Keys[] = [
  ["b"],
  ["x"],
  ["a", "b"],
  ["a", "c"],
  ["b", "c"],
  ["a", "d"],
  ["b", "\0"],
  ["\0", "\0"],
  ["b", "b\0"],
  ["", "\0"],
];

const rangeOf = ([key, rangeEnd = ""]: Keys): object => ({ key, rangeEnd });
const isAsked = ([key]: Keys): boolean => key !== "";

const put = (key: string, more: object = {}): object => ({ key, value: "1", ...more });
const operation = (name: string, value: object): object => ({ request: { $case: name, value } });
const txn = (success: readonly object[], failure: readonly object[] = [], compare: readonly object[] = []): object => ({
  compare,
  success,
  failure,
});
const exists = (range: Keys): object => ({
  ...rangeOf(range),
  result: 1,
  target: 0,
  targetUnion: { $case: "version", value: 0n },
});
const isGone = (key: string): object => ({
  key,
  result: 3,
  target: 1,
  targetUnion: { $case: "createRevision", value: 1n },
});
const isCreated = (key: string): object => ({
  ...isGone(key),
  result: 1,
  targetUnion: { $case: "createRevision", value: 0n },
});
const inside: Keys = ["b"];
const outside: Keys = ["x"];

const rangeRows: readonly Row[] = ranges.filter(isAsked).flatMap((keys): Row[] => [
  { method: `${kv}Range`, request: rangeOf(keys), need: { reads: [keys] } },
  { method: `${kv}RangeStream`, request: rangeOf(keys), need: { reads: [keys] } },
  { method: `${kv}DeleteRange`, request: rangeOf(keys), need: { writes: [keys] } },
  { method: `${kv}DeleteRange`, request: { ...rangeOf(keys), prevKv: true }, need: { reads: [keys], writes: [keys] } },
  { method: `${kv}Txn`, request: txn([operation("requestRange", rangeOf(keys))]), need: { reads: [keys] } },
  { method: `${kv}Txn`, request: txn([], [operation("requestDeleteRange", rangeOf(keys))]), need: { writes: [keys] } },
  { method: `${kv}Txn`, request: txn([], [], [exists(keys)]), need: { reads: [keys] } },
  { method: "/quoratepb.Wait/Txn", request: txn([], [], [isGone(keys[0])]), need: { reads: [[keys[0]]] } },
  {
    method: "/quoratepb.Wait/Txn",
    request: txn([operation("requestRange", rangeOf(keys))], [], [isGone(inside[0])]),
    need: { reads: [inside, keys] },
  },
  {
    method: "/quoratepb.Wait/Turn",
    request: txn(
      [inside, keys].map((read) => operation("requestRange", rangeOf(read))),
      [],
      [isCreated(inside[0])],
    ),
    need: { reads: [inside, keys] },
  },
]);

const watchRows: readonly Row[] = ranges.map((keys) => ({
  method: "/etcdserverpb.Watch/Watch",
  request: { requestUnion: { $case: "createRequest", value: rangeOf(keys) } },
  need: { reads: [keys[0] === "" ? ["\0", keys[1] ?? ""] : keys] },
}));

/** Counting keys also requires read permission. */
const countRows: readonly Row[] = [inside, outside].map((keys) => ({
  method: `${kv}Range`,
  request: { ...rangeOf(keys), countOnly: true, serializable: true },
  need: { reads: [keys] },
}));

const putRows: readonly Row[] = [inside, outside, ["a"] as Keys].flatMap((keys): Row[] => {
  const [key] = keys;
  const lent = ({ number }: Turn): object => put(key, { lease: number });
  const beside = (leasedKey: string): Pick<Row, "need" | "leasedKey"> => ({
    need: { writes: [keys, [leasedKey]] },
    leasedKey,
  });
  const nested = (item: object): object => txn([], [operation("requestTxn", txn([], [item]))]);
  return [
    { method: `${kv}Put`, request: put(key), need: { writes: [keys] } },
    { method: `${kv}Put`, request: put(key, { prevKv: true }), need: { reads: [keys], writes: [keys] } },
    { method: `${kv}Put`, request: lent, ...beside(leaseKeys.inside) },
    { method: `${kv}Put`, request: lent, ...beside(leaseKeys.outside) },
    { method: `${kv}Txn`, request: nested(operation("requestPut", put(key))), need: { writes: [keys] } },
    {
      method: `${kv}Txn`,
      request: nested(operation("requestPut", put(key, { prevKv: true }))),
      need: { reads: [keys], writes: [keys] },
    },
    {
      method: `${kv}Txn`,
      request: (turn) => nested(operation("requestPut", lent(turn))),
      ...beside(leaseKeys.outside),
    },
  ];
});

const leaseRows: readonly Row[] = [
  { method: `${lease}LeaseGrant`, request: { TTL: 60n }, need: "login" },
  ...(["inside", "outside"] as const).flatMap((where): Row[] => {
    const keys: Keys = [leaseKeys[where]];
    const ID = leaseIds[where];
    return [
      { method: `${lease}LeaseTimeToLive`, request: { ID }, need: "login" },
      { method: `${lease}LeaseTimeToLive`, request: { ID, keys: true }, need: { reads: [keys] } },
      { method: `${lease}LeaseKeepAlive`, request: { ID }, need: { writes: [keys] } },
      {
        method: `${lease}LeaseRevoke`,
        request: ({ number }) => ({ ID: number }),
        need: { writes: [keys] },
        leasedKey: leaseKeys[where],
        isOwnLease: true,
      },
      {
        method: `${lease}LeaseRevoke`,
        request: ({ number }) => ({ ID: number }),
        need: "root",
        leasedKey: leaseKeys[where],
      },
    ];
  }),
  { method: `${lease}LeaseLeases`, request: {}, need: { reads: Object.values(leaseKeys).map((key) => [key]) } },
];

/** Administrative requests that have no effect even if they are allowed. */
const managementRows: readonly Row[] = [
  { method: `${kv}Compact`, request: { revision: 0n }, need: "root" },
  { method: `${cluster}MemberList`, request: {}, need: "login" },
  { method: `${cluster}MemberList`, request: { linearizable: true }, need: "login" },
  { method: `${cluster}MemberAdd`, request: { peerURLs: ["nonsense"] }, need: "root" },
  { method: `${cluster}MemberRemove`, request: { ID: 1n }, need: "root" },
  { method: `${cluster}MemberUpdate`, request: { ID: 1n, peerURLs: ["http://127.0.0.1:1"] }, need: "root" },
  { method: `${cluster}MemberPromote`, request: { ID: 1n }, need: "root" },
  { method: `${maintenance}Status`, request: {}, need: "login" },
  { method: `${maintenance}Alarm`, request: {}, need: "login" },
  { method: `${maintenance}Alarm`, request: { action: 1, memberID: 1n }, need: "root" },
  { method: `${maintenance}Alarm`, request: { action: 2, memberID: 1n, alarm: 1 }, need: "root" },
  { method: `${maintenance}Defragment`, request: {}, need: "root" },
  { method: `${maintenance}Hash`, request: {}, need: "root" },
  { method: `${maintenance}HashKV`, request: {}, need: "root" },
  { method: `${maintenance}Snapshot`, request: {}, need: "root" },
  { method: `${maintenance}MoveLeader`, request: { targetID: 1n }, need: "root" },
  { method: `${maintenance}Downgrade`, request: { version: "nonsense" }, need: "root" },
  { method: `${auth}AuthStatus`, request: {}, need: "nothing" },
  { method: `${auth}Authenticate`, request: { name: "nobody", password: "1" }, need: "nothing" },
  { method: `${auth}AuthEnable`, request: {}, need: "root" },
  { method: `${auth}UserAdd`, request: { name: "root" }, need: "root" },
  { method: `${auth}UserGet`, request: { name: "both" }, need: { isUser: "both" } },
  { method: `${auth}UserGet`, request: { name: "root" }, need: { isUser: "root" } },
  { method: `${auth}UserGet`, request: { name: "nobody" }, need: "root" },
  { method: `${auth}UserList`, request: {}, need: "root" },
  { method: `${auth}UserDelete`, request: { name: "nobody" }, need: "root" },
  { method: `${auth}UserChangePassword`, request: { name: "nobody", password: "1" }, need: "root" },
  { method: `${auth}UserGrantRole`, request: { user: "nobody", role: "root" }, need: "root" },
  { method: `${auth}UserRevokeRole`, request: { name: "nobody", role: "root" }, need: "root" },
  { method: `${auth}RoleAdd`, request: { name: "both" }, need: "root" },
  { method: `${auth}RoleGet`, request: { role: "both" }, need: { hasRole: "both" } },
  { method: `${auth}RoleGet`, request: { role: "root" }, need: "root" },
  { method: `${auth}RoleList`, request: {}, need: "root" },
  { method: `${auth}RoleDelete`, request: { role: "nobody" }, need: "root" },
  { method: `${auth}RoleGrantPermission`, request: { name: "nobody", perm: { key: "a" } }, need: "root" },
  { method: `${auth}RoleRevokePermission`, request: { role: "nobody", key: "a" }, need: "root" },
  { method: "/quoratepb.Lineage/Get", request: {}, need: "nothing" },
  { method: "/grpc.health.v1.Health/Check", request: {}, need: "nothing" },
  { method: "/grpc.health.v1.Health/Watch", request: {}, need: "nothing" },
];

/** Lock and Election calls require permissions on the keys that they use. */
const ownershipRows: readonly Row[] = (["b", "x"] as const).flatMap((text): Row[] => {
  const keys: Keys = [`${text}/`, `${text}0`];
  const name = bytes(text);
  const leader = { name, key: `${text}/1`, rev: 1n, lease: 1n };
  const free = ({ number }: Turn): object => ({ name: bytes(`${text}/${number}`), lease: 0n });
  return [
    { method: "/v3lockpb.Lock/Lock", request: free, need: { reads: [keys], writes: [keys] } },
    { method: "/v3electionpb.Election/Campaign", request: free, need: { reads: [keys], writes: [keys] } },
    { method: "/v3lockpb.Lock/Unlock", request: { key: `${text}/1` }, need: { writes: [keys] } },
    { method: "/v3electionpb.Election/Leader", request: { name }, need: { reads: [keys] } },
    { method: "/v3electionpb.Election/Observe", request: { name }, need: { reads: [keys] } },
    { method: "/v3electionpb.Election/Proclaim", request: { leader }, need: { reads: [keys], writes: [keys] } },
    { method: "/v3electionpb.Election/Resign", request: { leader }, need: { reads: [keys], writes: [keys] } },
  ];
});

/** A request to an HTTP API other than the JSON gateway. */
export interface HttpRow {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  /** `#` is replaced with the call's number. */
  readonly target: string;
  readonly need: Need;
  /** If set, this key is created with the value "1". */
  readonly key?: string;
}

const treeRows: readonly HttpRow[] = ["b", "x"].flatMap((name): HttpRow[] => {
  const below: Keys = [`/v2/keys/${name}/`, `/v2/keys/${name}0`];
  const read = { reads: [below] };
  const change = { reads: [below], writes: [below] };
  const directory = `/v2/keys/${name}`;
  const key = `${directory}/#`;
  return [
    { method: "GET", target: `${directory}/1`, need: read },
    { method: "GET", target: `${directory}/1?recursive=true&sorted=true`, need: read },
    // The read must also check whether the path is a file, which is another key.
    { method: "GET", target: `${directory}?recursive=true`, need: { reads: [[directory], below] } },
    // The awaited event has already occurred.
    { method: "GET", target: `${directory}/1?wait=true&waitIndex=1`, need: read },
    { method: "GET", target: `${directory}/1?wait=true&recursive=true&waitIndex=1`, need: read },
    { method: "PUT", target: `${directory}/2?value=1`, need: change },
    { method: "PUT", target: `${directory}/1?value=1&prevExist=true&ttl=100`, need: change },
    { method: "PUT", target: `${directory}/1?value=1&prevValue=1`, need: change },
    { method: "POST", target: `${directory}/queue?value=1`, need: change },
    { method: "DELETE", target: key, key, need: change },
    { method: "DELETE", target: `${key}?prevValue=1`, key, need: change },
    // Nothing is deleted.
    { method: "DELETE", target: `${directory}/none`, need: read },
  ];
});

export const httpRows: readonly HttpRow[] = [
  ...treeRows,
  { method: "GET", target: "/v2/keys/?recursive=true", need: { reads: [["/v2/keys/", "/v2/keys0"]] } },
  { method: "GET", target: "/v2/members", need: "login" },
  { method: "GET", target: "/events?prefix=b", need: { reads: [["b", "c"]] } },
  { method: "GET", target: "/events?key=x", need: { reads: [["x"]] } },
];

/** The first phase runs before the others, which delete the leased keys. */
export const phases: readonly (readonly Row[])[] = [
  [...leaseRows, ...countRows, ...putRows, ...watchRows, ...managementRows, ...ownershipRows],
  rangeRows,
];

/** These RPCs have no harmless request, so they are tested separately. */
export const rowsTestedElsewhere: readonly RpcPath[] = [
  `${auth}AuthDisable`,
  // In test/server/lifecycle/join.nightly-test.ts.
  "/quoratepb.Membership/Resize",
  // In test/server/services/quotas.nightly-test.ts.
  "/quoratepb.Quota/QuotaSet",
  "/quoratepb.Quota/RateLimitSet",
  "/quoratepb.Quota/QuotaList",
  "/quoratepb.Quota/TopPrefixes",
  "/quoratepb.Quota/TopClients",
  // In test/server/pki/tokens.nightly-test.ts.
  "/quoratepb.JoinTokens/TokenCreate",
  "/quoratepb.JoinTokens/TokenList",
  "/quoratepb.JoinTokens/TokenRevoke",
  // In test/server/pki/applications.nightly-test.ts.
  "/quoratepb.Certificates/CertificateRenew",
  "/quoratepb.Certificates/CertificateStored",
  "/quoratepb.Certificates/CertificateMark",
  "/quoratepb.Certificates/CertificateRecord",
  "/quoratepb.Certificates/CertificateList",
  "/quoratepb.Certificates/CertificateRevoke",
  "/quoratepb.Certificates/RecoverySet",
  // In test/recipes/session/lease-binding.nightly-test.ts.
  "/quoratepb.LeaseBinding/Bind",
  // In ../history.test.ts.
  "/quoratepb.History/RevisionAt",
  "/quoratepb.History/Attribute",
];
